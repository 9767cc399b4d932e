//! Reads the next messages of a session's queue, within the node's memory for clients.

use std::sync::Arc;

use engine::{ClientMemory, Reservation};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::{Error, Result};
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

/// A read of the backlog needs room unless its messages are small, and has to be polled to its end. Later messages are read at
/// once: they had to find room when they were published, and an idle session must hold no reservation.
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
    if !is_backlog {
        return Box::pin(async move { read.await.map(|messages| count(&state, messages)) });
    }
    let short_read = link.read(from, messages_max, ClientMemory::SMALL_BYTES);
    Box::pin(async move {
        let bytes = READ_BYTES_MAX + state.settings.max_packet_bytes as usize;
        let account = state.memory.account(LISTENER);
        let at_once = account.reserve(bytes).now_or_never();
        let _room = match at_once {
            Some(room) => room?,
            None => {
                if let Some(messages) = read_small(&state, short_read).await? {
                    return Ok(count(&state, messages));
                }
                account.reserve(bytes).await?
            }
        };
        read.await.map(|messages| count(&state, messages))
    })
}

/// The messages before the first large one, or `None` if that comes first. The others are read again later.
async fn read_small(
    state: &State,
    read: BoxFuture<'static, Result<Vec<QueuedMessage>>>,
) -> Result<Option<Vec<QueuedMessage>>> {
    let _turn = state.unreserved_reads.acquire().await.map_err(Error::internal)?;
    let mut messages = read.await?;
    let first_large = messages.iter().position(|queued| message_bytes(&queued.message) > UNCOUNTED_BYTES_MAX);
    messages.truncate(first_large.unwrap_or(usize::MAX));
    Ok((first_large != Some(0)).then_some(messages))
}

fn count(state: &State, mut messages: Vec<QueuedMessage>) -> (Vec<QueuedMessage>, PageMemory) {
    let (mut bytes, mut small_bytes) = (0, 0);
    for queued in &mut messages {
        let size = message_bytes(&queued.message);
        bytes += size;
        if size > UNCOUNTED_BYTES_MAX {
            state.count_loaded(&mut queued.message);
        } else {
            small_bytes += size;
        }
    }
    let _small =
        (small_bytes > ClientMemory::SMALL_BYTES).then(|| state.memory.account(LISTENER).charge(small_bytes));
    (messages, PageMemory { bytes, _small })
}
