//! Checks the values of a message against their super table, and has the engine create or extend that.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ingest::messages::{Binder, ChildRows, Rejections, Series};
use ingest::{NeededSchema, SchemaRules, Style, TimeRules, ValueRules};
use mnode::MqttDevice;
use model::{Clock as _, Code, DatabaseInfo, Error, ErrorKind, Precision, Result, StableInfo};

use super::RowWriter;
use super::naming::Naming;
use crate::bound::{Bound, normal_owner};

const ATTEMPTS_MAX: u32 = 20;
/// Each further attempt waits this much longer, for another node's change to reach this node's catalog.
const RETRY_STEP: Duration = Duration::from_millis(20);

/// The super table that a device or mapping writes to.
pub struct Destination<'a> {
    /// Its database.
    pub database: &'a str,
    /// Its name.
    pub stable: &'a str,
    /// Set if `stable` names a normal table, to that table as it was last looked up.
    pub normal: Option<&'a Arc<StableInfo>>,
    /// Whether a key may add a column or widen its type.
    pub adds_columns: bool,
    /// How times are read. With `None`, as for devices.
    pub time: Option<&'a TimeRules>,
    /// With `None`, rows go only to the table of their name.
    pub naming: Option<Naming<'a>>,
}

impl<'a> Destination<'a> {
    /// The super table of a device.
    pub fn of_device(device: &'a MqttDevice, adds_columns: bool) -> Self {
        let (database, stable, naming) = (&device.database, &device.stable, Some(Naming::Device));
        Self { database, stable, normal: None, adds_columns, time: None, naming }
    }
}

/// Gives values to a binder, and returns whether it has kept any. It runs again after each schema change.
pub(super) type Pass<'a> = &'a mut (dyn FnMut(&mut Binder<'_>) -> bool + Send);

/// The table that takes the values of the last pass as it is.
#[derive(Clone)]
pub(super) struct Checked {
    database: Arc<DatabaseInfo>,
    stable: Arc<StableInfo>,
    checked_ns: i64,
}

impl Checked {
    pub fn bound(self, child: ChildRows) -> Bound {
        Bound { database: self.database, stable: self.stable, checked_ns: self.checked_ns, mark: 0, child }
    }
}

/// The result of [`RowWriter::try_bind`].
pub enum Binding {
    /// The super table takes these rows as it is.
    Ready(Vec<Bound>),
    /// The caller passes this to [`RowWriter::extend`], and binds again.
    Extend(Box<NeededSchema>),
}

enum Plan {
    /// `None` if there is nothing to store.
    Ready(Option<Checked>),
    Extend(Box<NeededSchema>),
}

impl RowWriter {
    /// The rows of the series that have any, or `None` if the super table has to change first.
    ///
    /// # Errors
    /// The database does not exist.
    pub fn bind_unchanged(
        &self,
        to: &Destination<'_>,
        series: &[Series<'_>],
        rejected: &mut Rejections,
    ) -> Result<Option<Vec<Bound>>> {
        let mut children = Vec::new();
        Ok(match self.plan(to, &mut |binder| bind_all(binder, series, &mut children), rejected)? {
            Plan::Ready(checked) => Some(bounds(checked, children)),
            Plan::Extend(_) => None,
        })
    }

    /// Checks the rows of several messages against one schema. `pass` binds them, and takes what each has lost from the
    /// binder.
    ///
    /// # Errors
    /// The database does not exist.
    pub fn try_bind(
        &self,
        to: &Destination<'_>,
        pass: &mut (dyn FnMut(&mut Binder<'_>) -> Vec<ChildRows> + Send),
    ) -> Result<Binding> {
        let mut children = Vec::new();
        let mut has_rows = |binder: &mut Binder<'_>| {
            children = pass(binder);
            !children.is_empty()
        };
        Ok(match self.plan(to, &mut has_rows, &mut Rejections::default())? {
            Plan::Ready(checked) => Binding::Ready(bounds(checked, children)),
            Plan::Extend(needed) => Binding::Extend(needed),
        })
    }

    /// Makes the schema change that a pass needs. `attempt` counts the earlier changes for the same rows.
    ///
    /// # Errors
    /// As [`Self::bind`], and [`Code::Conflict`] after too many attempts.
    #[inline(never)]
    pub fn extend<'a>(
        &'a self,
        database: &'a str,
        needed: &'a NeededSchema,
        attempt: u32,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if attempt >= ATTEMPTS_MAX {
                let stable = needed.name();
                return Err(Error::with(
                    Code::Conflict,
                    format!("the schema keeps changing: stable={stable}"),
                ));
            }
            if attempt > 1 {
                tokio::time::sleep(RETRY_STEP * attempt).await;
            }
            let session = self.engine.executor_session();
            let refusal = self.engine.extend_schemas(&session, database, &[needed]).await?.pop();
            refusal.transpose().map(drop).map_err(as_bad_content)
        })
    }

    /// Like [`Self::bind_unchanged`], but makes the one schema change that the series need.
    ///
    /// # Errors
    /// [`Code::MqttPayload`] if that change is refused for good, or the reason why it cannot be made now.
    #[inline(never)]
    pub fn bind<'a>(
        &'a self,
        to: &'a Destination<'_>,
        series: &'a [Series<'_>],
        rejected: &'a mut Rejections,
    ) -> BoxFuture<'a, Result<Vec<Bound>>> {
        Box::pin(async move {
            let mut children = Vec::new();
            let checked =
                self.check(to, &mut |binder| bind_all(binder, series, &mut children), rejected).await?;
            Ok(bounds(checked, children))
        })
    }

    /// Extends the table until a pass needs no change. `None` if that pass has kept nothing.
    pub(super) async fn check(
        &self,
        to: &Destination<'_>,
        pass: Pass<'_>,
        rejected: &mut Rejections,
    ) -> Result<Option<Checked>> {
        let (mut normal, mut attempt) = (to.normal.cloned(), 0);
        loop {
            let needed = match self.plan(&Destination { normal: normal.as_ref(), ..*to }, pass, rejected)? {
                Plan::Ready(checked) => return Ok(checked),
                Plan::Extend(needed) => needed,
            };
            self.extend(to.database, &needed, attempt).await?;
            attempt += 1;
            if normal.is_some() {
                normal = Some(self.normal_table(to).await?);
            }
        }
    }

    async fn normal_table(&self, to: &Destination<'_>) -> Result<Arc<StableInfo>> {
        let database = self.engine.cache().catalog().database(to.database)?.info.id;
        let found = self.engine.lookup_tables(&[(database, to.stable)]).await?.pop().flatten();
        found.as_deref().and_then(normal_owner).ok_or_else(|| Error::with(Code::TableNotExist, to.stable))
    }

    pub(super) fn value_rules<'a>(
        &'a self,
        to: &Destination<'a>,
        precision: Precision,
        received_ns: i64,
    ) -> ValueRules<'a> {
        ValueRules {
            type_cast: self.settings.type_cast,
            integers_as_bigint: self.settings.integers_as_bigint,
            max_string_bytes: self.settings.max_string_bytes,
            precision,
            time: to.time.unwrap_or(&self.settings.time),
            received_ns,
        }
    }

    /// Adds to `rejected` only if the plan is ready.
    fn plan(&self, to: &Destination<'_>, pass: Pass<'_>, rejected: &mut Rejections) -> Result<Plan> {
        let (catalog, now_ns) = (self.engine.cache().catalog(), self.engine.clock().now_ns());
        let database = catalog.database(to.database)?;
        let (stable, options) =
            (to.normal.or_else(|| database.stables.get(to.stable)), &database.info.options);
        let rules = SchemaRules { style: Style::Messages, auto_columns: to.adds_columns, now_ns };
        let needed =
            NeededSchema::new(to.stable, stable.cloned(), rules, Arc::clone(self.engine.schema_cache()));
        let rules = self.value_rules(to, options.precision, now_ns);
        let mut binder = Binder::new(needed, rules, options.accepted_ticks(now_ns));
        if let Some(stable) = stable {
            binder.apply_table_keeps(options, to.normal.is_none().then_some(stable.uid), now_ns);
        }
        let has_values = pass(&mut binder);
        if has_values && binder.needed.is_changed() {
            return Ok(Plan::Extend(Box::new(binder.needed)));
        }
        rejected.append(binder.rejected);
        Ok(Plan::Ready(stable.filter(|_| has_values).map(|stable| Checked {
            database: Arc::clone(&database.info),
            stable: Arc::clone(stable),
            checked_ns: now_ns,
        })))
    }
}

/// Blames the message if its table cannot exist or change as it needs. A failure of the server stays what it is, because
/// bad content is acknowledged.
pub(super) fn as_bad_content(error: Error) -> Error {
    match error.code().kind() {
        ErrorKind::Invalid | ErrorKind::Limit | ErrorKind::Exists | ErrorKind::Busy => {
            Error::text(Code::MqttPayload, error.message()).hint(error.help())
        }
        _ => error,
    }
}

fn bind_all(binder: &mut Binder<'_>, series: &[Series<'_>], children: &mut Vec<ChildRows>) -> bool {
    *children = series.iter().filter_map(|series| binder.bind(series)).collect();
    !children.is_empty()
}

fn bounds(checked: Option<Checked>, children: Vec<ChildRows>) -> Vec<Bound> {
    let Some(checked) = checked else { return Vec::new() };
    std::iter::repeat_n(checked, children.len())
        .zip(children)
        .map(|(table, child)| table.bound(child))
        .collect()
}
