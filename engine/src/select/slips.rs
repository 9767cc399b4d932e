//! Finds the [`Slip`]s of a statement whose tables are resolved.

use model::DataType;
use query::ast::{Expr, Slip, SlipFinder};
use query::source::Relation;

use crate::session::StatementContext;

/// The slips in `conditions` on the TIMESTAMP columns of `tables`.
pub(crate) fn find_slips(cx: &StatementContext, conditions: &[&Expr], tables: &[&Relation]) -> Vec<Slip> {
    let precision_of = |name: &str| {
        let has_time = |table: &Relation| {
            let column = table.schema().and_then(|schema| schema.column(name));
            matches!(name, "_rowts" | "_c0")
                || column.is_some_and(|(_, column)| column.data_type == DataType::Timestamp)
        };
        tables.iter().copied().find(|table| has_time(table)).map(|table| table.database.options.precision)
    };
    SlipFinder { dialect: cx.dialect, zone: cx.zone, precision_of: &precision_of }.find(conditions)
}
