//! Derives an integration's state from what the executors report.

use engine::Backlog;
use mnode::Executors;
use model::Error;
use model::executor::{Phase, Status};
use model::integration::Integration;
use serde_json::{Value, json};

const LOSS: &str = "WAL retention has deleted undelivered rows";

/// How an integration is doing.
pub(crate) struct Condition<'a> {
    /// `None` while it is disabled.
    phase: Option<Phase>,
    /// The reports of the executors that run it, with their service ids. Only a spread integration has several.
    reports: Vec<(&'a str, &'a Status)>,
    unassigned_reason: Option<&'a str>,
    has_loss: bool,
}

impl<'a> Condition<'a> {
    pub fn of(integration: &Integration, executors: Option<&'a Executors>) -> Self {
        let is_enabled = integration.disabled_ms.is_none();
        let executors = executors.filter(|_| is_enabled);
        let rows = executors.into_iter().flat_map(|all| &all.executors);
        let eligible = rows.clone().filter(|row| row.types.contains(&integration.sink)).count();
        let reports = rows.flat_map(|row| row.running.iter().map(|status| (row.service_id.as_str(), status)));
        let own = reports.filter(|(_, status)| status.id == integration.id);
        let (reports, expected) = match integration.is_spread {
            true => (Vec::from_iter(own), eligible.max(1)),
            false => (Vec::from_iter(own.max_by_key(|(_, status)| status.revision)), 1),
        };
        let count = |phase| {
            let current = reports.iter().filter(|(_, status)| status.revision >= integration.revision);
            current.filter(|(_, status)| status.phase == phase).count()
        };
        let phase = match (count(Phase::Failed), count(Phase::Active)) {
            (1.., _) => Phase::Failed,
            (0, active) if active >= expected => Phase::Active,
            _ => Phase::Pending,
        };
        let unassigned =
            executors.and_then(|all| all.unassigned.iter().find(|(id, _)| *id == integration.id));
        Self {
            phase: is_enabled.then_some(phase),
            reports,
            unassigned_reason: unassigned.map(|(_, reason)| reason.as_str()),
            has_loss: false,
        }
    }

    /// Whether an executor reports on it.
    pub fn is_reported(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Adds the loss of messages that no executor is there to report.
    pub fn with_backlog(self, backlog: Option<Backlog>) -> Self {
        let has_loss = !self.is_reported() && backlog.is_some_and(|backlog| backlog.lost > 0);
        Self { has_loss, ..self }
    }

    /// The service ids of the executors that run it, separated by commas.
    pub fn executors(&self) -> Option<String> {
        let service_ids = Vec::from_iter(self.reports.iter().map(|(service_id, _)| *service_id));
        (!service_ids.is_empty()).then(|| service_ids.join(","))
    }

    /// The sum of one counter over its executors.
    pub fn total(&self, counter: impl Fn(&Status) -> u64) -> Option<u64> {
        self.reports.iter().map(|(_, status)| counter(status)).reduce(u64::saturating_add)
    }

    /// The records that a source has still to read, if its executors know.
    pub fn lag(&self) -> Option<u64> {
        self.reports.iter().filter_map(|(_, status)| status.lag).reduce(u64::saturating_add)
    }

    /// The service id and error of an executor on which it has failed, or else of any that reports an error.
    fn worst_error(&self) -> Option<(&'a str, &'a Error)> {
        let errors = self.reports.iter().filter(|(_, status)| status.error.is_some());
        let &(service_id, status) = errors.min_by_key(|(_, status)| status.phase != Phase::Failed)?;
        Some((service_id, status.error.as_ref()?))
    }

    pub const fn state(&self) -> &'static str {
        match self.phase {
            None => "Disabled",
            Some(Phase::Pending) => "Pending",
            Some(Phase::Active) => "Active",
            Some(Phase::Failed) => "Failed",
        }
    }

    pub fn health(&self) -> &'static str {
        let is_degraded = self.reports.iter().any(|(_, status)| status.is_degraded || status.error.is_some());
        if is_degraded || self.has_loss { "degraded" } else { "ok" }
    }

    /// Why it is not running, has failed or is degraded.
    pub fn reason(&self) -> Option<&'a str> {
        let error = || self.worst_error().map(|(_, error)| error.message());
        self.unassigned_reason.or_else(error).or(self.has_loss.then_some(LOSS))
    }

    /// The `status` member of its JSON form.
    pub(crate) fn to_status(&self) -> Option<Value> {
        match self.phase? {
            Phase::Pending => None,
            Phase::Active => Some(json!({"success": true})),
            Phase::Failed => {
                let service_id = self.worst_error().map(|(service_id, _)| service_id);
                Some(json!({"success": false, "serviceId": service_id, "error": self.reason()}))
            }
        }
    }
}
