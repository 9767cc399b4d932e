//! Reaches any vgroup from any node.
//!
//! [`ClusterRouter`] hands out one client for each vgroup. The client calls the local vnode if that leads, and otherwise
//! the leader's [`VnodeService`]. Writes, topic readers and compactions use streams, and the rest are single calls.

mod change;
mod client;
mod compaction;
mod digest_messages;
mod failover;
#[cfg(test)]
mod frozen_tests;
mod handle;
mod loss_messages;
mod migration;
mod pipeline;
mod reader;
mod remote_sizes;
mod request;
mod router;
mod row_reader;
mod row_stream;
mod service;
mod topic_failures;
mod topic_stream;
mod write_queue;
mod write_stream;

pub(crate) use router::ClusterRouter;
pub(crate) use service::VnodeService;
