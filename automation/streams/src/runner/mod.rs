//! Runs the streams on the mnode's leader. `docs/decisions/0024-streams.md` gives the reasons.
//!
//! `supervisor` keeps one task for each stream. In that task, `run` claims the stream and retries after errors, `worker`
//! passes the source's changes to the computation, and `checkpoint` stores its progress. `feed` reads the vgroups, and
//! `merge` orders their records. `untreated` counts the rows that a statement has skipped. `target_nodes` notices a
//! restart that may have cost results.

mod checkpoint;
mod feed;
mod merge;
mod run;
mod supervisor;
mod target_nodes;
mod untreated;
mod worker;

pub use supervisor::StreamSupervisor;
