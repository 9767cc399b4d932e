//! The error of a write that reached only some of its vgroups. There is no transaction across vgroups.

use std::collections::BTreeSet;

use crate::{Code, Error, Result, VgroupId};

/// The kind of write, which decides what retrying it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Rows with explicit timestamps.
    Rows,
    /// Rows of which some may take their timestamp from the server's clock.
    ServerTimedRows,
    /// DELETE.
    Delete,
    /// CREATE TABLE of several tables.
    CreateTables,
    /// DROP TABLE of several tables.
    DropTables,
    /// SET TAG of several tables.
    SetTags,
}

impl Retry {
    const fn advice(self) -> &'static str {
        match self {
            Self::Rows => {
                "retrying is safe: rows already written are overwritten, not duplicated, but topics deliver them again"
            }
            Self::ServerTimedRows => {
                "retrying is safe only for rows with explicit timestamps, which are overwritten: rows timed by the server \
                 (NOW, TODAY, a line without a time) may be stored twice; topics deliver rows already written again"
            }
            Self::Delete => {
                "retrying is safe: it deletes what matches by then, including rows written since, and evaluates NOW again"
            }
            Self::CreateTables => "retrying is safe with IF NOT EXISTS",
            Self::DropTables => "retrying is safe with IF EXISTS",
            Self::SetTags => {
                "retrying is safe for constants, but REGEXP_REPLACE is applied to the changed values again"
            }
        }
    }
}

/// Collects how each vgroup answered its part of a write.
#[derive(Debug, Default)]
pub struct VgroupOutcomes {
    rows: u64,
    applied: BTreeSet<VgroupId>,
    failed: BTreeSet<VgroupId>,
    first_error: Option<Error>,
}

impl VgroupOutcomes {
    /// Records the rows that a part affected, or its error.
    pub fn record(&mut self, vgroup: VgroupId, outcome: Result<u64>) {
        match outcome {
            Ok(rows) => {
                self.rows += rows;
                self.applied.insert(vgroup);
            }
            Err(error) => self.fail([vgroup], error),
        }
    }

    /// Records one error for all of `vgroups`.
    pub fn fail(&mut self, vgroups: impl IntoIterator<Item = VgroupId>, error: Error) {
        self.failed.extend(vgroups);
        // Clients repeat a statement after `NotLeader`, so it must not hide a part that may have been applied.
        self.first_error.take_if(|first| first.code() == Code::NotLeader && error.code() != Code::NotLeader);
        self.first_error.get_or_insert(error);
    }

    /// The rows affected so far.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.rows
    }

    /// Whether an error was recorded.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        self.first_error.is_some()
    }

    /// The rows affected by all parts.
    ///
    /// # Errors
    /// The first one, with its code. If other parts were applied, it says which, and what a retry does.
    pub fn finish(self, retry: Retry) -> Result<u64> {
        let Some(error) = self.first_error else { return Ok(self.rows) };
        if self.applied.is_empty() || self.failed.is_empty() {
            return Err(error);
        }
        let list = |vgroups: &BTreeSet<VgroupId>| {
            vgroups.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
        };
        let hint = match error.help() {
            "" => retry.advice().to_owned(),
            help => format!("{help}; {}", retry.advice()),
        };
        let (applied, failed) = (list(&self.applied), list(&self.failed));
        let what = format!("(partial write: applied_vgroups={applied} failed_vgroups={failed})");
        Err(error.after_partial_write().about(what).hint(hint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finish(parts: &[Option<u64>]) -> Result<u64> {
        let mut outcomes = VgroupOutcomes::default();
        for (vgroup, rows) in (2..).zip(parts) {
            outcomes.record(VgroupId(vgroup), rows.ok_or_else(|| Error::of(Code::NoDiskSpace)));
        }
        outcomes.finish(Retry::Rows)
    }

    #[test]
    fn not_leader_is_reported_only_if_every_part_was_refused_with_it() {
        let code = |codes: [Code; 2]| {
            let mut outcomes = VgroupOutcomes::default();
            (2..).zip(codes).for_each(|(vgroup, code)| outcomes.fail([VgroupId(vgroup)], Error::of(code)));
            outcomes.finish(Retry::Rows).unwrap_err().code()
        };
        assert_eq!(code([Code::NotLeader, Code::NotLeader]), Code::NotLeader);
        assert_eq!(code([Code::NotLeader, Code::OutcomeUnknown]), Code::OutcomeUnknown);
        assert_eq!(code([Code::OutcomeUnknown, Code::NotLeader]), Code::OutcomeUnknown);
        assert_eq!(code([Code::NotLeader, Code::Io]), Code::Io);
    }

    #[test]
    fn a_write_is_partial_only_if_some_parts_succeed_and_some_fail() {
        assert_eq!(finish(&[Some(1), Some(2)]).unwrap(), 3);
        assert_eq!(finish(&[None, None]).unwrap_err().message(), "No disk space");
        let error = finish(&[Some(1), None, Some(2)]).unwrap_err();
        assert_eq!(error.code(), Code::NoDiskSpace);
        assert!(error.message().ends_with("applied_vgroups=2,4 failed_vgroups=3)"), "{error}");
        assert!(error.help().starts_with("free space") && error.help().contains("retrying is safe"));
    }
}
