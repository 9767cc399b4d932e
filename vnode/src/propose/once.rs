//! Applies a DELETE or table DDL at most once, however often it is sent.
//!
//! The id is stored in the change's own record. A resend must be proposed exclusively: the applied state then has every
//! earlier attempt that reached the WAL, and an attempt that arrives later waits for the resend's record.

use model::{Code, Error, Result, Version, VgroupId};
use wal::Kind;

use super::{Checked, Context};
use crate::record::{ChangeAttempt, ChangeHeader, OffsetRecord};
use crate::state::{ChangeStatus, VnodeState};

/// The answer to a change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Answer {
    /// The version of its record. `None` if it has changed nothing.
    pub(crate) version: Option<Version>,
    pub(crate) affected_rows: u64,
}

/// Follows one attempt from its validation to its answer.
pub(crate) struct Once {
    /// `None` for a change that is never resent.
    attempt: Option<ChangeAttempt>,
    affected_rows: u64,
    /// The answer, if that is not the version of the proposed record.
    known: Option<Result<Answer>>,
}

impl Once {
    pub(crate) const fn new(attempt: Option<ChangeAttempt>) -> Self {
        Self { attempt, affected_rows: 0, known: None }
    }

    /// Whether an earlier attempt may be applied or still on its way.
    pub(crate) fn is_resend(&self) -> bool {
        self.attempt.is_some_and(|attempt| attempt.number > 0)
    }

    /// False if the change is applied, or this attempt has been superseded.
    pub(crate) fn is_new(&self, state: &VnodeState) -> bool {
        self.attempt.is_none_or(|attempt| state.change_ids.status(attempt) == ChangeStatus::New)
    }

    /// The record to propose for a change whose validation has given `validated`.
    pub(crate) fn record(
        &mut self,
        state: &VnodeState,
        context: &Context,
        validated: Result<Option<Checked>>,
        affected_rows: u64,
    ) -> Result<Option<Checked>> {
        self.affected_rows = affected_rows;
        let Some(attempt) = self.attempt else { return validated };
        match (state.change_ids.status(attempt), validated) {
            (ChangeStatus::Applied { version, affected_rows }, _) => {
                self.known = Some(Ok(Answer { version: Some(version), affected_rows }));
                Ok(None)
            }
            (ChangeStatus::TooLate, _) => Err(too_late(context.vgroup)),
            (ChangeStatus::New, Ok(Some(checked))) => {
                let body = ChangeHeader { id: attempt.id, affected_rows }.prepend_to(&checked.body)?;
                Ok(Some(Checked { body, ..checked }))
            }
            (ChangeStatus::New, unchanged) if attempt.number == 0 => unchanged,
            (ChangeStatus::New, unchanged) => {
                self.known = Some(unchanged.map(|_| Answer::default()));
                // An earlier attempt may still arrive, when it would be valid. After the seal, none can be.
                if state.sealed_at().is_some() {
                    return Ok(None);
                }
                Checked::new(Kind::Offset, OffsetRecord::Superseded(attempt).encode()).map(Some)
            }
        }
    }

    /// As [`Self::record`], for DDL. The id goes into the last record, so a resend completes a change that was cut off.
    pub(crate) fn records(
        &mut self,
        state: &VnodeState,
        context: &Context,
        validated: Result<Vec<Checked>>,
    ) -> Result<Vec<Checked>> {
        let (last, mut records) = match validated {
            Ok(mut records) => (Ok(records.pop()), records),
            Err(error) => (Err(error), Vec::new()),
        };
        let Some(last) = self.record(state, context, last, 0)? else { return Ok(Vec::new()) };
        records.push(last);
        Ok(records)
    }

    /// The answer, once the proposal of [`Self::record`] has ended.
    pub(crate) fn answer(self, proposed: Result<Option<Version>>) -> Result<Answer> {
        match proposed {
            Ok(version) => self.known.unwrap_or(Ok(Answer { version, affected_rows: self.affected_rows })),
            // The proposal has failed, but an earlier attempt may still have been applied.
            Err(error)
                if self.is_resend() && !matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown) =>
            {
                Err(unknown(format!("cannot check a resent change: {}", error.message())))
            }
            Err(error) => Err(error),
        }
    }
}

/// For a change that is made of writes with ids from `attempt.id` on: the sequences of those that are applied.
pub(crate) fn admit_writes(state: &VnodeState, vgroup: VgroupId, attempt: ChangeAttempt) -> Result<Vec<u64>> {
    let is_current = state.change_ids.status(attempt) != ChangeStatus::TooLate;
    state.producers.applied_from(attempt.id).filter(|_| is_current).ok_or_else(|| too_late(vgroup))
}

fn too_late(vgroup: VgroupId) -> Error {
    unknown(format!("resent change is too old to be recognized: vgroup={vgroup}"))
}

fn unknown(text: String) -> Error {
    Error::text(Code::OutcomeUnknown, text)
        .hint("it may have been applied; check before you repeat the statement")
}
