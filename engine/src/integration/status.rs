//! Derives an integration's state from what the executors report.

use mnode::Executors;
use model::Error;
use model::executor::{Phase, Status};
use model::integration::Integration;
use serde_json::{Value, json};

/// How an integration is doing.
pub(crate) struct Condition<'a> {
    /// `None` while it is disabled.
    phase: Option<Phase>,
    /// The service id of the executor that runs it.
    pub executor: Option<&'a str>,
    /// That executor's report.
    pub status: Option<&'a Status>,
    unassigned_reason: Option<&'a str>,
}

impl<'a> Condition<'a> {
    pub fn of(integration: &Integration, executors: Option<&'a Executors>) -> Self {
        let is_enabled = integration.disabled_ms.is_none();
        let executors = executors.filter(|_| is_enabled);
        let rows = executors.into_iter().flat_map(|all| &all.executors);
        let reports = rows.flat_map(|row| row.running.iter().map(|status| (row.service_id.as_str(), status)));
        let own = reports.filter(|(_, status)| status.id == integration.id);
        let (executor, status) = own.max_by_key(|(_, status)| status.revision).unzip();
        let current = status.filter(|status| status.revision >= integration.revision);
        let unassigned =
            executors.and_then(|all| all.unassigned.iter().find(|(id, _)| *id == integration.id));
        Self {
            phase: is_enabled.then(|| current.map_or(Phase::Pending, |status| status.phase)),
            executor,
            status,
            unassigned_reason: unassigned.map(|(_, reason)| reason.as_str()),
        }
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
        if self.status.is_some_and(|status| status.is_degraded) { "degraded" } else { "ok" }
    }

    /// Why it is not running, has failed or is degraded.
    pub fn reason(&self) -> Option<&'a str> {
        self.unassigned_reason.or_else(|| self.status?.error.as_ref().map(Error::message))
    }

    /// The `status` member of its JSON form.
    pub(super) fn to_status(&self) -> Option<Value> {
        match self.phase? {
            Phase::Pending => None,
            Phase::Active => Some(json!({"success": true})),
            Phase::Failed => {
                Some(json!({"success": false, "serviceId": self.executor, "error": self.reason()}))
            }
        }
    }
}
