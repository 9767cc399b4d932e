//! Divides the copies of published messages among the lanes.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::mqtt::Message;
use model::{Result, VgroupId};
use row_writer::Written;
use tokio::sync::oneshot;

use super::format::{CopyOptions, encode_message};
use super::lane::{BATCH_BYTES, CopiesAnswer, Lane, Lanes, answer_of};
use super::payload_table;
use super::protocol::{Blob, Publication, is_worth_sharing};
use crate::session_catalog::SessionMatch;

/// The bytes that are counted for a copy in addition to its message.
const COPY_BYTES: usize = 128;

/// Takes the messages of one publisher in order. It waits for room in the lanes, so that its memory is bounded.
pub(crate) struct FanOut<'a> {
    lanes: Arc<Lanes>,
    parts: BTreeMap<VgroupId, Part>,
    queued: QueuedCopies,
    /// Called each time that a lane has accepted copies.
    progressed: &'a (dyn Fn() + Sync),
}

/// Copies that are on their way to their owners, with the indexes of their messages. Dropping it cancels nothing.
#[derive(Default)]
pub(crate) struct QueuedCopies(Vec<(Vec<usize>, oneshot::Receiver<CopiesAnswer>)>);

/// The next copies for one lane.
struct Part {
    lane: Arc<Lane>,
    publications: Vec<Publication>,
    /// For each publication, the index of its message among the publisher's.
    indexes: Vec<usize>,
    bytes: usize,
}

impl<'a> FanOut<'a> {
    pub(super) fn new(lanes: Arc<Lanes>, progressed: &'a (dyn Fn() + Sync)) -> Self {
        Self { lanes, parts: BTreeMap::new(), queued: QueuedCopies::default(), progressed }
    }

    /// `index` is the position of the message among those that the publisher has submitted.
    pub async fn push(&mut self, index: usize, message: &Message, sessions: Vec<SessionMatch>) -> Result<()> {
        let message = Blob(encode_message(message)?);
        let may_share = is_worth_sharing(message.0.len(), sessions.len())
            && Box::pin(payload_table::ensure(&self.lanes.node.engine)).await;
        // The limit is higher for a shared message, because each part that has some of its copies stores the payload again.
        let bytes_max = if may_share { 2 * BATCH_BYTES + message.0.len() } else { BATCH_BYTES };
        for SessionMatch { id, qos, retain, subscription_ids } in sessions {
            let lane = self.lanes.of(id)?;
            let new =
                || Part { lane: Arc::clone(lane), publications: Vec::new(), indexes: Vec::new(), bytes: 0 };
            let part = self.parts.entry(lane.vgroup).or_insert_with(new);
            let publication = part.publications.last_mut().filter(|_| part.indexes.last() == Some(&index));
            let is_counted = may_share && publication.as_deref().is_some_and(Publication::is_worth_sharing);
            let message_bytes = if is_counted { 0 } else { message.0.len() };
            part.bytes += COPY_BYTES + message_bytes + 4 * subscription_ids.len();
            let copy = (id, CopyOptions { qos, retain, subscription_ids });
            match publication {
                Some(publication) => publication.copies.push(copy),
                None => {
                    part.publications.push(Publication { message: message.clone(), copies: vec![copy] });
                    part.indexes.push(index);
                }
            }
            if part.bytes >= bytes_max
                && let Some(full) = self.parts.remove(&lane.vgroup)
            {
                self.send(full).await?;
            }
        }
        if may_share {
            let full = Vec::from_iter(self.parts.extract_if(.., |_, part| part.bytes >= BATCH_BYTES));
            for (_, part) in full {
                self.send(part).await?;
            }
        }
        Ok(())
    }

    /// Once this returns, later copies cannot overtake these.
    pub async fn finish(mut self) -> Result<QueuedCopies> {
        while let Some((_, part)) = self.parts.pop_first() {
            self.send(part).await?;
        }
        Ok(self.queued)
    }

    async fn send(&mut self, Part { lane, publications, indexes, bytes }: Part) -> Result<()> {
        self.queued.0.push((indexes, lane.publish(publications, bytes).await?));
        (self.progressed)();
        Ok(())
    }
}

impl QueuedCopies {
    /// Waits until all are written, and fails the messages that lack a copy.
    pub async fn settle(self, written: &mut Written) {
        for (indexes, answered) in self.0 {
            let answer = answer_of(answered).await;
            for index in indexes {
                match (&answer, written.results.get_mut(index)) {
                    (Ok(Some(sync)), _) => written.add_sync(index..index + 1, sync),
                    (Err(error), Some(result)) => *result = Err(error.clone()),
                    _ => {}
                }
            }
        }
    }
}
