//! Executes an INSERT with bound rows.

use futures::future::BoxFuture;
use model::Result;
use query::binding::Binding;
use query::insert::{InsertCatalog, InsertContext, InsertPlan, InsertTemplate};
use query::literal::Warnings;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::insert::mentions_clock;
use super::written::Written;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::load::{Load, LoadKeys};
use crate::session::{Session, StatementContext};

/// The planning memory for one chunk of a bulk load.
const CHUNK_BYTES: usize = 16 << 20;
const CHUNK_ROWS: usize = 65_536;
/// A larger plan takes long enough to delay the other requests of its thread.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// How far a bulk load has come.
#[derive(Debug, Default)]
pub struct LoadProgress {
    /// Bound rows that have been executed.
    pub rows: usize,
    /// Rows written or deleted.
    pub affected: u64,
    /// The warning of a DELETE.
    pub(crate) note: Option<String>,
    warnings: Warnings,
    keys: LoadKeys,
    load: Load,
}

impl From<LoadProgress> for Outcome {
    fn from(LoadProgress { affected, note, warnings, .. }: LoadProgress) -> Self {
        match note {
            Some(note) => Self::Warned { affected, note },
            None => Written { rows: affected, warnings }.into(),
        }
    }
}

impl Engine {
    /// Validates all rows, then writes them. If they are a batch of a load, `keys` has those of its earlier batches.
    pub(crate) fn insert_bound<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        template: &'a InsertTemplate,
        bindings: &'a [Binding],
        rows_before: usize,
        keys: Option<&'a mut LoadKeys>,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let bytes = bindings.iter().map(|binding| template.planning_bytes(binding)).sum();
            let _memory = self.reserve_request(bytes).await?;
            let plan = self.plan_bound(session, cx, template, bindings, rows_before, bytes).await?;
            self.write_batch(session, cx, plan, keys, &|| mentions_clock(template.sql())).await
        })
    }

    /// Validates all rows. The caller has reserved `bytes` for that.
    pub(super) async fn plan_bound(
        &self,
        session: &Session,
        cx: &StatementContext,
        template: &InsertTemplate,
        bindings: &[Binding],
        rows_before: usize,
        bytes: usize,
    ) -> Result<InsertPlan> {
        let plan = |context: &InsertContext<'_>, catalog: &mut dyn InsertCatalog| {
            run_planning(bytes, || template.plan(bindings, rows_before, context, catalog))
        };
        self.with_insert_catalog(session, cx, plan, |_| template.table_names(bindings)).await
    }

    /// Writes any number of rows in chunks of bounded size.
    pub(crate) fn insert_chunks<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        template: &'a InsertTemplate,
        binding: &'a Binding,
        progress: &'a mut LoadProgress,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let cx =
                &StatementContext { load: cx.load.as_ref().map(|_| progress.load.clone()), ..cx.clone() };
            for chunk in chunks(template, binding) {
                let rows = chunk.rows();
                let keys = Some(&mut progress.keys);
                let written = self.insert_bound(session, cx, template, &[chunk], progress.rows, keys).await?;
                progress.affected += written.rows;
                progress.warnings += written.warnings;
                progress.rows += rows;
            }
            Ok(())
        })
    }
}

pub(crate) fn chunks(template: &InsertTemplate, binding: &Binding) -> impl Iterator<Item = Binding> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let mut chunk = binding.slice(start..binding.rows().min(start + CHUNK_ROWS));
        while chunk.rows() > 1 && template.planning_bytes(&chunk) > CHUNK_BYTES {
            chunk = chunk.slice(0..chunk.rows() / 2);
        }
        start += chunk.rows();
        (chunk.rows() > 0).then_some(chunk)
    })
}

/// Runs `plan`. If it is large, this thread's other tasks move to another thread meanwhile.
pub(crate) fn run_planning<T>(bytes: usize, plan: impl FnOnce() -> T) -> T {
    if bytes > INLINE_BYTES_MAX && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(plan)
    } else {
        plan()
    }
}
