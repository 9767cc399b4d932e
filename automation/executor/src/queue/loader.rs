//! Compiles the chains of each catalog, and makes them the active version.

use std::sync::Arc;

use model::Backoff;
use model::rules::RuleCatalog;
use parking_lot::Mutex;
use rules::{Chains, NodeTypes};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::chains::Version;
use super::shared::Shared;
use crate::backoff::reinit_backoff;

/// Compiles each catalog, and initializes failed chains again.
pub(super) struct Loader {
    shared: Arc<Shared>,
    types: Arc<NodeTypes>,
    /// The newest one.
    catalog: Option<Arc<RuleCatalog>>,
    /// The last version that was compiled.
    pub(super) version: Option<Arc<Version>>,
    compiling: JoinSet<Version>,
    reinit_at: Option<Instant>,
    reinit_backoff: Backoff,
}

impl Loader {
    pub(super) fn new(shared: Arc<Shared>, types: NodeTypes) -> Self {
        Self {
            reinit_backoff: reinit_backoff(&shared.context.settings.integrations),
            shared,
            types: Arc::new(types),
            catalog: None,
            version: None,
            compiling: JoinSet::new(),
            reinit_at: None,
        }
    }

    pub(super) fn load(&mut self, catalog: Arc<RuleCatalog>) {
        self.shared.active.0.send_replace(None);
        self.catalog = Some(catalog);
        self.reinit_backoff.reset();
        self.compile();
    }

    /// Waits until a new version is active. Cancel safe.
    pub(super) async fn loaded(&mut self) {
        loop {
            let compiled = tokio::select! {
                Some(compiled) = self.compiling.join_next() => compiled,
                () = sleep_until(self.reinit_at.unwrap_or_else(Instant::now)), if self.reinit_at.is_some() => {
                    self.compile();
                    continue;
                }
                else => std::future::pending().await,
            };
            let Ok(version) = compiled.map(Arc::new) else {
                tracing::error!("compiling the rule chains panicked");
                self.schedule_reinit();
                continue;
            };
            self.version = Some(Arc::clone(&version));
            if self.catalog.as_ref().is_some_and(|newest| Arc::ptr_eq(newest, &version.catalog)) {
                return self.activate(version);
            }
            self.compile();
        }
    }

    fn activate(&mut self, version: Arc<Version>) {
        let failed = version.chains.failed();
        for (id, error) in &failed {
            let chain = version.catalog.chain(*id).map(|chain| chain.name.as_str());
            tracing::warn!(chain, %error, "cannot initialize a rule chain");
        }
        if !failed.is_empty() && self.shared.context.settings.integrations.reinit_enabled {
            self.schedule_reinit();
        }
        self.shared.active.0.send_replace(Some(version));
    }

    fn schedule_reinit(&mut self) {
        self.reinit_at = Some(Instant::now() + self.reinit_backoff.next_pause());
    }

    /// Catalogs that arrive during a compilation collapse to the newest.
    fn compile(&mut self) {
        self.reinit_at = None;
        let Some(catalog) = self.catalog.clone().filter(|_| self.compiling.is_empty()) else { return };
        let (previous, types) = (self.version.clone(), Arc::clone(&self.types));
        let executions_max = self.shared.context.settings.rules.max_node_executions;
        let active = Arc::downgrade(&self.shared.active);
        let compile = move || {
            let previous = previous.as_ref().map(|previous| &previous.chains);
            let chains = Chains::compile(&catalog, previous, &types, executions_max);
            Version { catalog, chains, active, unknown: Mutex::default() }
        };
        self.compiling.spawn_blocking_on(compile, &self.shared.workers);
    }
}
