//! The messages that nodes hold during a dry run, by the originator of the topic that has caused them.

use std::collections::BTreeMap;

use model::rules::{Held, HeldCall, NodeId, Reply, Uuid};
use model::{Code, Error, Result};

const HELD_MAX: usize = 1_000_000;

#[derive(Default)]
pub(super) struct HeldMessages {
    /// In the order in which they came. No list is empty.
    by_source: BTreeMap<Uuid, Vec<(NodeId, Held)>>,
    count: usize,
    last_id: i64,
}

/// A held message without its content.
pub(super) struct Due {
    pub node: NodeId,
    pub id: i64,
    pub due_ms: i64,
}

impl HeldMessages {
    pub(super) fn any_source(&self) -> Option<Uuid> {
        self.by_source.keys().next().copied()
    }

    pub(super) fn first_due(&self, source: Uuid) -> Option<Due> {
        let (node, held) = self.of(source).min_by_key(|(_, held)| held.due_ms)?;
        Some(Due { node: *node, id: held.id, due_ms: held.due_ms })
    }

    pub(super) fn contains(&self, source: Uuid, id: i64) -> bool {
        self.of(source).any(|(_, held)| held.id == id)
    }

    pub(super) fn call(&mut self, source: Uuid, node: NodeId, call: HeldCall) -> Result<Reply> {
        let own = || self.of(source).filter(|(holder, _)| *holder == node).map(|(_, held)| held);
        let is_together = |a: &Held, b: &Held| a.queued.message.originator == b.queued.message.originator;
        match call {
            HeldCall::Hold { due_ms, queue, queued, pending_max, is_per_originator } => {
                let new = Held { id: self.last_id + 1, due_ms, queue, queued: *queued };
                let pending = own().filter(|held| !is_per_originator || is_together(held, &new)).count();
                if pending >= pending_max as usize || self.count >= HELD_MAX {
                    let error = Error::with(Code::RuleLimit, format_args!("{pending} messages are pending"));
                    return Err(error.hint("raise maxPendingMsgs, or shorten the node's period"));
                }
                (self.last_id, self.count) = (new.id, self.count + 1);
                self.by_source.entry(source).or_default().push((node, new));
            }
            HeldCall::Due { now_ms, is_per_originator } => {
                let due: Vec<_> = own().filter(|held| held.due_ms <= now_ms).collect();
                let is_taken = |held: &&Held| {
                    held.due_ms <= now_ms
                        || (is_per_originator && due.iter().any(|due| is_together(due, held)))
                };
                return Ok(Reply::Held(own().filter(is_taken).cloned().collect()));
            }
            HeldCall::Release { ids, .. } => {
                let mut rest = self.by_source.remove(&source).unwrap_or_default();
                self.count -= rest.extract_if(.., |(_, held)| ids.contains(&held.id)).count();
                self.by_source.extend((!rest.is_empty()).then_some((source, rest)));
            }
            HeldCall::SaveState(_) | HeldCall::LoadState => {}
        }
        Ok(Reply::Done)
    }

    fn of(&self, source: Uuid) -> impl Iterator<Item = &(NodeId, Held)> {
        self.by_source.get(&source).into_iter().flatten()
    }
}
