//! DESCRIBE and SHOW CREATE.

use std::fmt::Write as _;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, StringArray};
use futures::future::BoxFuture;
use model::limits::NAME_TYPE;
use model::{
    ColumnDef, DataType, DatabaseOptions, Result, TableKind, Value, minutes_text, quote_name, quote_text,
};
use query::ast::ObjectName;
use query::plan::OutputColumn;

use super::bi_mode::table_name_tag;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::{Found, FoundTable};
use crate::select::Listing;
use crate::session::{Session, StatementContext};
use crate::system::{is_system, keep_text};

impl Engine {
    pub(super) fn describe<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let database = cx.database_of(name)?;
            if is_system(database) {
                return self.describe_system_table(session, cx, name).await;
            }
            let scope = self.schema_scope(session, database)?;
            if scope.view(&name.name).is_some() && self.find_in(&scope, &name.name).await?.is_none() {
                return describe_columns(&self.view_columns(session, cx, name).await?, "VIEW COL");
            }
            let found = self.require_in(&scope, name).await?;
            let table_name = (session.bi_mode && matches!(found, Found::Stable { .. })).then(table_name_tag);
            let schema = match found {
                Found::Stable { stable, .. } => Arc::clone(&stable.schema),
                Found::Table(found) => match &found.table.kind {
                    TableKind::Normal { schema } => Arc::clone(schema),
                    TableKind::Child { stable, .. } => Arc::clone(&self.stable_of(&found, *stable)?.schema),
                },
            };
            let rows: Vec<(&ColumnDef, &str)> = schema
                .columns
                .iter()
                .map(|c| (c, note(c)))
                .chain(schema.tags.iter().chain(&table_name).map(|t| (t, "TAG")))
                .collect();
            let text = |f: fn(&ColumnDef) -> &str| -> ArrayRef {
                Arc::new(StringArray::from_iter_values(rows.iter().map(|(column, _)| f(column))))
            };
            let lengths = Int32Array::from_iter_values(
                rows.iter().map(|(c, _)| c.data_type.described_length().cast_signed()),
            );
            let types = StringArray::from_iter_values(rows.iter().map(|(c, _)| c.data_type.described_name()));
            let word = DataType::Varchar(64);
            Outcome::rows([
                ("field", NAME_TYPE, text(|c| &c.name)),
                ("type", word, Arc::new(types)),
                ("length", DataType::Int, Arc::new(lengths)),
                ("note", word, Arc::new(StringArray::from_iter_values(rows.iter().map(|(_, note)| *note)))),
                ("encode", word, text(|c| c.encoding.map_or("disabled", model::Encoding::as_str))),
                ("compress", word, text(|c| c.compression.map_or("disabled", model::Compression::as_str))),
                ("level", word, text(|c| c.level.map_or("disabled", model::Level::as_str))),
            ])
        })
    }

    async fn describe_system_table(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Outcome> {
        let relation = self.system_table(session, cx.database_of(name)?, &name.name, None).await?;
        let columns = self.list_from(session, cx, Listing::of(&name.name), relation).await?.query.columns;
        describe_columns(&columns, "")
    }

    pub(super) fn show_create_database(&self, session: &Session, name: &str) -> Result<Outcome> {
        let scope = self.visible_scope(session, name)?;
        let info = scope.info();
        let o = &info.options;
        let mut sql = format!(
            "CREATE DATABASE {} BUFFER {} CACHESIZE {} CACHEMODEL '{}' COMP {} DURATION {} WAL_FSYNC_PERIOD {} \
             MAXROWS {} MINROWS {} STT_TRIGGER {} KEEP {} PAGES {} PAGESIZE {} PRECISION '{}' REPLICA {} WAL_LEVEL {} \
             VGROUPS {} SINGLE_STABLE {} TABLE_PREFIX {} TABLE_SUFFIX {} TSDB_PAGESIZE {} WAL_RETENTION_PERIOD {} \
             WAL_RETENTION_SIZE {} KEEP_TIME_OFFSET {}",
            quote_name(&info.name),
            o.buffer_mib,
            o.cachesize_mib,
            o.cache_model.as_str(),
            o.comp,
            minutes_text(o.duration_minutes),
            o.wal.fsync_period_ms,
            o.maxrows,
            o.minrows,
            o.stt_trigger,
            keep_text(o.keep_minutes),
            o.pages,
            o.pagesize_kib,
            o.precision,
            o.replica,
            o.wal.level,
            o.vgroups,
            u8::from(o.single_stable),
            o.table_prefix,
            o.table_suffix,
            o.tsdb_pagesize_kib,
            o.wal.retention_period_s,
            o.wal.retention_size_kib,
            o.keep_time_offset_hours,
        );
        // TDengine does not print these options, so they appear only when set.
        for (option, value) in
            [("WAL_ROLL_PERIOD", o.wal.roll_period_s), ("WAL_SEGMENT_SIZE", o.wal.segment_size_kib)]
        {
            if value != 0 {
                let _ = write!(sql, " {option} {value}");
            }
        }
        if let Some(minutes) = o.ss_keep_local_minutes {
            let _ = write!(sql, " SS_KEEPLOCAL {}", minutes_text(minutes.into()));
        }
        if let Some(name) = &o.default_policy {
            let _ = write!(sql, " DEFAULT_POLICY {}", model::quote_text(name));
        }
        // Releases before 0.4.0 and TDengine do not know this option, and skip the comment.
        if o.wal.unread_period_s != 0 {
            let _ = write!(sql, " /*! WAL_UNREAD_PERIOD {} */", o.wal.unread_period_s);
        }
        Outcome::text([("Database", vec![info.name.clone()]), ("Create Database", vec![sql])])
    }

    pub(super) fn show_create_table<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let scope = self.read_scope(session, cx.database_of(name)?)?;
            let (name, sql) = match self.require_in(&scope, name).await? {
                Found::Stable { database, stable } => {
                    let options = &database.options;
                    let sql = format!(
                        "CREATE STABLE {} ({}) TAGS ({}){}{}",
                        quote_name(&stable.name),
                        definitions(&stable.schema.columns),
                        definitions(&stable.schema.tags),
                        comment(stable.comment.as_deref()),
                        keep_option(options, options.table_keeps.of_stable(stable.uid)),
                    );
                    (stable.name.clone(), sql)
                }
                Found::Table(found) => (found.table.name.clone(), self.create_table_text(&found, false)?),
            };
            Outcome::text([("Table", vec![name]), ("Create Table", vec![sql])])
        })
    }

    /// The dialect shows a JSON tag without its quotes, and rounds floats. With `is_exact`, the text recreates the table.
    pub(super) fn create_table_text(&self, found: &FoundTable, is_exact: bool) -> Result<String> {
        let table = &found.table;
        let mut sql = match &table.kind {
            TableKind::Normal { schema } => {
                format!("CREATE TABLE {} ({})", quote_name(&table.name), definitions(&schema.columns))
            }
            TableKind::Child { stable, tags } => {
                let stable = self.stable_of(found, *stable)?;
                let names: Vec<_> = stable.schema.tags.iter().map(|tag| quote_name(&tag.name)).collect();
                let typed = tags.iter().zip(&stable.schema.tags);
                let values: Vec<_> =
                    typed.map(|(value, tag)| tag_text(value, tag.data_type, is_exact)).collect();
                format!(
                    "CREATE TABLE {} USING {} ({}) TAGS ({})",
                    quote_name(&table.name),
                    quote_name(&stable.name),
                    names.join(", "),
                    values.join(", "),
                )
            }
        };
        sql += &comment(table.comment.as_deref());
        if table.ttl_days > 0 {
            let _ = write!(sql, " TTL {}", table.ttl_days);
        }
        let options = &found.database.options;
        sql += &keep_option(options, options.table_keeps.of_table(table.stable(), &table.name, table.uid));
        Ok(sql)
    }
}

/// The option for a table's own KEEP. A shorter one of the database takes its place, so that the statement can be run.
fn keep_option(options: &DatabaseOptions, own: Option<u64>) -> String {
    match own {
        Some(_) => format!(" KEEP {}", minutes_text(options.effective_keep_minutes(own))),
        None => String::new(),
    }
}

/// DESCRIBE of a system table or view, whose columns have no storage options.
fn describe_columns(columns: &[OutputColumn], note: &str) -> Result<Outcome> {
    let names = StringArray::from_iter_values(columns.iter().map(|column| &column.name));
    let types = StringArray::from_iter_values(columns.iter().map(|column| column.data_type.described_name()));
    let lengths = Int32Array::from_iter_values(
        columns.iter().map(|column| column.data_type.described_length().cast_signed()),
    );
    let word = DataType::Varchar(64);
    Outcome::rows([
        ("field", NAME_TYPE, Arc::new(names)),
        ("type", word, Arc::new(types)),
        ("length", DataType::Int, Arc::new(lengths)),
        ("note", word, Arc::new(StringArray::from(vec![note; columns.len()]))),
    ])
}

/// How a column of a composite key is marked.
const KEY_WORDS: &str = "COMPOSITE KEY";

/// The `note` of a data column in DESCRIBE.
const fn note(column: &ColumnDef) -> &'static str {
    if column.is_key { KEY_WORDS } else { "" }
}

pub(super) fn definitions(columns: &[ColumnDef]) -> String {
    let one = |column: &ColumnDef| {
        let mut text = format!("{} {}", quote_name(&column.name), column.data_type);
        if column.is_key {
            let _ = write!(text, " {KEY_WORDS}");
        }
        if let (Some(e), Some(c), Some(l)) = (column.encoding, column.compression, column.level) {
            let _ = write!(text, " ENCODE '{e}' COMPRESS '{c}' LEVEL '{l}'");
        }
        text
    };
    columns.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn comment(text: Option<&str>) -> String {
    text.map_or_else(String::new, |text| format!(" COMMENT {}", quote_text(text)))
}

/// A tag value as SHOW CREATE TABLE prints it.
fn tag_text(value: &Value, data_type: DataType, is_exact: bool) -> String {
    match value {
        Value::Text(text) if data_type == DataType::Json && !is_exact => text.clone(),
        Value::Bytes(_) => format!("\"{value}\""),
        Value::Text(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\"")),
        Value::Double(v) if is_exact => format!("{v:e}"),
        Value::Float(v) if is_exact => format!("{v:e}"),
        Value::Double(v) => scientific(*v),
        Value::Float(v) => scientific(f64::from(*v)),
        Value::Timestamp(ticks) => ticks.to_string(),
        other => other.to_string(),
    }
}

/// C's `%e`.
fn scientific(value: f64) -> String {
    let text = format!("{value:.6e}");
    match text.split_once('e') {
        Some((mantissa, exponent)) => {
            let (sign, digits) = exponent.strip_prefix('-').map_or(('+', exponent), |digits| ('-', digits));
            format!("{mantissa}e{sign}{digits:0>2}")
        }
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_read_as_c_prints_them() {
        assert_eq!(scientific(1.5), "1.500000e+00");
        assert_eq!(scientific(-0.000_25), "-2.500000e-04");
        assert_eq!(scientific(1e120), "1.000000e+120");
    }

    #[test]
    fn options_read_as_they_were_written() {
        assert_eq!(keep_text([14_400, 1_500, 61]), "10d,25h,61m");
    }
}
