//! Reads the next messages of a session's queue, within the node's memory for clients.

use std::sync::Arc;

use engine::{ClientMemory, Reservation};
use futures::future::BoxFuture;
use model::Result;
use services::{QueuedMessage, SessionLink};

use crate::mailbox::{UNCOUNTED_BYTES_MAX, message_bytes};
use crate::settings::LISTENER;
use crate::state::State;

const READ_BYTES_MAX: usize = 256 << 10;

pub(super) type Reading = BoxFuture<'static, Result<(Vec<QueuedMessage>, PageMemory)>>;

/// The memory of one read, until all its messages are sent.
#[derive(Default)]
pub(super) struct PageMemory {
    pub bytes: usize,
    /// For the small messages. A large one is counted by itself, because other sessions may hold it too.
    _small: Option<Reservation>,
}

/// A read of the backlog first waits for room, and has to be polled to its end. Later messages are read at once: they had to
/// find room when they were published, and an idle session must hold no reservation.
pub(super) fn read(
    state: &Arc<State>,
    link: &SessionLink,
    from: u64,
    messages_max: usize,
    is_backlog: bool,
) -> Reading {
    let is_short = !is_backlog && state.memory.is_scarce();
    let bytes_max = if is_short { ClientMemory::SMALL_BYTES } else { READ_BYTES_MAX };
    let (state, read) = (Arc::clone(state), link.read(from, messages_max, bytes_max));
    Box::pin(async move {
        let _room = if is_backlog {
            let bytes = bytes_max + state.settings.max_packet_bytes as usize;
            Some(Box::pin(state.memory.account(LISTENER).reserve(bytes)).await?)
        } else {
            None
        };
        let (mut messages, mut bytes, mut small_bytes) = (read.await?, 0, 0);
        for queued in &mut messages {
            let size = message_bytes(&queued.message);
            bytes += size;
            if size > UNCOUNTED_BYTES_MAX {
                state.count_loaded(&mut queued.message);
            } else {
                small_bytes += size;
            }
        }
        let _small = (small_bytes > ClientMemory::SMALL_BYTES)
            .then(|| state.memory.account(LISTENER).charge(small_bytes));
        Ok((messages, PageMemory { bytes, _small }))
    })
}
