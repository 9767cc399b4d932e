//! The subscription service: group membership, assignments, message delivery and commits.
//!
//! The mnode decides who owns a vgroup, and the vnode fences everyone else. This module authorizes the calls and runs the
//! consume streams: `stream` handles a client's requests, and one `reader` for each topic and vgroup pushes messages
//! into the stream's `outbox`, as far as the client's credit allows. `split_order` holds back the children of a split vgroup.

mod membership;
mod offsets;
mod outbox;
mod pace;
mod reader;
mod schemas;
mod service;
mod split_order;
mod stream;
mod wire;

pub use service::Subscriptions;
