//! Advises MODIFY COLUMN when a query sorts, compares or aggregates a text column that holds numbers.

use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::DataType as Arrow;
use futures::future::BoxFuture;
use model::{Code, DataType, Error, Result, SqlDialect, is_server_database, number_in_text, quote_name};
use query::ast::Query;
use query::parser::parse_query;
use query::plan::{Relations, relations_named};
use query::source::{Relation, RelationKind};

use crate::engine::Engine;
use crate::session::{Session, StatementContext};

const SAMPLE_VALUES: usize = 100;

/// A text column whose sample has only numbers and missing-value markers.
pub(super) struct NumericText {
    column: String,
    /// The statement that makes it a number.
    remedy: String,
}

impl NumericText {
    pub(super) fn note(&self) -> String {
        let Self { column, remedy } = self;
        format!(
            "{column} is text, so 9 sorts after 10, but its first values are numbers: to convert it, run {remedy}"
        )
    }

    /// Adds the note to the refusal of a function such as AVG.
    pub(super) fn explain(&self, error: Error) -> Error {
        if error.code() == Code::ParameterType { error.hint(self.note()) } else { error }
    }
}

impl Engine {
    /// The first text column that a query on one table uses as a number, and whose sample holds numbers. A failure only
    /// omits the advice. All users share the samples, so a restricted user neither takes nor uses any.
    pub(super) async fn numeric_text(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: &Query,
        relations: &Relations,
    ) -> Option<NumericText> {
        let [(_, relation)] = relations.known.as_slice() else { return None };
        let (schema, (uid, _)) = (relation.schema()?, relation.uids()?);
        if !schema.columns.iter().any(|column| column.data_type.is_string())
            || is_server_database(&relation.database.name)
            || relation.vnodes.iter().any(|vnode| vnode.is_restricted())
            || self.read_scope(session, &relation.database.name).ok()?.is_restricted()
        {
            return None;
        }
        for name in query.columns_used_as_numbers() {
            let Some((_, column)) = schema.column(&name) else { continue };
            if !column.data_type.is_string() || column.is_key {
                continue;
            }
            let has_only_numbers = match self.text_samples.has_only_numbers((uid, column.id), cx.now_ns) {
                Some(known) => known,
                None => {
                    let sampled = self.sample_text(session, cx, relation, &name).await.unwrap_or(false);
                    self.text_samples.insert((uid, column.id), sampled, cx.now_ns);
                    sampled
                }
            };
            if has_only_numbers {
                return Some(NumericText { remedy: remedy(relation, &name, cx.dialect), column: name });
            }
        }
        None
    }

    /// Whether the first values of a column have a number, and besides numbers only missing-value markers.
    fn sample_text<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        relation: &'a Relation,
        column: &'a str,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let (name, table) = (quote_name(column), quote_name(relation.name()));
            let query = parse_query(&format!(
                "SELECT {name} FROM {table} WHERE {name} IS NOT NULL LIMIT {SAMPLE_VALUES}"
            ))?;
            let mut relations = Relations::new();
            for table in relations_named(&query) {
                relations.insert(table, relation.clone());
            }
            let batches = self.select_from(session, cx, query, relations).await?.query.collect().await?;
            let mut has_number = false;
            for values in batches.iter().filter_map(|batch| batch.columns().first()) {
                let texts = cast(values, &Arrow::Utf8).map_err(Error::internal)?;
                for text in texts.as_string::<i32>().iter().flatten() {
                    match number_in_text(text, DataType::Double) {
                        Some(value) if !has_leading_zero(text) => has_number |= !value.is_null(),
                        _ => return Ok(false),
                    }
                }
            }
            Ok(has_number)
        })
    }
}

/// A leading zero, as in `007`, suggests an identifier rather than a number.
fn has_leading_zero(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
}

fn remedy(relation: &Relation, column: &str, dialect: SqlDialect) -> String {
    let (kind, table) = match &relation.kind {
        RelationKind::Stable(stable) | RelationKind::Child { stable, .. } => ("STABLE", stable.name.as_str()),
        _ => ("TABLE", relation.name()),
    };
    let [database, table, column] =
        [relation.database.name.as_str(), table, column].map(|name| dialect.quote_name(name));
    format!("ALTER {kind} {database}.{table} MODIFY COLUMN {column} DOUBLE")
}
