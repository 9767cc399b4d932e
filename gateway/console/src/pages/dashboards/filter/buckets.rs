//! Starts the days of standard SQL's buckets in a dashboard's zone. The dialect's windows follow the session's zone.

use std::ops::ControlFlow;

use model::Error;
use query::ast::Query;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator as Op, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Select, SelectItem,
};

use super::standard::{column, folded, function_name, literal};
use crate::pages::dashboards::range::TimeZone;
use crate::pages::dashboards::tables::Table;

/// Adds `zone` to each bucket of days or weeks over a table's time that has neither a zone nor an origin.
pub(in crate::pages::dashboards) fn align_days(query: &mut Query, tables: &[Table], zone: TimeZone) {
    let Some(mut tree) = query.standard().cloned() else { return };
    let mut times = Times { names: tables.iter().filter_map(Table::time).map(str::to_owned).collect() };
    // The hooks never fail.
    let _ = visit_mut(NodeMut::Query(&mut tree.query), &mut times);
    let _ = visit_mut(NodeMut::Query(&mut tree.query), &mut Buckets { times, zone });
    *query = tree.into();
}

/// Recognizes a table's time, and the instants that are computed from it. A date or a local time needs no zone.
struct Times {
    /// Columns and aliases.
    names: Vec<String>,
}

impl Times {
    fn has(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Nested(inner) => self.has(inner),
            Expr::BinaryOp { left, op: Op::Plus | Op::Minus, .. } => self.has(left),
            Expr::Function(function) => {
                let position = match function_name(function).as_str() {
                    "min" | "max" | "first" | "last" => 0,
                    "time_bucket" | "time_bucket_gapfill" | "date_bin" | "date_trunc" => 1,
                    _ => return false,
                };
                let FunctionArguments::List(list) = &function.args else { return false };
                list.args.get(position).is_some_and(|arg| self.has_argument(arg))
            }
            _ => column(expr).is_some_and(|(_, name)| self.names.contains(&name)),
        }
    }

    fn has_argument(&self, arg: &FunctionArg) -> bool {
        matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) if self.has(expr))
    }
}

impl VisitorMut for Times {
    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && self.has(expr)
            {
                self.names.push(folded(alias));
            }
        }
        ControlFlow::Continue(())
    }
}

struct Buckets {
    times: Times,
    zone: TimeZone,
}

impl VisitorMut for Buckets {
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && matches!(function_name(function).as_str(), "time_bucket" | "time_bucket_gapfill")
            && let FunctionArguments::List(list) = &mut function.args
            && matches!(list.args.as_slice(), [stride, time] if has_days(stride) && self.times.has_argument(time))
        {
            let zone = literal(model::Value::Text(self.zone.to_string()));
            list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(zone)));
        }
        ControlFlow::Continue(())
    }
}

fn has_days(stride: &FunctionArg) -> bool {
    let text = stride.to_string().to_ascii_lowercase();
    let mut words = text.split(|c: char| !c.is_ascii_alphabetic());
    words.any(|word| matches!(word, "d" | "day" | "days" | "w" | "week" | "weeks"))
}
