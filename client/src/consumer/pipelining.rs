//! For consumers that poll again while earlier messages still wait for a remote client's acknowledgements.

use model::{Code, Error, Result};

use super::position::Position;
use super::state::{State, VgroupState};
use super::{Consumer, Message};

/// For the server's protocol adapters. Not part of the SDK's stable interface.
#[doc(hidden)]
impl Consumer {
    /// While the vgroup of `message` is held, a poll does not release it to a new owner. The group still waits only a
    /// few seconds.
    pub fn hold(&self, message: &Message, is_held: bool) {
        if let Some(entry) = self.shared.state.lock().vgroup_state_of(message) {
            entry.is_held = is_held;
        }
        if !is_held {
            self.shared.outgoing.notify_waiters();
        }
    }

    /// Whether this consumer has owned the vgroup of `message` ever since it was read.
    #[must_use]
    pub fn owns(&self, message: &Message) -> bool {
        self.shared.state.lock().vgroup_state_of(message).is_some()
    }

    /// Whether the vgroup of `message` has moved to another member, or is about to.
    #[must_use]
    pub fn is_revoked(&self, message: &Message) -> bool {
        self.shared.state.lock().vgroup_state_of(message).is_none_or(|entry| entry.revoked)
    }

    /// Commits `offset`, which lies within `message` or at its end. It is fenced like [`Self::commit_sync`].
    pub async fn commit_within(&self, message: &Message, offset: i64) -> Result<()> {
        let version = u64::try_from(offset).ok().filter(|at| (message.begin..=message.next).contains(at));
        let version = version.ok_or_else(|| Error::of(Code::OffsetOutOfRange))?;
        let commit = {
            let mut state = self.shared.state.lock();
            state.vgroup_state_of(message).ok_or_else(|| Error::of(Code::VgroupNotAssigned))?;
            state.commit(message.key, message.epoch, Position::in_wal(offset), version)
        };
        self.shared.commit(vec![commit]).await
    }
}

impl State {
    fn vgroup_state_of(&mut self, message: &Message) -> Option<&mut VgroupState> {
        self.vgroups.get_mut(&message.key).filter(|entry| entry.epoch == message.epoch)
    }
}
