//! What must hold for each group. A write adds a unique number, and a read returns all numbers.
//!
//! - A read returns every number that was acknowledged, or returned by another read, before it began.
//! - No read returns a number whose write was refused with `NotLeader`.
//! - A term has one leader.
//! - A power loss damages no replica.
//! - Once the faults end, the group accepts writes and all its replicas become equal.

use std::collections::{BTreeMap, BTreeSet};

use model::{Code, DnodeId, Error, Result};

use crate::replica::Kind;

pub type Numbers = BTreeSet<i64>;

#[derive(Clone, Debug)]
#[expect(dead_code, reason = "the fields are for the failure message")]
pub enum Violation {
    MissingWrite { kind: Kind, node: DnodeId, number: i64 },
    RefusedWriteApplied { kind: Kind, number: i64 },
    TwoLeaders { kind: Kind, term: u64 },
    CannotOpen { kind: Kind, node: DnodeId, error: Box<Error> },
    UnexpectedError { kind: Kind, error: Box<Error> },
    NoRecovery(String),
}

/// What a run has exercised.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub writes: usize,
    pub reads: usize,
    pub unknown_outcomes: usize,
    pub terms: usize,
    pub snapshots: usize,
    pub moves: usize,
}

#[derive(Default)]
pub struct Oracle {
    last_number: i64,
    visible: BTreeMap<Kind, Numbers>,
    refused: Numbers,
    leaders: BTreeMap<(Kind, u64), DnodeId>,
    pub counts: Counts,
    pub violation: Option<Violation>,
}

impl Oracle {
    pub fn report(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    pub fn next_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    /// What a read that begins now must return.
    pub fn visible(&self, kind: Kind) -> Numbers {
        self.visible.get(&kind).cloned().unwrap_or_default()
    }

    pub fn note_write(&mut self, kind: Kind, number: i64, outcome: Result<()>) {
        match outcome {
            Ok(()) => {
                self.counts.writes += 1;
                self.visible.entry(kind).or_default().insert(number);
            }
            Err(error) if error.code() == Code::NotLeader => drop(self.refused.insert(number)),
            Err(error) if error.may_retry() => self.counts.unknown_outcomes += 1,
            Err(error) => self.report(Violation::UnexpectedError { kind, error: Box::new(error) }),
        }
    }

    pub fn note_read(&mut self, kind: Kind, node: DnodeId, expected: &Numbers, found: &Numbers) {
        self.counts.reads += 1;
        if let Some(&number) = expected.difference(found).next() {
            self.report(Violation::MissingWrite { kind, node, number });
        }
        if let Some(&number) = self.refused.intersection(found).next() {
            self.report(Violation::RefusedWriteApplied { kind, number });
        }
        self.visible.entry(kind).or_default().extend(found);
    }

    pub fn note_leader(&mut self, kind: Kind, term: u64, node: DnodeId) {
        if *self.leaders.entry((kind, term)).or_insert(node) != node {
            self.report(Violation::TwoLeaders { kind, term });
        }
        self.counts.terms = self.leaders.len();
    }
}
