//! The queries of a remote read, built as syntax trees.

use ingest::POINT_VALUE;
use model::{DatabaseInfo, Value};
use query::ast::{At, BinaryOp, Expr, ObjectName, Query, Select, SelectItem, SetExpr, Statement, TableRef};

use super::metric::Metric;

/// A metric and its database.
pub(super) struct MetricScan<'a> {
    pub database: &'a DatabaseInfo,
    pub metric: &'a Metric,
}

impl MetricScan<'_> {
    /// The name and all tags of each child table that passes the equality matchers.
    pub fn tables(&self) -> Statement {
        let tags = self.metric.stable.schema.tags.iter().map(|tag| column(&tag.name));
        self.select(true, [table_name()].into_iter().chain(tags).collect(), Vec::new())
    }

    /// Table name, time and value of the samples in those tables, or only in `names`.
    pub fn samples(&self, names: Option<&[String]>) -> Statement {
        let time = column(self.metric.stable.schema.columns.first().map_or("", |time| &time.name));
        let ticks_per_ms = self.ticks_per_ms();
        let first = self.metric.selector.time_ms.start().saturating_mul(ticks_per_ms);
        let last =
            self.metric.selector.time_ms.end().saturating_mul(ticks_per_ms).saturating_add(ticks_per_ms - 1);
        let mut conditions = vec![
            binary(time.clone(), BinaryOp::GtEq, Expr::Literal(Value::Int(first))),
            binary(time.clone(), BinaryOp::LtEq, Expr::Literal(Value::Int(last))),
        ];
        conditions.extend(names.map(|names| Expr::InList {
            expr: Box::new(table_name()),
            negated: false,
            list: names.iter().map(|name| text(name)).collect(),
        }));
        self.select(false, vec![table_name(), time, column(POINT_VALUE)], conditions)
    }

    pub const fn ticks_per_ms(&self) -> i64 {
        self.database.options.precision.ticks_per_second() / 1_000
    }

    fn select(&self, tags_only: bool, items: Vec<Expr>, conditions: Vec<Expr>) -> Statement {
        let equalities = self.metric.tag_matchers().filter_map(|(matcher, position)| {
            let tag = self.metric.stable.schema.tags.get(position).filter(|tag| tag.data_type.is_string())?;
            let value = matcher.required_value()?;
            Some(binary(column(&tag.name), BinaryOp::Eq, text(value)))
        });
        let item = |(index, expr)| SelectItem::Expr { expr, alias: None, text: format!("c{index}") };
        let name = ObjectName::new(Some(&self.database.name), &self.metric.stable.name);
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
