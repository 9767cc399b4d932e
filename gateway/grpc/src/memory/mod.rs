//! Counts what each client connection makes the server hold against the node's budget for clients.
//!
//! A handler that stops reading frees nothing, because HTTP/2 buffers a whole stream window for it. So requests are counted
//! and paused at the socket. Each module imports only those after it:
//!
//! 1. `socket` pauses and closes a connection.
//! 2. `calls` counts responses, and recognizes other nodes.
//! 3. `uploads` finds the unfinished requests, and `frames` the HTTP/2 frames.

mod calls;
mod frames;
mod socket;
#[cfg(test)]
mod tests;
mod uploads;

pub(crate) use self::calls::{Caller, CountLayer};
pub(crate) use self::socket::CountedSocket;
pub(crate) use self::uploads::UNRESERVED_BYTES_MAX;
