//! The executors that report to the leader, and which of them runs each integration and check.
//!
//! Nothing here is replicated: executors repeat their whole state, so a new leader learns it again. Times are
//! milliseconds of a monotonic clock that starts with the registry.

mod checks;
mod placement;
mod rules;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::cold::ColdCollect as _;
use model::executor::{Orders, Process, Report, RuleReport, Share, Status};
use model::integration::{IntegrationId, SinkType};
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use crate::state::Metadata;
use checks::PendingCheck;
use rules::Rules;

/// How long a new leader of a cluster collects reports before it moves or starts an integration.
const SETTLE_MS: u64 = 2_000;
const EXECUTORS_MAX: usize = 1_024;
const SERVICE_ID_BYTES_MAX: usize = 255;
/// Earlier incarnations that are remembered for each service id.
const REPLACED_MAX: usize = 16;

/// The live executors, and the enabled integrations that none of them may run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Executors {
    /// In the order of their service ids.
    pub executors: Vec<ExecutorRow>,
    /// Each with the reason, in order of creation.
    pub unassigned: Vec<(IntegrationId, String)>,
}

/// A live executor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExecutorRow {
    /// Its name.
    pub service_id: String,
    /// Where it runs.
    pub process: Process,
    /// Numbers the registrations with this leader. It changes after a restart or a session timeout.
    pub epoch: u64,
    /// The types that it accepts.
    pub types: Vec<SinkType>,
    /// The time since its last report.
    pub heartbeat_age_ms: u64,
    /// Its integrations, as it last reported them.
    pub running: Vec<Status>,
    /// Its queues and chains, as it last reported them.
    pub rules: RuleReport,
}

/// The leader's view of the executors during one term.
#[derive(Debug)]
pub(crate) struct Registry {
    executors: BTreeMap<String, Executor>,
    checks: BTreeMap<u64, PendingCheck>,
    next_check: u64,
    last_epoch: u64,
    /// Until then executors only keep what they run.
    settled_ms: u64,
}

#[derive(Debug)]
struct Executor {
    incarnation: u64,
    epoch: u64,
    process: Process,
    /// Refused while this incarnation lives, so that two processes with one service id do not take turns.
    replaced: VecDeque<u64>,
    types: Vec<SinkType>,
    is_leaving: bool,
    reported_ms: u64,
    session_deadline_ms: u64,
    running: BTreeMap<IntegrationId, Status>,
    /// Assigned since its last report. It may have started these already.
    granted: BTreeSet<IntegrationId>,
    checking: BTreeSet<u64>,
    rules: Rules,
}

impl Executor {
    fn accepts(&self, sink: SinkType) -> bool {
        !self.is_leaving && self.types.contains(&sink)
    }

    fn holds(&self, id: IntegrationId) -> bool {
        self.running.contains_key(&id) || self.granted.contains(&id)
    }

    /// Whether the change from `before` can affect the orders of other executors.
    fn differs_from(&self, before: &Self) -> bool {
        (self.incarnation, self.is_leaving) != (before.incarnation, before.is_leaving)
            || self.types != before.types
            || self.checking != before.checking
            || !self.running.keys().eq(before.running.keys())
            || !before.granted.iter().all(|id| self.holds(*id))
            || self.rules.has_released(&before.rules)
    }
}

/// Orders for one executor.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) orders: Orders,
    /// Whether they differ from what it has reported, and so must not be held back.
    pub(crate) is_urgent: bool,
}

impl Registry {
    /// `first_check` must differ from the check ids of earlier leaders, which executors may still report.
    pub(crate) const fn new(is_replicated: bool, first_check: u64) -> Self {
        Self {
            executors: BTreeMap::new(),
            checks: BTreeMap::new(),
            next_check: first_check,
            last_epoch: 0,
            settled_ms: if is_replicated { SETTLE_MS } else { 0 },
        }
    }

    /// Takes in a report. Returns whether other executors' orders or a check's result may have changed.
    pub(crate) fn report(&mut self, report: Report, now_ms: u64) -> Result<bool> {
        self.remove_timed_out(now_ms);
        self.admit(&report)?;
        let has_results = self.record_results(report.checked);
        let before = self.executors.remove(&report.service_id);
        let same = before.as_ref().filter(|before| before.incarnation == report.incarnation);
        let epoch = same.map_or(self.last_epoch.saturating_add(1), |before| before.epoch);
        self.last_epoch = self.last_epoch.max(epoch);
        let mut executor = Executor {
            incarnation: report.incarnation,
            epoch,
            process: report.process,
            replaced: VecDeque::new(),
            types: report.types,
            is_leaving: report.is_leaving,
            reported_ms: now_ms,
            session_deadline_ms: now_ms.saturating_add(report.session_timeout_ms.into()),
            running: report.running.into_iter().map(|status| (status.id, status)).cold_collect(),
            granted: BTreeSet::new(),
            checking: report.checking.into_iter().cold_collect(),
            rules: Rules {
                report: report.rules,
                executors: report.executors,
                granted: Vec::new(),
                paused: report.paused,
            },
        };
        let has_changed = before.as_ref().is_none_or(|before| executor.differs_from(before));
        if let Some(before) = before {
            executor.replaced = before.replaced;
            if before.incarnation != executor.incarnation {
                executor.replaced.push_front(before.incarnation);
                executor.replaced.truncate(REPLACED_MAX);
            }
        }
        if !(executor.is_leaving && executor.running.is_empty() && executor.rules.is_idle()) {
            self.executors.insert(report.service_id, executor);
        }
        Ok(has_changed || has_results)
    }

    fn admit(&self, report: &Report) -> Result<()> {
        if report.service_id.is_empty() || report.service_id.len() > SERVICE_ID_BYTES_MAX {
            return Err(Error::with(Code::InvalidConfig, "executor.service_id")
                .hint(format!("use a service id of 1 to {SERVICE_ID_BYTES_MAX} bytes")));
        }
        match self.executors.get(&report.service_id) {
            Some(known) if known.replaced.contains(&report.incarnation) => Err(duplicate(&report.service_id)),
            None if self.executors.len() >= EXECUTORS_MAX => {
                Err(Error::with(Code::InvalidConfig, format_args!("more than {EXECUTORS_MAX} executors"))
                    .hint("stop an executor; SHOW EXECUTORS lists them"))
            }
            _ => Ok(()),
        }
    }

    /// What an executor is to do now. One that has left or timed out runs nothing.
    pub(crate) fn orders(
        &mut self,
        metadata: &Metadata,
        service_id: &str,
        incarnation: u64,
        now_ms: u64,
    ) -> Result<Answer> {
        self.remove_timed_out(now_ms);
        let Some(executor) = self.executors.get(service_id) else {
            return Ok(Answer { orders: Orders::default(), is_urgent: true });
        };
        if executor.incarnation != incarnation {
            return Err(duplicate(service_id));
        }
        let mut orders = Orders { checks: self.checks_for(service_id, now_ms), ..Orders::default() };
        for integration in metadata.integrations().filter(|integration| integration.disabled_ms.is_none()) {
            let owners = self.place(metadata, integration, now_ms).unwrap_or_default();
            if let Some(index) = owners.iter().position(|owner| *owner == service_id) {
                orders.assigned.push(integration.id);
                if integration.is_spread && integration.inbound.is_some() {
                    let [index, count] = [index, owners.len()].map(|n| u32::try_from(n).unwrap_or(u32::MAX));
                    orders.shares.push((integration.id, Share { index, count }));
                }
                if executor.running.get(&integration.id).is_none_or(|s| s.revision != integration.revision) {
                    orders.definitions.push((**integration).clone());
                }
            }
        }
        // Without definitions, all that is assigned is running.
        let is_urgent = self.order_rules(metadata, executor, now_ms, &mut orders)
            || !orders.definitions.is_empty()
            || !orders.checks.is_empty()
            || orders.assigned.len() != executor.running.len();
        if let Some(executor) = self.executors.get_mut(service_id) {
            executor.granted.extend(&orders.assigned);
            if !executor.rules.granted.contains(&orders.executors) {
                executor.rules.granted.push(orders.executors.clone());
            }
        }
        Ok(Answer { orders, is_urgent })
    }

    /// When the executors have had the time to report to a new leader.
    pub(crate) const fn settled_ms(&self) -> u64 {
        self.settled_ms
    }

    /// The next time at which orders can change without a report or a change of the metadata.
    pub(crate) fn next_deadline_ms(&self, now_ms: u64) -> Option<u64> {
        let deadlines = self.executors.values().map(|executor| executor.session_deadline_ms);
        deadlines.chain([self.settled_ms]).filter(|deadline| *deadline > now_ms).min()
    }

    pub(crate) fn list(&mut self, metadata: &Metadata, now_ms: u64) -> Executors {
        self.remove_timed_out(now_ms);
        let executors = self.executors.iter().map(|(service_id, executor)| ExecutorRow {
            service_id: service_id.clone(),
            process: executor.process.clone(),
            epoch: executor.epoch,
            types: executor.types.clone(),
            heartbeat_age_ms: now_ms.saturating_sub(executor.reported_ms),
            running: executor.running.values().cloned().collect(),
            rules: executor.rules.report.clone(),
        });
        let enabled = metadata.integrations().filter(|integration| integration.disabled_ms.is_none());
        let unassigned = enabled.filter_map(|integration| {
            self.place(metadata, integration, now_ms).err().map(|reason| (integration.id, reason.to_string()))
        });
        Executors { executors: executors.collect(), unassigned: unassigned.collect() }
    }

    fn remove_timed_out(&mut self, now_ms: u64) {
        self.executors.retain(|_, executor| executor.session_deadline_ms > now_ms);
    }
}

fn duplicate(service_id: &str) -> Error {
    Error::with(Code::InvalidConfig, format_args!("another running executor has service_id={service_id}"))
        .hint("give each executor its own executor.service_id")
}
