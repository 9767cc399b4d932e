//! Integrations and their executors. All waiting happens in the callers' futures, so there is no task or timer.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::executor::{Check, Orders, Report};
use model::integration::IntegrationId;
use model::{ClusterLevel, Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::term_registry::TermRegistry;
use super::{GROUP, Inner, Mnode};
use crate::registry::{ExecutorRow, Executors, Registry};
use crate::state::{Command, IntegrationChange, Metadata, MnodeState};

/// Ends a check, also if its caller is cancelled.
struct CheckGuard<'a> {
    shared: &'a TermRegistry,
    id: u64,
}

impl Drop for CheckGuard<'_> {
    fn drop(&mut self) {
        self.shared.registry.lock().end_check(self.id);
    }
}

/// Integrations. Only the leader answers.
impl Mnode {
    /// Applies a change with the privileges of `by`. Offsets of removed groups are deleted in the background, so an
    /// offline vgroup does not fail it.
    ///
    /// # Errors
    /// 0x0303; 0x03E1 topic; 0x7102 definition; 0x7104 exists; 0x7105 unknown; 0x7106 type; 0x7108 limit; 0x03D3 revision.
    #[inline(never)]
    pub fn change_integration<'a>(
        &'a self,
        by: &'a str,
        change: IntegrationChange,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Integration { by: by.into(), change }).await.map(drop) })
    }

    /// Takes in an executor's report. Returns its orders once they differ from the report, or after `wait_ms`.
    ///
    /// # Errors
    /// 0x6F09 if the service id is invalid, or a later process has taken it; 0x6F30 if the executor is too old for the
    /// cluster level; 0x0131 at shutdown; not the leader.
    #[inline(never)]
    pub fn executor_sync(&self, report: Report) -> BoxFuture<'_, Result<Orders>> {
        Box::pin(async move {
            let shared = self.inner.registry().await?;
            check_release(&report, self.inner.read(MnodeState::level))?;
            let (service_id, incarnation) = (report.service_id.clone(), report.incarnation);
            // The session must outlast the wait and the next report's way here.
            let wait_ms = report.wait_ms.min(report.session_timeout_ms / 2);
            let delay_ms = report.recalculate_delay_ms;
            let (has_changed, until_ms) = shared.with(|registry, now_ms| {
                registry
                    .report(report, now_ms)
                    .map(|changed| (changed, now_ms.saturating_add(wait_ms.into())))
            })?;
            self.inner
                .notices
                .in_term(shared.term, |groups| groups.set_recalculate_delay(&service_id, delay_ms));
            if has_changed {
                shared.changed.send_replace(());
            }
            let poll = |registry: &mut Registry, metadata: &Metadata, now_ms| match registry.orders(
                metadata,
                &service_id,
                incarnation,
                now_ms,
            ) {
                Ok(answer) => (answer.is_urgent || now_ms >= until_ms).then_some(Ok(answer.orders)),
                Err(error) => Some(Err(error)),
            };
            self.wait_on_registry(&shared, until_ms, poll).await
        })
    }

    /// Has one executor check a configuration, and returns its warnings. The caller checks privileges.
    ///
    /// # Errors
    /// The executor's; 0x7101 if none answers in time; 0x03D3 if too many checks are waiting; not the leader.
    #[inline(never)]
    pub fn check_integration(&self, id: IntegrationId, check: Check) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let shared = self.inner.registry().await?;
            let timeout_ms = check.timeout_ms.into();
            let (id, until_ms) = shared.with(|registry, now_ms| {
                registry.begin_check(id, check, now_ms).map(|id| (id, now_ms.saturating_add(timeout_ms)))
            })?;
            let _guard = CheckGuard { shared: &shared, id };
            shared.changed.send_replace(());
            self.wait_on_registry(&shared, until_ms, |registry, _, now_ms| registry.check_result(id, now_ms))
                .await
        })
    }

    /// The live executors and the integrations without one. The caller checks privileges.
    ///
    /// # Errors
    /// Not the leader.
    #[inline(never)]
    pub fn executors(&self) -> BoxFuture<'_, Result<Executors>> {
        Box::pin(async move {
            let shared = self.inner.registry().await?;
            let metadata = Arc::clone(&self.watch_metadata().borrow());
            Ok(shared.with(|registry, now_ms| registry.list(&metadata, now_ms)))
        })
    }

    /// Repeats `poll` after each change until it gives a result, which it must do at `until_ms`.
    async fn wait_on_registry<T>(
        &self,
        shared: &TermRegistry,
        until_ms: u64,
        poll: impl Fn(&mut Registry, &Metadata, u64) -> Option<Result<T>>,
    ) -> Result<T> {
        let inner = &self.inner;
        let (mut stop, mut changed) = (inner.stop.subscribe(), shared.changed.subscribe());
        let mut updates = self.watch_metadata();
        loop {
            inner.is_stopping()?;
            let not_leader = |_| Error::not_leader(GROUP, inner.group.status().borrow().leader);
            inner.check_term(shared.term).map_err(not_leader)?;
            let metadata = Arc::clone(&updates.borrow_and_update());
            let (result, deadline_ms) = shared.with(|registry, now_ms| {
                (poll(registry, &metadata, now_ms), registry.next_deadline_ms(now_ms))
            });
            if let Some(result) = result {
                return result;
            }
            let wake_ms = deadline_ms.unwrap_or(until_ms).min(until_ms);
            tokio::select! {
                Ok(()) = changed.changed() => {}
                Ok(()) = updates.changed() => {}
                Ok(()) = stop.changed() => {}
                () = inner.term_ended(shared.term) => {}
                () = sleep_until(shared.started + Duration::from_millis(wake_ms)) => {}
            }
        }
    }
}

fn check_release(Report { service_id, process, .. }: &Report, level: ClusterLevel) -> Result<()> {
    if process.release.supports(level) {
        return Ok(());
    }
    let release = &process.release.name;
    let text =
        format!("executor {service_id} runs release {release}, which is too old for cluster level {level}");
    Err(Error::text(Code::ClusterMismatch, text).hint("run the release of the servers on this executor"))
}

impl Inner {
    /// The live executors that are not part of a dnode. A new leader first waits for their reports.
    pub(super) async fn separate_executors(&self) -> Result<Vec<ExecutorRow>> {
        let shared = self.registry().await?;
        let settled_ms = shared.registry.lock().settled_ms();
        sleep_until(shared.started + Duration::from_millis(settled_ms)).await;
        let metadata = Arc::clone(&self.machine.read().metadata.borrow());
        let mut executors = shared.with(|registry, now_ms| registry.list(&metadata, now_ms)).executors;
        executors.retain(|row| row.process.is_separate());
        Ok(executors)
    }

    /// Confirms that this node leads, and returns the registry of its term. The first call of a term creates it.
    async fn registry(&self) -> Result<Arc<TermRegistry>> {
        self.read_barrier().await?;
        let term = self.lead()?;
        let mut current = self.registry.lock();
        if let Some(shared) = current.as_ref().filter(|shared| shared.term >= term) {
            return Ok(Arc::clone(shared));
        }
        let is_replicated = self.options.replication.network.is_some();
        let registry = Mutex::new(Registry::new(is_replicated, self.clock.now_ns().cast_unsigned()));
        let shared =
            TermRegistry { term, started: Instant::now(), registry, changed: watch::Sender::new(()) };
        Ok(Arc::clone(current.insert(Arc::new(shared))))
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;
    use crate::node::tests::{Node, QUERY};
    use crate::registry::tests::{check, report};
    use crate::state::integration_tests::{create, id, integration};

    /// A report whose call only a change can end.
    fn patient(service_id: &str, running: &[IntegrationId]) -> Report {
        Report { wait_ms: u32::MAX, session_timeout_ms: u32::MAX, ..report(service_id, running) }
    }

    #[tokio::test]
    async fn a_waiting_executor_is_woken_by_an_integration_a_check_and_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path()).await;
        let mnode = &node.mnode;
        node.database("d", 1).await.unwrap();
        node.topic("t", QUERY).await.unwrap();

        let creation = mnode.change_integration("root", create(integration(1)));
        let (orders, created) = tokio::join!(mnode.executor_sync(patient("a", &[])), creation);
        created.unwrap();
        assert_eq!(orders.unwrap().assigned, [id(1)]);

        let executor = async {
            let orders = mnode.executor_sync(patient("a", &[id(1)])).await.unwrap();
            let checked = vec![(orders.checks[0].0, Err(Error::of(Code::ConnectionCheck)))];
            mnode.executor_sync(Report { checked, ..patient("a", &[id(1)]) }).await
        };
        let caller = async {
            let error = mnode.check_integration(id(2), check(u32::MAX)).await.unwrap_err();
            assert_eq!(error.code(), Code::ConnectionCheck);
            mnode.close().await.unwrap();
        };
        assert_eq!(tokio::join!(executor, caller).0.unwrap_err().code(), Code::ShuttingDown);
    }

    #[tokio::test]
    async fn waits_end_by_time_and_a_cancelled_check_is_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path()).await;
        let mnode = &node.mnode;
        node.database("d", 1).await.unwrap();
        node.topic("t", QUERY).await.unwrap();
        mnode.change_integration("root", create(integration(1))).await.unwrap();
        tokio::time::pause();

        assert_eq!(mnode.check_integration(id(1), check(20_000)).await.unwrap_err().code(), Code::NoExecutor);
        assert!(poll!(Box::pin(mnode.check_integration(id(1), check(u32::MAX)))).is_pending());
        let orders = mnode.executor_sync(report("b", &[id(1)])).await.unwrap();
        assert_eq!((orders.assigned, orders.checks.len()), (vec![id(1)], 0));
        // Only the end of the session of b can wake this call.
        assert_eq!(mnode.executor_sync(patient("a", &[])).await.unwrap().assigned, [id(1)]);
        assert_eq!(mnode.executors().await.unwrap().executors.len(), 1);
    }
}
