//! Positions in snapshot mode.
//!
//! While a vgroup delivers its stored rows, its position is a pair: the WAL version that follows the snapshot, and an
//! opaque cursor. The version alone would skip the rest of the snapshot, so calls that take or return a bare offset fail
//! with [`Code::SnapshotMode`] until the snapshot has ended.

use model::{Code, Error, Result};
use proto::v1;

use super::key::Key;
use super::message::Message;
use super::position::{Position, SnapshotSpan};
use super::settings::AutoOffsetReset;
use super::state::{State, VgroupState};

pub(super) fn snapshot_error(key: Key) -> Error {
    Error::of(Code::SnapshotMode).hint(format!(
        "vgroup {} has no WAL offset during its snapshot: poll and commit messages until the snapshot ends",
        key.vgroup
    ))
}

impl VgroupState {
    /// The position with its cursor.
    pub(super) fn full_position(&self) -> Option<Position> {
        Some(Position { offset: self.position?, cursor: self.snapshot.cursor.clone() })
    }

    /// The snapshot message that a relay has not yet delivered completely.
    fn unconfirmed(&self) -> Option<&SnapshotSpan> {
        self.snapshot.latest.as_ref().filter(|_| self.commit_limit.is_some_and(|limit| limit < i64::MAX))
    }

    /// The position after everything that the application has received.
    pub(super) fn committable(&self) -> Option<Position> {
        if let Some(span) = self.unconfirmed() {
            return span.before.clone();
        }
        let Position { offset, cursor } = self.full_position()?;
        Some(Position { offset: offset.min(self.commit_limit.unwrap_or(i64::MAX)), cursor })
    }

    pub(super) fn is_in_snapshot(&self) -> bool {
        match self.position {
            Some(_) => !self.snapshot.cursor.is_empty() || self.unconfirmed().is_some(),
            None => self.snapshot.is_first == Some(true),
        }
    }
}

impl State {
    /// Whether a consumer without a position would begin or resume a snapshot.
    pub(super) fn starts_with_snapshot(&self, offsets: &v1::Offsets) -> bool {
        let is_new = self.settings.reset == AutoOffsetReset::Earliest && offsets.committed.is_none();
        self.settings.snapshot && (offsets.in_snapshot || is_new)
    }

    /// Moves the position back to before `message`, which must be the latest one of its vgroup.
    pub(super) fn hand_back(&mut self, message: &Message) -> Result<()> {
        let Some(span) = &message.snapshot else {
            let begin = message.skipped().map_or_else(|| message.begin(), |gap| gap.to);
            return self.seek(message.topic(), message.vgroup(), begin);
        };
        let key = self.key(message.topic(), message.vgroup())?;
        if self.vgroup_state(key)?.epoch != message.epoch {
            return Err(Error::of(Code::ConsumerMismatch));
        }
        self.move_to(key, span.before.clone());
        Ok(())
    }
}
