//! The statements that change streams, including those of materialized views.

use model::stream::Trigger;
use model::{DataType, TableSchema};

use super::{At, CreateMaterializedView, Expr, ObjectName, Query, SelectItem, SetExpr, any};

/// A statement that changes a stream.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamStatement {
    /// CREATE STREAM
    Create(Box<CreateStream>),
    /// DROP STREAM
    Drop {
        /// IF EXISTS
        if_exists: bool,
        /// The stream.
        name: ObjectName,
    },
    /// PAUSE STREAM or STOP STREAM
    Pause {
        /// IF EXISTS
        if_exists: bool,
        /// The stream.
        name: ObjectName,
    },
    /// RESUME STREAM or START STREAM
    Resume {
        /// IF EXISTS
        if_exists: bool,
        /// IGNORE UNTREATED: skips the changes that the stream has not processed.
        ignore_untreated: bool,
        /// The stream.
        name: ObjectName,
    },
    /// CREATE MATERIALIZED VIEW
    CreateView(Box<CreateMaterializedView>),
    /// REFRESH MATERIALIZED VIEW
    RefreshView {
        /// The view.
        name: ObjectName,
    },
    /// DROP MATERIALIZED VIEW
    DropView {
        /// IF EXISTS
        if_exists: bool,
        /// The view.
        name: ObjectName,
    },
}

/// CREATE STREAM, with defaults for the options that were not written.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent option of the statement")]
pub struct CreateStream {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// The stream.
    pub name: String,
    /// TRIGGER. Always [`Trigger::AtOnce`] for a query without a window.
    pub trigger: Trigger,
    /// WATERMARK. Never negative.
    pub watermark_ns: i64,
    /// IGNORE EXPIRED
    pub ignore_expired: bool,
    /// IGNORE UPDATE
    pub ignore_update: bool,
    /// FILL_HISTORY
    pub fill_history: bool,
    /// The super table after INTO.
    pub target: ObjectName,
    /// The names in `INTO t (a, b)`. Empty without a list.
    pub columns: Vec<String>,
    /// Whether the second of `columns` is marked PRIMARY KEY or COMPOSITE KEY.
    pub has_composite_key: bool,
    /// TAGS. Empty without the clause.
    pub tags: Vec<StreamTag>,
    /// SUBTABLE
    pub subtable: Option<Expr>,
    /// The query, which is in the TDengine dialect whatever the session's mode.
    pub query: Query,
    /// The whole statement. [`parse_create_stream`](crate::parser::parse_create_stream) reads it again.
    pub sql: String,
    /// Set if the statement was typed in the trigger syntax. The other fields are then those of its translation.
    pub translation: Option<Translation>,
}

/// The parts of a statement in the trigger syntax of TDengine 3.3.7 that matter only at the stream's creation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// The stream, with its database if that was written.
    pub name: ObjectName,
    /// The columns that the query compared with the window's bounds. The translation is valid only if each is the
    /// source's primary timestamp.
    pub time_columns: Vec<(String, At)>,
    /// What the stream does differently from TDengine.
    pub differences: Vec<&'static str>,
}

impl CreateStream {
    /// The columns and tags of `source` that the statement names or selects with `*`.
    #[must_use]
    pub fn source_columns(&self, source: &TableSchema) -> Vec<String> {
        let mut body = &self.query.body;
        while let SetExpr::Nested(inner) = body {
            body = &inner.body;
        }
        let SetExpr::Select(select) = body else { return Vec::new() };
        let expressions = Vec::from_iter(select.expressions().into_iter().chain(&self.subtable));
        let has = |test: &dyn Fn(&Expr) -> bool| expressions.iter().any(|expr| any(expr, test));
        let has_wildcard = select.items.iter().any(|item| !matches!(item, SelectItem::Expr { .. }));
        // FIRST(*) and LAST(*) read all columns, but no tags.
        let reads_rows = has(
            &|expr| matches!(expr, Expr::Function { name, args, .. } if name != "count" && args.contains(&Expr::Star)),
        );
        let is_used = |column: &String| {
            has_wildcard
                || self.tags.iter().any(|tag| tag.name == *column)
                || has(&|expr| matches!(expr, Expr::Column { name, .. } if name == column))
        };
        let columns = source.columns.iter().filter(|column| reads_rows || is_used(&column.name));
        let tags = source.tags.iter().filter(|tag| is_used(&tag.name));
        columns.chain(tags).map(|column| column.name.clone()).collect()
    }
}

/// An entry of TAGS in CREATE STREAM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamTag {
    /// The tag's name in the target.
    pub name: String,
    /// Its type, if it was written.
    pub data_type: Option<DataType>,
    /// Where the name stands.
    pub at: At,
}
