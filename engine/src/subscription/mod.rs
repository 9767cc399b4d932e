//! The subscription service: group membership, assignments, message delivery and commits.
//!
//! The mnode decides who owns a vgroup, and the vnode fences everyone else. This module authorizes the calls and runs the
//! consume streams: `stream` handles a client's requests, and one `reader` for each topic and vgroup pushes messages
//! into the stream's `outbox`, as far as the client's credit allows. `split_order` holds back the children of a split vgroup.
//! In a `replay`, `replay_order` decides which reader sends next. `start_offsets` commits an offset in the vgroups where
//! the consumer has committed none. `message_memory` counts the messages that a client has not taken yet. `skipped_parents`
//! guards the rows of a split vgroup that a snapshot leaves to its children.
//!
//! `status`, `tail` and `reset` serve operators, who inspect topics and groups without being consumers.
//! `row_reader` reads by row number, for consumers that keep their own position.

mod membership;
mod message_memory;
mod offsets;
mod outbox;
mod pace;
mod reader;
mod replay;
mod replay_order;
mod reset;
mod row_offsets;
mod row_reader;
mod schemas;
mod service;
mod skipped_parents;
mod split_order;
mod start_offsets;
mod status;
mod stream;
mod tail;
mod wire;

pub use reset::{ResetOffset, ResetTarget};
pub use row_reader::TopicRowReader;
pub use service::Subscriptions;
pub use status::{GroupManager, GroupStatus, GroupVgroup, TopicStatus, VgroupProgress};
pub use tail::{TailStart, TopicTail};
