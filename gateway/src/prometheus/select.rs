//! The queries of a remote read, built as syntax trees.

use model::{DatabaseInfo, StableInfo, Value};
use query::ast::{At, BinaryOp, Expr, ObjectName, Query, Select, SelectItem, SetExpr, Statement, TableRef};
use query::schemaless::Field;

use super::matcher::Selector;
use super::wire::NAME_LABEL;

/// One selector applied to one super table.
pub(super) struct MetricScan<'a> {
    pub database: &'a DatabaseInfo,
    pub stable: &'a StableInfo,
    pub selector: &'a Selector,
}

impl MetricScan<'_> {
    /// Whether the super table is a metric, and its name and the labels that it lacks satisfy the selector.
    pub fn may_match(&self) -> bool {
        let schema = &self.stable.schema;
        let is_match = self.selector.matchers.iter().all(|matcher| match matcher.label.as_str() {
            NAME_LABEL => matcher.matches(&self.stable.name),
            label => schema.tag(label).is_some() || matcher.matches(""),
        });
        is_match && schema.column(Field::VALUE).is_some_and(|(_, value)| value.data_type.is_numeric())
    }

    /// The name and all tags of each child table that passes the equality matchers.
    pub fn tables(&self) -> Statement {
        let tags = self.stable.schema.tags.iter().map(|tag| column(&tag.name));
        self.select(true, [table_name()].into_iter().chain(tags).collect(), Vec::new())
    }

    /// Table name, time and value of the samples in those tables, or only in `names`.
    pub fn samples(&self, names: Option<&[String]>) -> Statement {
        let time = column(self.stable.schema.columns.first().map_or("", |time| &time.name));
        let ticks_per_ms = self.ticks_per_ms();
        let first = self.selector.time_ms.start().saturating_mul(ticks_per_ms);
        let last = self.selector.time_ms.end().saturating_mul(ticks_per_ms).saturating_add(ticks_per_ms - 1);
        let mut conditions = vec![
            binary(time.clone(), BinaryOp::GtEq, Expr::Literal(Value::Int(first))),
            binary(time.clone(), BinaryOp::LtEq, Expr::Literal(Value::Int(last))),
        ];
        conditions.extend(names.map(|names| Expr::InList {
            expr: Box::new(table_name()),
            negated: false,
            list: names.iter().map(|name| text(name)).collect(),
        }));
        self.select(false, vec![table_name(), time, column(Field::VALUE)], conditions)
    }

    pub const fn ticks_per_ms(&self) -> i64 {
        self.database.options.precision.ticks_per_second() / 1_000
    }

    fn select(&self, tags_only: bool, items: Vec<Expr>, conditions: Vec<Expr>) -> Statement {
        let equalities = self.selector.matchers.iter().filter_map(|matcher| {
            let (_, tag) = self.stable.schema.tag(&matcher.label)?;
            let value =
                matcher.required_value().filter(|_| tag.data_type.is_string() && tag.name != NAME_LABEL)?;
            Some(binary(column(&tag.name), BinaryOp::Eq, text(value)))
        });
        let item = |(index, expr)| SelectItem::Expr { expr, alias: None, text: format!("c{index}") };
        let name = ObjectName::new(Some(&self.database.name), &self.stable.name);
        let select = Select {
            tags_only,
            items: items.into_iter().enumerate().map(item).collect(),
            from: Some(TableRef::Table { name, alias: None }),
            filter: equalities.chain(conditions).reduce(|left, right| binary(left, BinaryOp::And, right)),
            ..Select::default()
        };
        let body = SetExpr::Select(Box::new(select));
        Statement::Query(Box::new(Query { body, order_by: Vec::new(), slimit: None, limit: None }))
    }
}

fn column(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: true, at: At::default() }
}

fn table_name() -> Expr {
    Expr::Column { qualifier: None, name: "tbname".to_owned(), quoted: false, at: At::default() }
}

fn text(value: &str) -> Expr {
    Expr::Literal(Value::Text(value.to_owned()))
}

fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}
