//! A function call while it is bound, and the checks of its arguments.

use datafusion::logical_expr::Expr as DfExpr;
use model::{Code, DurationLiteral, Error, Precision, Result, Zone};
use sql::ast::Expr;

use super::context::BindContext;
use crate::calendar::Calendar;
use crate::expr::Typed;

/// A call whose arguments are bound and whose arity is checked.
pub struct Call<'c> {
    /// The function's name in lower case.
    pub name: &'static str,
    /// The arguments as written.
    pub source: &'c [Expr],
    /// The bound arguments.
    pub args: Vec<Typed>,
    /// The precision of timestamps that do not come from a column.
    pub precision: Precision,
    /// The state of the statement.
    pub cx: &'c BindContext<'c>,
}

impl Call<'_> {
    pub(crate) fn zone(&self) -> Zone {
        self.cx.session.zone
    }

    /// The calendar of the session for ticks of `precision`.
    pub(crate) fn calendar(&self, precision: Precision) -> Calendar {
        Calendar { precision, zone: self.zone() }
    }

    /// The argument at `index`, or the error for a wrong number of arguments.
    pub fn arg(&self, index: usize) -> Result<&Typed> {
        self.args.get(index).ok_or_else(|| count_error(self.name))
    }

    /// An argument that has to be a string.
    pub(crate) fn string(&self, index: usize) -> Result<&Typed> {
        let arg = self.arg(index)?;
        if arg.ty.is_string() || arg.ty.is_null() { Ok(arg) } else { Err(type_error(self.name)) }
    }

    /// An argument that has to be a number.
    pub fn number(&self, index: usize) -> Result<&Typed> {
        let arg = self.arg(index)?;
        if arg.ty.is_numeric() || arg.ty.is_null() { Ok(arg) } else { Err(type_error(self.name)) }
    }

    /// An argument that has to be an integer.
    pub fn integer(&self, index: usize) -> Result<&Typed> {
        let arg = self.arg(index)?;
        if arg.ty.is_integer() || arg.ty.is_null() { Ok(arg) } else { Err(type_error(self.name)) }
    }

    /// A unit of time, written as a duration.
    pub(crate) fn unit(&self, index: usize) -> Result<Option<DurationLiteral>> {
        match self.source.get(index) {
            None => Ok(None),
            Some(Expr::Duration(unit)) => Ok(Some(*unit)),
            Some(_) => Err(type_error(self.name)),
        }
    }

    /// An optional argument that must be the constant 0 or 1.
    pub(crate) fn flag(&self, index: usize, default: bool) -> Result<bool> {
        match self.args.get(index).map(Typed::integer) {
            None => Ok(default),
            Some(Some(0)) => Ok(false),
            Some(Some(1)) => Ok(true),
            Some(_) => Err(value_error(self.name)),
        }
    }
}

/// The aggregation that a call of an aggregate function belongs to.
pub struct Aggregation<'a> {
    /// The input is no super table, system table or subquery.
    pub single_table: bool,
    /// Whether the groups are windows.
    pub windowed: bool,
    /// Takes a UDAF call, and returns the expression that reads its result.
    pub sink: &'a mut dyn FnMut(DfExpr) -> DfExpr,
}

impl Aggregation<'_> {
    /// Adds a UDAF call to the aggregation and returns its output column.
    pub fn add(&mut self, aggregate: DfExpr) -> DfExpr {
        (self.sink)(aggregate)
    }
}

fn error(code: Code, name: &str) -> Error {
    Error::text(code, format!("{} : {name}", code.message()))
}

pub(crate) fn count_error(name: &str) -> Error {
    error(Code::ParameterCount, name)
}

pub(crate) fn type_error(name: &str) -> Error {
    error(Code::ParameterType, name)
}

pub(crate) fn value_error(name: &str) -> Error {
    error(Code::ParameterValue, name)
}

pub(crate) fn range_error(name: &str) -> Error {
    error(Code::ParameterRange, name)
}

/// The length of a unit such as `1s` in ticks. It must have a fixed length of at least one tick.
pub(crate) fn unit_ticks(name: &str, unit: DurationLiteral, precision: Precision) -> Result<i64> {
    let Some(ns) = unit.unit.fixed_ns().filter(|_| unit.count == 1) else {
        let hint = "the unit must be one of 1b, 1u, 1a, 1s, 1m, 1h, 1d and 1w; TIMETRUNCATE also takes 1n, 1q and 1y";
        return Err(error(Code::UnitInvalid, name).hint(hint));
    };
    if ns < precision.ns_per_tick() {
        return Err(error(Code::UnitTooSmall, name));
    }
    Ok(ns / precision.ns_per_tick())
}
