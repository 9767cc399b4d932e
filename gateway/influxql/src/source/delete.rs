//! Translates the condition of DELETE and DROP SERIES.

use model::Result;
use query::ast::{BinaryOp, Statement};

use super::condition::Condition;
use super::measurement::Measurement;
use super::{tables, tree};
use crate::context::Context;
use crate::plan::TimeRange;
use crate::scalar::Filter;

/// The most table names in one statement.
const NAMES_MAX: usize = 1_000;

/// The statements that delete the points within `time` from the series that pass `filter`, which reads no field.
///
/// If the dialect cannot evaluate the filter, the series are listed first, which needs READ.
pub(crate) async fn deletions(
    cx: &Context,
    measurement: &Measurement,
    filter: &Filter,
    time: TimeRange,
) -> Result<Vec<Statement>> {
    tables::refuse_fields(filter)?;
    if time.is_empty() {
        return Ok(Vec::new());
    }
    let condition = Condition::new(measurement, filter)?;
    let selections = if condition.is_tables_translated {
        vec![condition.translated_tables.clone()]
    } else {
        let tables = tables::list(cx, measurement, &condition, &[]).await?;
        let chunks = tables.list.chunks(NAMES_MAX);
        chunks
            .map(|chunk| vec![tree::table_names(&mut chunk.iter().map(|table| table.name.as_str()))])
            .collect()
    };
    let mut common = tree::given_time_bounds(measurement, time)?;
    common.extend(condition.policy);
    let statements = selections.into_iter().map(|mut terms| {
        terms.extend_from_slice(&common);
        Statement::Delete { table: tree::table(measurement), filter: tree::join(BinaryOp::And, terms) }
    });
    Ok(statements.collect())
}
