//! A catalog query that can be described and run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use query::binding::Argument;
use query::parser::parse_tree;

use super::bind::{Bound, bind};
use super::cast::{cast, needs_names, to_binary, to_text};
use super::context::Context;
use super::datum::{Datum, Row, too_large, unsupported};
use super::execute::{Budget, execute};
use super::functions::Effects;
use super::plan::Kind;
use super::snapshot::{Reads, Snapshot};
use super::types::{self, OID, Oid, TEXT, TEXT_ARRAY};
use crate::errors::{PgError, PgResult};
use crate::values::{Column, Encoded, Parameters, Rows};

const SQL_BYTES_MAX: usize = 1 << 20;
/// A plan takes about this much memory for each byte of its text.
const PLAN_BYTES_PER_BYTE: usize = 32;
const LOGGED_CHARS_MAX: usize = 2_000;

/// A query that only reads the catalog and the session.
pub(crate) struct CatalogQuery {
    sql: String,
    bound: Bound,
    columns: Vec<Column>,
}

/// The result of a [`CatalogQuery`].
pub(crate) struct Answer {
    pub rows: Rows,
    /// The calls of `set_config`: the name, the value, and whether it lasts only for the transaction.
    pub changed_settings: Vec<(String, String, bool)>,
}

/// A result, with each value in both formats.
pub(super) struct Evaluated {
    pub rows: Vec<Vec<Option<Encoded>>>,
    pub effects: Effects,
}

/// Stops the evaluation when its future is dropped.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl CatalogQuery {
    pub(super) fn prepare(sql: &str, declared: &[Oid]) -> PgResult<Self> {
        if sql.len() > SQL_BYTES_MAX {
            return Err(too_large(format!("the catalog query has more than {SQL_BYTES_MAX} bytes")));
        }
        let tree = parse_tree(sql)?;
        let bound = bind(&tree, declared)?;
        let column = |(name, ty): &(String, Oid)| Column::encoded(name.clone(), *ty, types::length(*ty));
        let columns = bound.query.columns.iter().map(column).collect();
        Ok(Self { sql: sql.to_owned(), bound, columns })
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The OIDs of the parameters' types.
    pub fn parameters(&self) -> &[u32] {
        &self.bound.parameters
    }

    /// An estimate of its size in memory.
    pub fn bytes(&self) -> usize {
        self.sql.len() * PLAN_BYTES_PER_BYTE
    }

    /// False if it has an expression that only standard mode can evaluate.
    pub(super) const fn is_complete(&self) -> bool {
        self.bound.is_complete
    }

    /// The parts of a snapshot that it needs.
    pub(super) const fn reads(&self) -> Reads {
        self.bound.reads
    }

    /// Runs it against the current catalog. Dropping the future cancels it.
    pub fn run<'a>(
        self: &'a Arc<Self>,
        context: &'a Context<'a>,
        parameters: &'a Parameters,
    ) -> BoxFuture<'a, PgResult<Answer>> {
        Box::pin(async move {
            let evaluated = self.evaluate(context, parameters).await;
            let Evaluated { rows, effects } = evaluated.inspect_err(|error| log_failure(&self.sql, error))?;
            if !effects.sleep.is_zero() {
                tokio::time::sleep(effects.sleep).await;
            }
            Ok(Answer {
                rows: Rows::of_encoded(self.columns.clone(), rows)?,
                changed_settings: effects.settings,
            })
        })
    }

    pub(super) async fn evaluate(
        self: &Arc<Self>,
        context: &Context<'_>,
        parameters: &Parameters,
    ) -> PgResult<Evaluated> {
        context.session.check_open()?;
        let arguments = self.arguments(parameters)?;
        let constants = self.bound.constants.iter().filter_map(|constant| match &*constant.expr.kind {
            Kind::Constant(value) => Some((value, constant.is_table_name)),
            Kind::Parameter(index) => Some((arguments.get(*index)?, constant.is_table_name)),
            _ => None,
        });
        let constants: Vec<(&Datum, bool)> = constants.collect();
        let snapshot = context.snapshot(self.reads(), &constants).await?;

        let cancel = CancelOnDrop(Arc::default());
        let mut budget = Budget::new(context.engine.catalog_memory(), Arc::clone(&cancel.0));
        let query = Arc::clone(self);
        let work = tokio::task::spawn_blocking(move || query.compute(&snapshot, &arguments, &mut budget));
        work.await.map_err(model::Error::internal)?
    }

    /// The values of the parameters. Names of objects stay text, since they decide what the snapshot holds.
    pub(super) fn arguments(&self, parameters: &Parameters) -> PgResult<Vec<Datum>> {
        let types = self.parameters();
        if parameters.values.len() != types.len() {
            let given = parameters.values.len();
            return Err(PgError::new(
                "42P02",
                format!("the query has {} parameters, but got {given}", types.len()),
            ));
        }
        let sent = Vec::from_iter(types.iter().map(|&ty| if types::is_alias(ty) { OID } else { ty }));
        let decoded = parameters.decode(&sent)?.into_iter().zip(types).map(|(argument, &ty)| {
            let ty = match types::element(ty) {
                _ if !needs_names(ty) => ty,
                Some(_) => TEXT_ARRAY,
                None => TEXT,
            };
            cast(&datum(argument)?, TEXT, ty, &Snapshot::default())
        });
        decoded.collect()
    }

    pub(super) fn compute(
        &self,
        snapshot: &Snapshot,
        arguments: &[Datum],
        budget: &mut Budget,
    ) -> PgResult<Evaluated> {
        let resolved =
            arguments.iter().zip(self.parameters()).map(|(value, &ty)| cast(value, TEXT, ty, snapshot));
        let arguments = resolved.collect::<PgResult<Vec<_>>>()?;
        let (rows, effects) = execute(&self.bound.query, snapshot, &arguments, budget)?;
        let rows = rows.iter().map(|row| self.encode(row, snapshot, budget)).collect::<PgResult<_>>()?;
        Ok(Evaluated { rows, effects })
    }

    fn encode(&self, row: &Row, snapshot: &Snapshot, budget: &mut Budget) -> PgResult<Vec<Option<Encoded>>> {
        let cells = row.iter().zip(&self.columns).map(|(value, column)| {
            let ty = column.type_oid();
            budget.allocate(size_of::<Encoded>() + 2 * value.heap_bytes())?;
            Ok((!value.is_null()).then(|| Encoded {
                text: to_text(value, ty, snapshot).into_bytes(),
                binary: to_binary(value, ty),
            }))
        });
        cells.collect()
    }
}

fn datum(argument: Argument) -> PgResult<Datum> {
    Ok(match argument {
        Argument::Null => Datum::Null,
        Argument::Bool(value) => value.into(),
        Argument::Int(value) => value.into(),
        Argument::Float(value) => Datum::Float(value.into()),
        Argument::Double(value) => Datum::Float(value),
        Argument::Text(text) | Argument::Decimal(text) => text.into(),
        Argument::List(elements) => Datum::array(elements.into_iter().map(datum).collect::<PgResult<_>>()?)?,
        _ => return Err(unsupported("a parameter of this type")),
    })
}

/// Tools often hide the errors of their own queries.
pub(super) fn log_failure(sql: &str, error: &PgError) {
    let sql: String = sql.chars().take(LOGGED_CHARS_MAX).collect();
    tracing::warn!(state = error.state(), error = ?error.message(), ?sql, "catalog query failed");
}
