//! The mnode and vnodes of one data directory, alone or as a node of a cluster.
//!
//! [`local::LocalNode`] and [`cluster::ClusterNode`] open a data directory and return the [`routing::Components`] that an
//! engine is built from. This crate knows no sessions, statements or client protocols.
//!
//! Each module imports only those listed after it:
//!
//! 1. [`recover`]: builds a data directory from the surviving nodes of a cluster, offline.
//! 2. [`restore`]: builds a data directory from the files of backups, offline.
//! 3. [`cluster`]: implements the routing traits with calls to whichever node leads.
//! 4. [`local`]: the data directory, and the routing traits as direct calls.

pub mod cluster;
pub mod local;
pub mod recover;
pub mod restore;

pub use vnode::set_memory_release;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
        for module in ["cluster", "local"] {
            assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), module).unwrap(), [""; 0]);
        }
    }
}
