//! The counters of a stream's query, whose last readings are stored with its horizon.

use compute::function::counter::{CounterFunction, Rule};
use compute::source::TimeRange;
use model::Value;
use sql::ast::{BinaryOp, Expr, PartitionBy, Query, Select, any, walk};

use super::FittedPlan;
use super::source::Source;
use super::syntax::{all_of, pseudo, query, table_in, within};
use crate::binder::visit::{aggregate_calls, counter_events};

/// One call of a counter function.
#[derive(Clone, Debug)]
pub struct CounterSeries {
    /// It decides which readings the next step needs.
    pub rule: Rule,
    value: Expr,
}

impl CounterSeries {
    /// Whether its value depends on the column or tag `name`.
    #[must_use]
    pub fn reads(&self, name: &str) -> bool {
        any(&self.value, |part| matches!(part, Expr::Column { name: own, .. } if own == name))
    }

    /// Equal for calls that need the same readings. It is stored, so that a changed query finds its readings again.
    /// The first word is the rule.
    #[must_use]
    pub fn key(&self) -> String {
        let mut key = match self.rule {
            Rule::Increase => "increase".to_owned(),
            Rule::Consumption => "consumption".to_owned(),
        };
        walk(&self.value, &mut |part| {
            let word = match part {
                Expr::Column { name, .. }
                | Expr::Function { name, .. }
                | Expr::LongNumber { text: name, .. } => name.clone(),
                Expr::Literal(Value::Int(number)) => number.to_string(),
                Expr::Literal(Value::Double(number)) => number.to_string(),
                Expr::Literal(Value::Text(text)) => format!("'{text}'"),
                Expr::Binary { op, .. } => format!("{op:?}"),
                Expr::Cast { data_type, .. } => data_type.to_string(),
                _ => "_".to_owned(),
            };
            key.extend([" ", &word]);
            true
        });
        key
    }
}

impl FittedPlan {
    /// The counters of [`Self::query`], in the order in which the planner gives them their steps.
    #[must_use]
    pub fn counters(&self) -> Vec<CounterSeries> {
        let exprs = || self.values.iter().chain(&self.outputs.hidden).chain(&self.select.having);
        let mut calls: Vec<Expr> = Vec::new();
        for call in counter_events(exprs()).into_iter().chain(aggregate_calls(exprs())) {
            if !calls.contains(&call) {
                calls.push(call);
            }
        }
        let series = |call: Expr| {
            let Expr::Function { name, args, .. } = call else { return None };
            let rule = CounterFunction::named(&name)?.rule(args.len() > 1);
            Some(CounterSeries { rule, value: args.into_iter().next()? })
        };
        calls.into_iter().filter_map(series).collect()
    }

    /// The table's name, the timestamp and the value of each of [`Self::counters`], for the rows in `range` that can be
    /// readings. Those of a table ascend by time. Without child tables, the name is empty and `tables` is ignored.
    #[must_use]
    pub fn readings_query(&self, tables: Option<&[String]>, range: TimeRange) -> Query {
        let tables = tables.filter(|_| self.has_child_tables()).map(table_in);
        let conditions =
            self.reading_conditions.iter().cloned().chain(tables).chain(within(&self.time, range));
        let by_table = self.has_child_tables().then(|| PartitionBy { expr: pseudo("tbname"), alias: None });
        let select = Select {
            from: self.select.from.clone(),
            filter: all_of(conditions),
            partition_by: Vec::from_iter(by_table),
            ..Select::default()
        };
        let values = self.counters().into_iter().map(|counter| counter.value);
        query(select, [self.table_name(), self.time.clone()].into_iter().chain(values))
    }
}

/// The parts of WHERE that select readings. One that reads no other column than the time only selects steps.
pub(super) fn reading_conditions(select: &Select, source: &Source<'_>, time: &Expr) -> Vec<Expr> {
    let is_data = |part: &Expr| {
        matches!(part, Expr::Column { .. })
            && !source.is_constant_per_table(part)
            && !source.is_same(part, time)
    };
    let (mut conditions, mut parts) = (Vec::new(), Vec::from_iter(&select.filter));
    while let Some(part) = parts.pop() {
        match part {
            Expr::Binary { left, op: BinaryOp::And, right } => parts.extend([&**right, &**left]),
            _ if any(part, is_data) => conditions.push(part.clone()),
            _ => {}
        }
    }
    conditions
}
