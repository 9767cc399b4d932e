//! Streams: continuous queries that keep a super table up to date.
//!
//! The mnode stores their definitions and progress. `query::stream` decides which windows a change affects.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `statement`, `views`, `replace`, `create`, `retag_note`, `stored_rows`, `trim`, `table`, `service`: the statements,
//!    `ins_streams` and the metrics.
//! 2. `runner`: reads the changes of each stream's source on the mnode's leader.
//! 3. `compute`: turns those changes into rows of the target.
//! 4. `horizon_store`: stores which results are final.
//! 5. `vgroups`, `source_keep`: requests to all vgroups of a source or target, and the source's KEEP.

mod compute;
mod create;
mod horizon_store;
mod replace;
mod retag_note;
mod runner;
mod service;
mod source_keep;
mod statement;
mod stored_rows;
mod table;
mod trim;
mod vgroups;
mod views;

pub use runner::StreamSupervisor;
pub use service::Streams;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
