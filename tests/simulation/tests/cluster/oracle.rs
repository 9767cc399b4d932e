//! What must hold. A write stores a unique number, and a read returns the numbers of one replica.
//!
//! - A read returns every number that was acknowledged, or returned by another read, before it began. The exceptions are
//!   numbers that a client has asked to delete, and rows that were older than a KEEP while it could be in force.
//! - No read returns a number whose deletion or expiry was acknowledged or observed before it began.
//! - A change that was refused with `NotLeader` has no effect.
//! - A deletion applies once: a number that is written into its slot after it was observed stays.
//! - No node denies that an acknowledged super table exists, or reads a row with an older schema than its writer had.
//! - A consumer group gets every row that was stored, from one place in the WAL.
//! - A term has one leader.
//! - A power loss damages no replica.
//! - While one node or link is at fault, the other nodes serve.
//! - Once the faults end, all replicas become equal.

use std::collections::BTreeMap;

use model::{Code, DnodeId, Error, Result, SchemaVersion};

use crate::schema::{Kind, MINUTE_MS, Numbers};

/// How far correct clocks may differ.
const CLOCK_MARGIN_MS: i64 = 1_000;

#[derive(Clone, Debug)]
#[expect(dead_code, reason = "the fields are for the failure message")]
pub enum Violation {
    Lost { kind: Kind, dnode: DnodeId, number: i64 },
    Resurrected { kind: Kind, dnode: DnodeId, number: i64 },
    DeletedTwice { kind: Kind, dnode: DnodeId, number: i64 },
    RefusedChangeApplied { number: i64 },
    StaleMetadata { dnode: DnodeId, number: i64 },
    ReplicasDiffer { vgroup: u32 },
    LoggedTwice { number: i64 },
    NotDelivered { number: i64 },
    TwoLeaders { group: u32, term: u64 },
    CannotOpen { dnode: DnodeId, error: Error },
    UnexpectedError { dnode: DnodeId, request: &'static str, error: Error },
    NotServed(Vec<(DnodeId, Error)>),
    Hangs(String),
    NoRecovery(String),
    ScenarioFailed(Error),
    Panicked,
}

/// What a run has exercised.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub writes: usize,
    pub unknown_outcomes: usize,
    pub reads: usize,
    pub deletions: usize,
    pub keep_changes: usize,
    /// Rows that were seen to be deleted by a short KEEP.
    pub expired: usize,
    pub delivered: usize,
    pub terms: usize,
    pub moves: usize,
    pub splits: usize,
    pub wipes: usize,
    pub damaged_records: usize,
}

/// A point in the order of the oracle's events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

/// What is known about a number.
#[derive(Debug)]
struct Item {
    kind: Kind,
    /// The timestamp of a row, and the schema that its writer had.
    row: Option<(i64, SchemaVersion)>,
    present_since: Option<Moment>,
    absent_since: Option<Moment>,
    is_refused: bool,
    is_being_deleted: bool,
    may_have_expired: bool,
    has_expired: bool,
    /// The vgroup and version from which a consumer got it.
    delivered_from: Option<(u32, i64)>,
}

/// The circumstances of a read.
#[derive(Clone, Copy)]
pub struct Read<'a> {
    pub kind: Kind,
    /// The node whose replica was read.
    pub dnode: DnodeId,
    pub began: Moment,
    /// Whether the read could return a number.
    pub covers: &'a (dyn Fn(i64) -> bool + Sync),
    /// Older rows were hidden by the KEEP that the replica had.
    pub first_shown_ms: i64,
    /// The node that planned a query, and the schema that it used.
    pub planned_with: Option<(DnodeId, SchemaVersion)>,
}

#[derive(Default)]
pub struct Oracle {
    now: Moment,
    slots: i64,
    items: BTreeMap<i64, Item>,
    /// The short KEEP that may be in force, in minutes.
    short_keep: Option<u64>,
    /// One whose ALTER has an unknown outcome, so that it may come into force at any time.
    unsettled_keep: Option<u64>,
    leaders: BTreeMap<(u32, u64), DnodeId>,
    pub counts: Counts,
    pub violation: Option<Violation>,
}

/// Whether the error promises that nothing was applied.
fn is_refusal(error: &Error) -> bool {
    error.code() == Code::NotLeader
}

impl Oracle {
    pub fn report(&mut self, violation: Violation) {
        if self.violation.is_none() {
            tracing::error!("{violation:?}");
            self.violation = Some(violation);
        }
    }

    pub fn moment(&mut self) -> Moment {
        self.now.0 += 1;
        self.now
    }

    /// The even number of an unused slot. Write the odd one only after the even one was seen to be deleted.
    pub fn next_slot(&mut self) -> i64 {
        self.slots += 1;
        2 * self.slots
    }

    fn item(&mut self, number: i64) -> &mut Item {
        self.items.get_mut(&number).unwrap()
    }

    pub fn begin_write(&mut self, kind: Kind, number: i64, row: Option<(i64, SchemaVersion)>) {
        let item = Item {
            kind,
            row,
            present_since: None,
            absent_since: None,
            is_refused: false,
            is_being_deleted: false,
            may_have_expired: false,
            has_expired: false,
            delivered_from: None,
        };
        self.items.insert(number, item);
    }

    pub fn end_write(&mut self, number: i64, outcome: &Result<()>) {
        let now = self.moment();
        // Without an item, the request failed before it was sent.
        let Some(item) = self.items.get_mut(&number) else { return };
        match outcome {
            Ok(()) => {
                item.present_since.get_or_insert(now);
                self.counts.writes += 1;
            }
            Err(error) if is_refusal(error) => {
                item.is_refused = true;
                if item.present_since.is_some() || item.delivered_from.is_some() {
                    self.report(Violation::RefusedChangeApplied { number });
                }
            }
            Err(_) => self.counts.unknown_outcomes += 1,
        }
    }

    pub fn begin_delete(&mut self, number: i64) {
        self.item(number).is_being_deleted = true;
    }

    pub fn end_delete(&mut self, number: i64, outcome: &Result<()>) {
        let now = self.moment();
        match outcome {
            Ok(()) => {
                self.item(number).absent_since.get_or_insert(now);
                self.counts.deletions += 1;
            }
            Err(error) if is_refusal(error) && self.is_deleted(number) => {
                self.report(Violation::RefusedChangeApplied { number });
            }
            Err(error) if is_refusal(error) => self.item(number).is_being_deleted = false,
            Err(_) => self.counts.unknown_outcomes += 1,
        }
    }

    pub fn was_present(&self, number: i64, at: Moment) -> bool {
        self.items.get(&number).and_then(|item| item.present_since).is_some_and(|since| since < at)
    }

    pub fn is_deleted(&self, number: i64) -> bool {
        self.items[&number].absent_since.is_some()
    }

    /// One client changes KEEP, in turn to a short one and back.
    pub fn begin_short_keep(&mut self, minutes: u64) {
        self.short_keep = Some(minutes);
    }

    pub fn end_short_keep(&mut self, outcome: &Result<()>) {
        match outcome {
            Ok(()) => self.counts.keep_changes += 1,
            Err(error) if is_refusal(error) => {}
            Err(_) => self.unsettled_keep = self.short_keep.into_iter().chain(self.unsettled_keep).min(),
        }
    }

    /// The long KEEP has been acknowledged.
    pub fn note_long_keep(&mut self, now_ms: i64) {
        self.note_expiry(now_ms);
        self.short_keep = None;
    }

    fn note_expiry(&mut self, now_ms: i64) {
        let Some(keep) = self.short_keep.into_iter().chain(self.unsettled_keep).min() else { return };
        let first_kept_ms = first_kept_ms(now_ms, keep);
        for item in self.items.values_mut() {
            item.may_have_expired |= item.row.is_some_and(|(time_ms, _)| time_ms < first_kept_ms);
        }
    }

    pub fn note_read(&mut self, read: Read<'_>, found: &Numbers, now_ms: i64) {
        self.note_expiry(now_ms);
        self.counts.reads += 1;
        let now = self.moment();
        let covered =
            self.items.iter_mut().filter(|(number, item)| item.kind == read.kind && (read.covers)(**number));
        let violations: Vec<_> = covered
            .filter_map(|(&number, item)| match found.contains(&number) {
                true => item.note_found(number, read, now),
                false => item.note_missing(number, read, now),
            })
            .collect();
        violations.into_iter().for_each(|violation| self.report(violation));
        self.counts.expired = self.items.values().filter(|item| item.has_expired).count();
    }

    pub fn note_delivery(&mut self, number: i64, vgroup: u32, version: i64) {
        self.counts.delivered += 1;
        let item = self.item(number);
        if item.is_refused {
            self.report(Violation::RefusedChangeApplied { number });
        } else if *item.delivered_from.get_or_insert((vgroup, version)) != (vgroup, version) {
            self.report(Violation::LoggedTwice { number });
        }
    }

    /// A row that was stored and that no consumer has got.
    pub fn undelivered(&self) -> Option<i64> {
        let is_owed = |item: &Item| item.kind == Kind::Row && item.present_since.is_some();
        self.items
            .iter()
            .find(|(_, item)| is_owed(item) && item.delivered_from.is_none())
            .map(|(number, _)| *number)
    }

    pub fn note_leader(&mut self, group: u32, term: u64, dnode: DnodeId) {
        if *self.leaders.entry((group, term)).or_insert(dnode) != dnode {
            self.report(Violation::TwoLeaders { group, term });
        }
        self.counts.terms = self.leaders.len();
    }
}

/// The oldest timestamp that every correct clock has within `keep_minutes`.
pub fn first_kept_ms(now_ms: i64, keep_minutes: u64) -> i64 {
    now_ms + CLOCK_MARGIN_MS - keep_minutes.cast_signed() * MINUTE_MS
}

impl Item {
    fn note_found(&mut self, number: i64, read: Read<'_>, now: Moment) -> Option<Violation> {
        let was_present = *self.present_since.get_or_insert(now) < read.began;
        if self.is_refused {
            return Some(Violation::RefusedChangeApplied { number });
        }
        if self.absent_since.is_some_and(|since| since < read.began) {
            return Some(Violation::Resurrected { kind: self.kind, dnode: read.dnode, number });
        }
        let ((_, written_with), (dnode, planned_with)) = self.row.zip(read.planned_with)?;
        (was_present && planned_with < written_with).then_some(Violation::StaleMetadata { dnode, number })
    }

    fn note_missing(&mut self, number: i64, read: Read<'_>, now: Moment) -> Option<Violation> {
        let is_hidden = self.row.is_some_and(|(time_ms, _)| time_ms < read.first_shown_ms);
        if is_hidden || self.present_since.is_none_or(|since| since > read.began) {
            return None;
        }
        if self.is_being_deleted || self.may_have_expired {
            self.has_expired = self.may_have_expired;
            self.absent_since.get_or_insert(now);
            return None;
        }
        let (kind, dnode) = (self.kind, read.dnode);
        Some(match number % 2 {
            0 => Violation::Lost { kind, dnode, number },
            _ => Violation::DeletedTwice { kind, dnode, number },
        })
    }
}
