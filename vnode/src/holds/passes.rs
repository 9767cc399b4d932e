//! Searches the records that are past WAL_RETENTION_PERIOD, and logs how far they hold nothing for each group.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result, Version, WalHolder};
use tokio::time::{Instant, timeout};
use wal::Kind;

use super::Holds;
use super::groups::Searched;
use crate::blocking::blocking;
use crate::checkpoint::holds_unread;
use crate::propose::Checked;
use crate::record::{OffsetRecord, PassedGroup};

/// How long one round searches for groups, and again for services.
const SEARCH_NS_MAX: i64 = 100_000_000;
/// After a round, the timer starts no other for this multiple of the round's duration.
const REST_FACTOR: u32 = 9;
/// The longest such pause. It also delays deletions, so a round that a hung disk has slowed must not cause a long one.
const REST_MAX: Duration = Duration::from_secs(2);
/// The leader also searches at this interval, because a follower's segment can expire while the leader's is still open.
const INTERVAL_NS: u64 = 600_000_000_000;
/// The longest wait for the searches of other vnodes, and for a record to commit.
const WAIT_MAX: Duration = Duration::from_secs(5);
const GROUPS_PER_RECORD_MAX: usize = 1_000;
const NS_PER_S: i64 = 1_000_000_000;

/// When the next round is due.
#[derive(Default)]
pub(super) struct Schedule {
    /// What the last complete round started from.
    searched: Option<Inputs>,
    searched_ns: i64,
    rests_until: Option<Instant>,
}

/// While these stay the same, another round would find nothing new for retention.
#[derive(PartialEq, Eq)]
struct Inputs {
    term: Option<u64>,
    first: Version,
    expired: Version,
    group_changes: u64,
    tables: usize,
    services: Vec<(WalHolder, Version)>,
}

/// The result of a round.
struct Round {
    passes: Vec<PassedGroup>,
    is_complete: bool,
}

impl Holds {
    pub(super) fn is_resting(&self) -> bool {
        self.schedule.lock().rests_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether a round may free segments, of which those below `expired` are past the retention period.
    pub(crate) fn is_search_due(&self, expired: Version) -> bool {
        if !holds_unread(&self.wal()) {
            return false;
        }
        let Some(unread) = self.unread_from() else { return false };
        let searched_ns = self.schedule.lock().searched_ns;
        if searched_ns.abs_diff(self.replica.clock.now_ns()) >= INTERVAL_NS {
            return true;
        }
        unread < expired && {
            let inputs = Some(self.inputs(expired));
            self.schedule.lock().searched != inputs
        }
    }

    /// Runs one round. After a failure the records stay held, and the next round tries again.
    pub(crate) async fn pass_hidden(self: &Arc<Self>, expired: Version) {
        if let Err(error) = self.try_pass_hidden(expired).await {
            tracing::debug!(vgroup = %self.replica.vgroup, %error, "cannot pass hidden records, will retry");
        }
    }

    async fn try_pass_hidden(self: &Arc<Self>, expired: Version) -> Result<()> {
        let turn = self.bounded(self.replica.space.searching.lock()).await?;
        let (inputs, now_ns, started) = (self.inputs(expired), self.replica.clock.now_ns(), Instant::now());
        let holds = Arc::clone(self);
        let round = blocking(move || holds.search(expired)).await;
        drop(turn);
        self.schedule.lock().rests_until =
            Some(Instant::now() + REST_MAX.min(started.elapsed() * REST_FACTOR));
        let Round { passes, is_complete } = round?;
        for passes in passes.chunks(GROUPS_PER_RECORD_MAX) {
            let checked = Checked::new(Kind::Offset, OffsetRecord::PassGroups(passes.to_vec()).encode())?;
            self.bounded(self.replica.proposer.pipelined(|_, _, _| Ok(Some(checked)))).await??;
        }
        // The bound, or this replica as a follower, may have deleted records since the last time.
        self.bounded(self.services.log_passed(expired, Version::ZERO)).await??;
        if is_complete {
            let mut schedule = self.schedule.lock();
            (schedule.searched, schedule.searched_ns) = (Some(inputs), now_ns);
        }
        Ok(())
    }

    async fn bounded<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let mut closing = self.replica.closing.subscribe();
        tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => Err(Error::of(Code::ShuttingDown)),
            done = timeout(WAIT_MAX, work) => done.map_err(|_| Error::of(Code::Overloaded)),
        }
    }

    fn inputs(&self, expired: Version) -> Inputs {
        let (group, services) = (&self.replica.group, self.services.positions());
        let (term, first) = (group.serving_term().ok(), group.log().first_version());
        let state = self.replica.state.read();
        Inputs {
            term,
            first,
            expired,
            group_changes: state.groups.changes(),
            tables: state.tables.len(),
            services,
        }
    }

    /// Blocks.
    fn search(&self, expired: Version) -> Result<Round> {
        let replica = &*self.replica;
        let (shown_end, end) = {
            let state = replica.state.read();
            (state.shown_end(), state.applied().next())
        };
        let old = self.old_below()?.max(expired).min(end);
        let services_deadline_ns = replica.clock.now_ns().saturating_add(SEARCH_NS_MAX);
        self.services.search(old, SEARCH_NS_MAX);
        let now_ns = replica.clock.now_ns();
        let mut round = Round { passes: Vec::new(), is_complete: now_ns < services_deadline_ns };
        let Ok(term) = replica.group.serving_term() else { return Ok(round) };

        let (first, deadline_ns) =
            (replica.group.log().first_version(), now_ns.saturating_add(SEARCH_NS_MAX));
        let mut groups = self
            .groups
            .list(first, |hold, from| !hold.is_in_snapshot && (from < old || hold.has_outdated_pass()));
        self.groups.advance(term, &mut groups, old.min(shown_end), deadline_ns);
        round.is_complete &= replica.clock.now_ns() < deadline_ns;
        // A table that cannot be read would look like one that the topic hides.
        replica.state.read().tables.check()?;
        for mut group in groups {
            if group.next >= shown_end {
                group.next = group.next.max(end);
            }
            round.passes.extend(self.pass_of(group, first));
        }
        Ok(round)
    }

    /// The version after the records that are past the retention period, whether or not their segment is. Blocks.
    fn old_below(&self) -> Result<Version> {
        let log = self.replica.group.log();
        let period_s = self.checkpoints.wal_retention(&self.replica).period_s;
        match self.replica.clock.expiry_now_ns() {
            _ if period_s == 0 => Ok(log.next_version()),
            Some(now_ns) if period_s > 0 => {
                let kept_from_ns = now_ns.saturating_sub(period_s.saturating_mul(NS_PER_S));
                // Damage at that place must not keep the expired segments from being searched.
                match log.version_at_time(kept_from_ns) {
                    Err(error) if error.is_damage() => Ok(Version::ZERO),
                    found => found.map_err(Error::internal),
                }
            }
            _ => Ok(Version::ZERO),
        }
    }

    /// What to log for a group, unless its pass says the same. The WAL begins at `first`.
    fn pass_of(&self, group: Searched, first: Version) -> Option<PassedGroup> {
        let (hold, is_intact) = (group.hold, self.groups.is_intact(&group, first));
        let is_newly_intact = is_intact && hold.intact_to() < first;
        if group.next <= group.from && !is_newly_intact && !hold.has_outdated_pass() {
            return None;
        }
        // After a loss the pass begins behind the gap, so that the gap is still reported.
        let (position, row) = if is_intact { (hold.resume, hold.row) } else { (first, None) };
        // An extended pass keeps its beginning, because a client may commit an earlier position in it again.
        let extended = hold.current_pass().filter(|pass| pass.covers(position, row));
        let (from, row) = extended.map_or((position, row), |pass| (pass.from, pass.row));
        let Searched { key: (topic, name), next: to, .. } = group;
        Some(PassedGroup { topic, group: name, definition_version: hold.definition_version, from, row, to })
    }
}
