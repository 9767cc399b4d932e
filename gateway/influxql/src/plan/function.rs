//! The aggregates, selectors and transformations by name: their arguments and the types that they take.

use model::{Code, Error, Result};

use super::names::Names;
use super::time::SECOND_NS;
use super::{Aggregate, Call, Interval, Transform, invalid};
use crate::scalar::{Math, Type};
use crate::syntax::ast::{Expr, ExprKind, Literal, Place};

/// Functions of InfluxDB that Tidemark does not have.
const REFUSED: [&str; 11] = [
    "chande_momentum_oscillator",
    "double_exponential_moving_average",
    "exponential_moving_average",
    "holt_winters",
    "holt_winters_with_fit",
    "kaufmans_adaptive_moving_average",
    "kaufmans_efficiency_ratio",
    "relative_strength_index",
    "sample",
    "triple_exponential_derivative",
    "triple_exponential_moving_average",
];

pub(super) enum Function {
    Aggregate(Aggregate),
    Transform(Transform),
}

/// A call as it is written, with constants folded.
#[derive(Clone, Copy)]
pub(super) struct Written<'a> {
    pub name: &'a str,
    pub arguments: &'a [Expr],
    pub place: Place,
}

impl<'a> Written<'a> {
    pub fn of(expr: &'a Expr) -> Option<Self> {
        match &expr.kind {
            ExprKind::Call { name, arguments } => Some(Self { name, arguments, place: expr.place }),
            _ => None,
        }
    }

    /// Checks that there is a first argument, and all the others. `interval` is a derivative's default unit.
    pub fn function(self, interval: Option<Interval>) -> Result<Function> {
        match self.transform(interval)? {
            Some(transform) => Ok(Function::Transform(transform)),
            None => self.aggregate().map(Function::Aggregate),
        }
    }

    /// The names between the first and the last argument of `top` or `bottom`.
    pub fn extra_columns(self) -> &'a [Expr] {
        match (self.name, self.arguments) {
            ("top" | "bottom", [_, names @ .., _]) => names,
            _ => &[],
        }
    }

    fn transform(self, interval: Option<Interval>) -> Result<Option<Transform>> {
        let non_negative = self.name.starts_with("non_negative_");
        Ok(Some(match self.name {
            "derivative" | "non_negative_derivative" => {
                let unit_ns = self.unit(interval.map_or(SECOND_NS, |interval| interval.length))?;
                Transform::Derivative { unit_ns, non_negative }
            }
            "difference" | "non_negative_difference" => {
                self.takes(1)?;
                Transform::Difference { non_negative }
            }
            "cumulative_sum" => {
                self.takes(1)?;
                Transform::CumulativeSum
            }
            "elapsed" => Transform::Elapsed { unit_ns: self.unit(1)? },
            "moving_average" => Transform::MovingAverage(self.window()?),
            _ => return Ok(None),
        }))
    }

    fn aggregate(self) -> Result<Aggregate> {
        let aggregate = match self.name {
            "count" => Aggregate::Count,
            "sum" => Aggregate::Sum,
            "mean" => Aggregate::Mean,
            "median" => Aggregate::Median,
            "mode" => Aggregate::Mode,
            "stddev" => Aggregate::Stddev,
            "spread" => Aggregate::Spread,
            "min" => Aggregate::Min,
            "max" => Aggregate::Max,
            "first" => Aggregate::First,
            "last" => Aggregate::Last,
            "distinct" => return self.distinct(),
            "integral" => return Ok(Aggregate::Integral { unit_ns: self.unit(SECOND_NS)? }),
            "percentile" => return self.percentile(),
            "top" | "bottom" => return self.extremes(),
            _ => return Err(self.unknown()),
        };
        self.takes(1)?;
        Ok(aggregate)
    }

    fn unknown(self) -> Error {
        let name = self.name;
        if REFUSED.contains(&name) {
            return Error::not_supported(format_args!("{name}()"))
                .located(self.place.to_string())
                .hint("select the points or their aggregates, and compute it in the client");
        }
        if Math::named(name).is_some() {
            let hint = "apply it in a subquery, and transform the result in the outer statement";
            return invalid(Code::NestedAggregates, self.place, format!("unsupported call: {name}"), hint);
        }
        let hint = "check the spelling; now() is allowed only in WHERE and GROUP BY time()";
        invalid(Code::FunctionNotExist, self.place, format!("undefined function {name}()"), hint)
    }

    fn distinct(self) -> Result<Aggregate> {
        let message = match self.arguments {
            [Expr { kind: ExprKind::Name { .. }, .. }] => return Ok(Aggregate::Distinct),
            [_] => "expected field argument in distinct()",
            [] => "distinct function requires at least one argument",
            _ => "distinct function can only have one argument",
        };
        Err(self.wrong(message.to_owned(), "value"))
    }

    fn percentile(self) -> Result<Aggregate> {
        self.takes(2)?;
        match self.last_literal() {
            Some(&Literal::Integer(percent)) => Ok(Aggregate::Percentile(percent as f64)),
            Some(&Literal::Float(percent)) => Ok(Aggregate::Percentile(percent)),
            _ => Err(self.wrong("expected float argument in percentile()".to_owned(), "value, 95")),
        }
    }

    fn extremes(self) -> Result<Aggregate> {
        let name = self.name;
        let wrong = |message: String| self.wrong(message, "value, host, 3");
        let [first, .., last] = self.arguments else {
            let got = self.arguments.len();
            return Err(wrong(format!(
                "invalid number of arguments for {name}, expected at least 2, got {got}"
            )));
        };
        let count = match self.last_literal() {
            Some(&Literal::Integer(count)) if count > 0 => usize::try_from(count).unwrap_or(usize::MAX),
            Some(Literal::Integer(count)) => {
                return Err(wrong(format!("limit ({count}) in {name} function must be at least 1")));
            }
            _ => return Err(wrong(format!("expected integer as last argument in {name}(), found {last}"))),
        };
        if !matches!(first.kind, ExprKind::Name { .. }) {
            return Err(wrong(format!("expected first argument to be a field in {name}(), found {first}")));
        }
        let by = self.extra_columns().iter().map(|argument| match &argument.kind {
            ExprKind::Name { name, .. } => Ok(name.clone()),
            _ => Err(wrong(format!("only fields or tags are allowed in {name}(), found {argument}"))),
        });
        let by = by.collect::<Result<Vec<_>>>()?;
        Ok(if name == "top" { Aggregate::Top { count, by } } else { Aggregate::Bottom { count, by } })
    }

    fn window(self) -> Result<usize> {
        self.takes(2)?;
        let message = match self.last_literal() {
            Some(&Literal::Integer(count)) if count > 1 => {
                return Ok(usize::try_from(count).unwrap_or(usize::MAX));
            }
            Some(Literal::Integer(count)) => {
                format!("moving_average window must be greater than 1, got {count}")
            }
            _ => "second argument for moving_average must be an integer".to_owned(),
        };
        Err(self.wrong(message, "value, 3"))
    }

    /// The optional second argument.
    fn unit(self, default_ns: i64) -> Result<i64> {
        check_count(self.name, self.arguments, 1, 2, self.place)?;
        let message = match self.last_literal() {
            _ if self.arguments.len() == 1 => return Ok(default_ns),
            Some(&Literal::Duration(unit_ns)) if unit_ns > 0 => return Ok(unit_ns),
            Some(unit @ Literal::Duration(_)) => format!("duration argument must be positive, got {unit}"),
            _ if self.name == "integral" => "second argument must be a duration".to_owned(),
            _ => format!("second argument to {} must be a duration", self.name),
        };
        Err(self.wrong(message, "value, 1s"))
    }

    fn last_literal(self) -> Option<&'a Literal> {
        match &self.arguments.last()?.kind {
            ExprKind::Literal(literal) => Some(literal),
            _ => None,
        }
    }

    fn takes(self, count: usize) -> Result<()> {
        check_count(self.name, self.arguments, count, count, self.place)
    }

    fn wrong(self, message: String, example: &str) -> Error {
        invalid(
            Code::ParameterValue,
            self.place,
            message,
            &format!("for example, write {}({example})", self.name),
        )
    }
}

pub(super) fn check_count(
    name: &str,
    arguments: &[Expr],
    min: usize,
    max: usize,
    place: Place,
) -> Result<()> {
    let got = arguments.len();
    if (min..=max).contains(&got) {
        return Ok(());
    }
    let expected =
        if min == max { min.to_string() } else { format!("at least {min} but no more than {max}") };
    let message = format!("invalid number of arguments for {name}, expected {expected}, got {got}");
    Err(invalid(Code::ParameterCount, place, message, "correct the arguments of the call"))
}

/// Whether an aggregate or transformation takes points of a type. A wildcard in a call stands for the fields that it takes.
pub(super) fn accepts(name: &str, data_type: Type) -> bool {
    match name {
        "count" | "distinct" | "elapsed" | "first" | "last" | "mode" => true,
        "min" | "max" => data_type != Type::String,
        _ => data_type.is_numeric(),
    }
}

/// Checks that the function can be applied to the results of `input`.
pub(super) fn check_input(written: Written<'_>, input: &Call, names: Option<&Names<'_>>) -> Result<()> {
    match input.data_type() {
        Some(data_type) if !accepts(written.name, data_type) => {
            let function = written.name.trim_start_matches("non_negative_").replace('_', " ");
            let message = format!("unsupported {function} iterator type: {data_type}");
            let remedy = names.and_then(|names| names.conversion(&input.key.name));
            let hint = match remedy {
                Some(remedy) => format!("{} is a string field. {remedy}", input.key.name),
                None => format!("{}() needs numbers; SHOW FIELD KEYS lists the types", written.name),
            };
            Err(invalid(Code::ParameterType, written.place, message, &hint))
        }
        _ => Ok(()),
    }
}
