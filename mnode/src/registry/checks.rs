//! Configuration checks that wait for an executor's answer.

use model::executor::Check;
use model::integration::IntegrationId;
use model::{Code, Error, Result};

use super::Registry;

pub(super) const CHECKS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct PendingCheck {
    integration: IntegrationId,
    check: Check,
    deadline_ms: u64,
    result: Option<Result<Vec<String>>>,
}

impl Registry {
    /// Queues a check and returns its id. The caller must [`end_check`](Self::end_check) it.
    pub(crate) fn begin_check(
        &mut self,
        integration: IntegrationId,
        check: Check,
        now_ms: u64,
    ) -> Result<u64> {
        if self.checks.len() >= CHECKS_MAX {
            let text = format!("{CHECKS_MAX} integration checks are already waiting for an executor");
            return Err(Error::text(Code::Conflict, text));
        }
        let id = self.next_check;
        self.next_check = id.wrapping_add(1);
        let deadline_ms = now_ms.saturating_add(check.timeout_ms.into());
        self.checks.insert(id, PendingCheck { integration, check, deadline_ms, result: None });
        Ok(id)
    }

    /// The executor's answer, or [`Code::NoExecutor`] after the timeout. `None` until then.
    pub(crate) fn check_result(&self, id: u64, now_ms: u64) -> Option<Result<Vec<String>>> {
        let pending = self.checks.get(&id)?;
        let Check { sink, timeout_ms, .. } = pending.check;
        let timed_out = || {
            let text =
                format!("no executor answered for type {sink} within {} s", f64::from(timeout_ms) / 1e3);
            Err(Error::text(Code::NoExecutor, text))
        };
        pending.result.clone().or_else(|| (now_ms >= pending.deadline_ms).then(timed_out))
    }

    /// Forgets a check. A late answer is discarded.
    pub(crate) fn end_check(&mut self, id: u64) {
        self.checks.remove(&id);
    }

    /// Returns whether any of the results was awaited.
    pub(super) fn record_results(&mut self, results: Vec<(u64, Result<Vec<String>>)>) -> bool {
        let mut is_awaited = false;
        for (id, result) in results {
            if let Some(pending) = self.checks.get_mut(&id).filter(|pending| pending.result.is_none()) {
                pending.result = Some(result);
                is_awaited = true;
            }
        }
        is_awaited
    }

    /// The unanswered checks that fall to this executor and that no live executor is working on.
    pub(super) fn checks_for(&self, service_id: &str, now_ms: u64) -> Vec<(u64, Check)> {
        let due = self.checks.iter().filter(|(id, pending)| {
            pending.result.is_none()
                && pending.deadline_ms > now_ms
                && self.choose(pending.integration, pending.check.sink) == Some(service_id)
                && !self.executors.values().any(|executor| executor.checking.contains(id))
        });
        due.map(|(id, pending)| {
            let timeout_ms = u32::try_from(pending.deadline_ms - now_ms).unwrap_or(u32::MAX);
            (*id, Check { timeout_ms, ..pending.check.clone() })
        })
        .collect()
    }
}
