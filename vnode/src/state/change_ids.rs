//! The outcomes of the last DELETEs and table DDL that had an id, by which the proposer recognizes a resend.

use model::Version;

use super::ForgottenIds;
use crate::record::{ChangeAttempt, WriteId};

/// The changes remembered, of all producers together.
const CHANGES_MAX: usize = 4_096;

/// A function of the log, and so the same on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ChangeIds {
    /// In the order of their records. Of two entries with one id, the later one counts.
    pub(crate) recent: Vec<KnownChange>,
    pub(crate) forgotten: ForgottenIds,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownChange {
    pub(crate) id: WriteId,
    pub(crate) outcome: ChangeOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeOutcome {
    /// It is in the record of this version.
    Applied { version: Version, affected_rows: u64 },
    /// The attempt with this number was answered without changing anything.
    Superseded { by: u32 },
}

/// What the applied log says about an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeStatus {
    /// The change is not applied, and this attempt may apply it.
    New,
    /// The change is in the record of this version.
    Applied { version: Version, affected_rows: u64 },
    /// A later attempt was answered, or the id is older than the window.
    TooLate,
}

impl ChangeIds {
    pub(crate) fn status(&self, attempt: ChangeAttempt) -> ChangeStatus {
        match self.recent.iter().rfind(|known| known.id == attempt.id).map(|known| known.outcome) {
            Some(ChangeOutcome::Applied { version, affected_rows }) => {
                ChangeStatus::Applied { version, affected_rows }
            }
            Some(ChangeOutcome::Superseded { by }) if attempt.number < by => ChangeStatus::TooLate,
            None if self.forgotten.covers(attempt.id) => ChangeStatus::TooLate,
            _ => ChangeStatus::New,
        }
    }

    pub(super) fn record(&mut self, id: WriteId, outcome: ChangeOutcome) {
        if self.recent.len() >= CHANGES_MAX {
            self.forgotten.add(self.recent.remove(0).id);
        }
        self.recent.push(KnownChange { id, outcome });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_before_the_window_is_never_new() {
        let id = |producer, sequence| WriteId { producer, sequence };
        let (version, affected_rows) = (Version(5), 2);
        let (mut ids, applied) = (ChangeIds::default(), ChangeOutcome::Applied { version, affected_rows });
        // The first two leave the window, the higher sequence first.
        [8, 6, 7].into_iter().for_each(|sequence| ids.record(id(1, sequence), applied));
        (1..CHANGES_MAX as u64).for_each(|sequence| ids.record(id(2, sequence), applied));
        assert_eq!(
            [id(1, 6), id(1, 7), id(1, 8), id(1, 9), id(3, 1)]
                .map(|id| ids.status(ChangeAttempt { id, number: 1 })),
            [
                ChangeStatus::TooLate,
                ChangeStatus::Applied { version, affected_rows },
                ChangeStatus::TooLate,
                ChangeStatus::New,
                ChangeStatus::New
            ]
        );
    }
}
