//! Stores the transitions of one alert as alarms, and decides when those are announced.

use std::sync::Arc;

use model::alert::HoldKind;
use model::{Clock as _, Error, Precision, Result};

use super::activity_events::ActivitySender;
use super::backlog::{Backlog, waves};
use super::definition::Definition;
use super::late::{EarlierStart, LateRanges};
use super::raising::lacks_write;
use super::recheck::Rechecks;
use super::settling::Settling;
use super::transition::Transition;
use crate::alarms::NS_PER_MS;
use crate::service::RuleState;

/// With more transitions than this waiting, a step goes on writing history, which holds the alert's reading back.
const BACKLOG_MAX: usize = 200_000;
/// The transitions of history that a step waits for room for, while other alerts store theirs.
const HISTORY_MIN: usize = 16;
/// The live transitions that are on their way at a time.
const LIVE_MAX: usize = 512;
/// How often the tables of stale alarms are checked for recent rows. A true reading of history gives no transition there.
const RECHECK_MS: i64 = 300_000;

/// After an error, drop it and start again from the alert's checkpoint. It finds the unannounced alarms in their table.
pub(super) struct Publisher {
    rules: Arc<RuleState>,
    definition: Arc<Definition>,
    live: Vec<Transition>,
    backlog: Backlog,
    rechecks: Rechecks,
    settling: Settling,
    /// Whether an alarm may wait for the end of a silence.
    has_silenced: bool,
    /// Set while an alarm is stale.
    recheck_ms: Option<i64>,
    is_paused: bool,
}

impl Publisher {
    /// Open another one when the definition changes, also its hold. This one must be settled by then.
    pub async fn open(rules: &Arc<RuleState>, definition: &Arc<Definition>) -> Result<Self> {
        let survey = rules.survey_alarms(definition, now_ms(rules)).await?;
        let mut settling = Settling::default();
        if survey.has_history() {
            settling.note_change(now_ms(rules));
        }
        let has_silenced = !survey.silenced.is_empty();
        let recheck_ms = survey.has_stale.then(|| now_ms(rules) + RECHECK_MS);
        rules.apply_alert_steps(survey.strays, lacks_write(rules, definition)).await?;
        let (rules, definition) = (Arc::clone(rules), Arc::clone(definition));
        Ok(Self {
            rules,
            definition,
            live: Vec::new(),
            backlog: Backlog::default(),
            rechecks: Rechecks::default(),
            settling,
            has_silenced,
            recheck_ms,
            is_paused: false,
        })
    }

    /// While it is set, nothing is announced, because the clear of the alarm may be held back.
    pub const fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Takes transitions, which are in order for each table.
    pub fn push(&mut self, transitions: Vec<Transition>) {
        for transition in transitions {
            // The alarms of a table are stored in order, or a replay would skip the earlier ones.
            let waits = transition.is_history() || self.backlog.has(&transition.table);
            if waits && !self.definition.alert.sends_activity {
                self.backlog.push(transition);
            } else {
                self.live.push(transition);
            }
        }
    }

    /// Takes late rows, whose alarms it stores once no more of them come.
    pub fn push_late(&mut self, ranges: LateRanges) {
        if !ranges.0.is_empty() {
            self.rechecks.add(ranges, now_ms(&self.rules));
        }
    }

    /// What late rows have shown since the last call. Apply it before the next step.
    pub fn take_earlier_starts(&mut self) -> Vec<EarlierStart> {
        std::mem::take(&mut self.rechecks.earlier_starts)
    }

    /// Ends the wait for more late rows. A checkpoint does not store them.
    pub fn hasten_rechecks(&mut self) {
        self.rechecks.release(i64::MAX);
    }

    /// Whether every transition is stored. Only then may the alert store a checkpoint.
    pub fn is_settled(&self) -> bool {
        self.live.is_empty() && self.backlog.len() == 0 && !self.rechecks.has_due()
    }

    /// When [`Self::step`] next has work. It is in the past while transitions wait.
    pub fn next_timer_ns(&self) -> Option<i64> {
        if !self.is_settled() {
            return Some(0);
        }
        let due_ms = self.rechecks.next_ms().into_iter().chain(self.next_announcement_ms()).min()?;
        Some(due_ms.saturating_mul(NS_PER_MS))
    }

    fn next_announcement_ms(&self) -> Option<i64> {
        if self.is_paused {
            return None;
        }
        let timers = [self.has_silenced.then_some(0), self.settling.next_ms(), self.recheck_ms];
        let due_ms = timers.into_iter().flatten().min()?;
        let held_ms = self.definition.alert.hold.map_or(Some(0), |hold| hold.until_ms)?;
        Some(due_ms.max(held_ms))
    }

    /// Stores the live transitions and a bounded part of history, and announces what is due. It does no I/O before
    /// [`Self::next_timer_ns`]. With `activity`, each transition is followed by its event.
    ///
    /// The caller must have confirmed that it still runs the alert, and must not cancel a step and then go on.
    pub async fn step(&mut self, mut activity: Option<&mut ActivitySender>) -> Result<()> {
        let live = std::mem::take(&mut self.live);
        // After a crash, only the event of a table's last change can be recovered.
        for wave in if activity.is_some() { waves(live) } else { vec![live] } {
            for chunk in wave.chunks(LIVE_MAX) {
                self.store(chunk, false).await?;
                if let Some(activity) = &mut activity {
                    activity.follow(chunk).await;
                }
            }
        }
        self.store_history().await?;
        self.rechecks.release(now_ms(&self.rules));
        if self.rechecks.has_due() && self.backlog.len() == 0 {
            let missed = Box::pin(self.rechecks.step(&self.rules, &self.definition)).await?;
            // The size is even, so each raise is stored with its clear.
            for chunk in missed.chunks(LIVE_MAX) {
                self.store(chunk, true).await?;
            }
        }
        let now_ms = now_ms(&self.rules);
        if self.is_settled() && self.next_announcement_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.announce(now_ms).await?;
        }
        Ok(())
    }

    /// All alerts share the permits for one batch of history, so a live change never queues behind more than that.
    async fn store_history(&mut self) -> Result<()> {
        let rules = Arc::clone(&self.rules);
        while self.backlog.len() > 0 {
            let count = rules.history_permits.available_permits().max(HISTORY_MIN).min(self.backlog.len());
            let permits = rules.history_permits.acquire_many(u32::try_from(count).map_err(Error::internal)?);
            let _permits = permits.await.map_err(Error::internal)?;
            let transitions = self.backlog.take(count);
            self.store(&transitions, false).await?;
            if self.backlog.len() <= BACKLOG_MAX {
                break;
            }
        }
        Ok(())
    }

    async fn store(&mut self, transitions: &[Transition], are_late: bool) -> Result<()> {
        let hold = self.definition.alert.hold_at(now_ms(&self.rules));
        let is_silenced = hold.is_some_and(|hold| hold.kind == HoldKind::Silenced);
        self.rules.store_transitions(&self.definition, transitions, is_silenced, are_late).await?;
        self.has_silenced |= is_silenced;
        if are_late || transitions.iter().any(Transition::is_history) {
            self.settling.note_change(now_ms(&self.rules));
        }
        Ok(())
    }

    async fn announce(&mut self, now_ms: i64) -> Result<()> {
        let survey = self.rules.survey_alarms(&self.definition, now_ms).await?;
        let summarizes = self.settling.take_due(now_ms);
        if summarizes && survey.needs_summary() {
            self.settling.note_summary();
        }
        self.has_silenced = false;
        self.recheck_ms = survey.has_stale.then_some(now_ms + RECHECK_MS);
        self.rules.announce_alarms(&self.definition, survey, summarizes).await
    }
}

fn now_ms(rules: &RuleState) -> i64 {
    Precision::Ns.convert(rules.engine.clock().now_ns(), Precision::Ms)
}
