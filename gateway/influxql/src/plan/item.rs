//! Translates the items of a select list into expressions over keys and calls.
//!
//! This runs twice. Without the sources' names it finds the errors that do not depend on them, and collects [`Usage`].

use std::collections::BTreeMap;

use model::invariant::Invariant as _;
use model::{Code, Result};

use super::constant::value_of;
use super::function::{Function, Written, check_count, check_input};
use super::names::{Keys, Names};
use super::{Aggregate, Call, Checked, invalid};
use crate::scalar::{self, Expr, Key, Kind, Math, Rules, Type, Value};
use crate::syntax::ast::{self, Arithmetic, ExprKind};

const WILDCARD_HINT: &str = "name the fields, or expand the wildcard in a subquery";
const OPERAND_HINT: &str = "use numbers, and integers for &, | and ^; value::integer converts a field";

/// What a select list contains, as far as it decides which combinations are allowed.
#[derive(Default)]
pub(super) struct Usage {
    /// Nested and repeated calls count. Mathematics does not.
    pub calls: usize,
    /// Whether a tag or field stands outside calls.
    pub has_keys: bool,
    /// Whether a call is no selector, or has a wildcard.
    pub has_aggregate: bool,
    /// Whether `distinct` stands outside other calls.
    pub has_distinct: bool,
    /// `top` or `bottom`.
    pub extremes: Option<String>,
}

pub(super) struct Items<'a> {
    statement: &'a Checked,
    /// `None` in the first run.
    names: Option<&'a Names<'a>>,
    /// What the wildcard of the current item stands for.
    expansion: Option<Key>,
    /// The index of each call, by its debug text: a percentile's float has no order.
    call_indexes: BTreeMap<String, usize>,
    pub calls: Vec<Call>,
    pub keys: Keys,
    pub usage: Usage,
}

/// Whether a wildcard may stand somewhere. An item can have one, as its innermost first argument.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wildcards {
    Allowed,
    Refused,
}

impl<'a> Items<'a> {
    pub fn new(statement: &'a Checked, names: Option<&'a Names<'a>>) -> Self {
        Self {
            statement,
            names,
            expansion: None,
            call_indexes: BTreeMap::new(),
            calls: Vec::new(),
            keys: Keys::default(),
            usage: Usage::default(),
        }
    }

    /// The expression of an item and its kind. `expansion` replaces the item's wildcard.
    pub fn translate(&mut self, item: &ast::Expr, expansion: Option<&Key>) -> Result<(Expr, Kind)> {
        if is_literal(item) {
            let message = "field must contain at least one variable";
            return Err(invalid(Code::InvalidSelected, item.place, message, "select a field"));
        }
        self.expansion = expansion.cloned();
        self.expr(item, Wildcards::Allowed)
    }

    fn expr(&mut self, expr: &ast::Expr, wildcards: Wildcards) -> Result<(Expr, Kind)> {
        let refuse =
            |message: &str, hint: &str| Err(invalid(Code::InvalidSelected, expr.place, message, hint));
        match &expr.kind {
            ExprKind::Literal(literal) => {
                let value = value_of(literal);
                let kind = value.data_type().map_or(Kind::Unknown, Kind::Field);
                Ok((Expr::Literal(value), kind))
            }
            ExprKind::Wildcard(_) if wildcards == Wildcards::Refused => {
                refuse("unable to use wildcard in a binary expression", WILDCARD_HINT)
            }
            ExprKind::Regex(_) if wildcards == Wildcards::Refused => {
                refuse("unable to use regex in a binary expression", WILDCARD_HINT)
            }
            ExprKind::Name { .. } | ExprKind::Wildcard(_) | ExprKind::Regex(_) => {
                self.usage.has_keys = true;
                let key = self.key(expr)?;
                let kind = key.kind;
                Ok((Expr::Key(self.keys.index(key)), kind))
            }
            ExprKind::Call { name, arguments } => {
                let written = Written { name, arguments, place: expr.place };
                match Math::named(name) {
                    Some(function) => self.math(function, written, wildcards),
                    None => self.outermost_call(written, wildcards),
                }
            }
            ExprKind::Arithmetic { left, right, .. } if is_literal(left) && is_literal(right) => {
                refuse("cannot perform a binary expression on two literals", "use operands of matching types")
            }
            ExprKind::Arithmetic { operator, left, right } => {
                self.arithmetic(expr, *operator, [left.as_ref(), right.as_ref()])
            }
            ExprKind::Comparison { .. } | ExprKind::Matches { .. } | ExprKind::And(_) | ExprKind::Or(_) => {
                refuse("invalid operator in SELECT clause", "put the condition into WHERE")
            }
        }
    }

    /// The key of a name or wildcard.
    fn key(&self, expr: &ast::Expr) -> Result<Key> {
        match (self.names, &expr.kind) {
            (None, _) => Ok(Key { name: String::new(), kind: Kind::Unknown }),
            (Some(names), ExprKind::Name { name, cast }) => Ok(names.key(name, *cast)),
            (Some(_), _) => self.expansion.clone().invariant("a wildcard is expanded"),
        }
    }

    fn arithmetic(
        &mut self,
        whole: &ast::Expr,
        operator: Arithmetic,
        operands: [&ast::Expr; 2],
    ) -> Result<(Expr, Kind)> {
        let [left, right] = operands;
        let (left, left_kind) = self.expr(left, Wildcards::Refused)?;
        let (right, right_kind) = self.expr(right, Wildcards::Refused)?;
        let kind = match self.names {
            None => Kind::Unknown,
            Some(names) => {
                result_kind(operator, [left_kind, right_kind], operands.map(is_literal)).map_err(|fault| {
                    let has_text = [left_kind, right_kind].contains(&Kind::Field(Type::String));
                    let of_text = whole.parts().filter(|_| has_text).find_map(|part| match &part.kind {
                        ExprKind::Name { name, .. } => {
                            Some(format!("{name} is a string field. {}", names.conversion(name)?))
                        }
                        _ => None,
                    });
                    let hint = of_text.as_deref().unwrap_or(OPERAND_HINT);
                    invalid(Code::WrongValueType, whole.place, format!("type error: {whole}: {fault}"), hint)
                })?
            }
        };
        Ok((Expr::Arithmetic { operator, left: Box::new(left), right: Box::new(right) }, kind))
    }

    /// To InfluxDB the result has the kind of the first argument, whatever its values are.
    fn math(&mut self, function: Math, written: Written<'_>, wildcards: Wildcards) -> Result<(Expr, Kind)> {
        check_count(written.name, written.arguments, function.arity(), function.arity(), written.place)?;
        let (first, others) = written.arguments.split_first().invariant("a function has an argument")?;
        if written.arguments.iter().all(is_literal) {
            let message = "field must contain at least one variable";
            return Err(invalid(
                Code::ParameterType,
                written.place,
                message,
                "give the function a number or a field",
            ));
        }
        let (first, kind) = self.expr(first, wildcards)?;
        let mut arguments = vec![first];
        for other in others {
            arguments.push(self.expr(other, Wildcards::Refused)?.0);
        }
        Ok((Expr::Math { function, arguments }, kind))
    }

    fn outermost_call(&mut self, written: Written<'_>, wildcards: Wildcards) -> Result<(Expr, Kind)> {
        let call = self.call(written, wildcards)?;
        self.usage.has_distinct |= written.name == "distinct";
        self.usage.has_aggregate |= !call.is_selector();
        let kind = call.kind();
        let index = *self.call_indexes.entry(format!("{call:?}")).or_insert(self.calls.len());
        if index == self.calls.len() {
            self.calls.push(call);
        }
        Ok((Expr::Call(index), kind))
    }

    fn call(&mut self, written: Written<'_>, wildcards: Wildcards) -> Result<Call> {
        self.usage.calls += 1;
        let function = written.function(self.statement.interval)?;
        let first = written.arguments.first().invariant("a function has an argument")?;
        let name = written.name;
        let refuse =
            |message: String, hint: &str| Err(invalid(Code::WindowFunction, written.place, message, hint));
        let mut call = match (&function, Written::of(first)) {
            (Function::Aggregate(Aggregate::Count), Some(inner)) if inner.name == "distinct" => {
                let distinct = self.call(inner, wildcards)?;
                return Ok(Call { aggregate: Some(Aggregate::CountDistinct), ..distinct });
            }
            (Function::Transform(_), Some(_)) if self.statement.interval.is_none() => {
                return refuse(
                    format!("{name} aggregate requires a GROUP BY interval"),
                    "add GROUP BY time(1m)",
                );
            }
            (Function::Transform(_), Some(inner)) => self.call(inner, wildcards)?,
            (Function::Transform(_), None) if self.statement.has_own_interval => {
                let hint = format!("write {name}(mean(value), ..), or remove GROUP BY time()");
                return refuse(format!("aggregate function required inside the call to {name}"), &hint);
            }
            _ => self.points(written, first, wildcards)?,
        };
        // A measurement's tags have no points, so no function fails on them.
        if call.key.kind != Kind::Tag || self.names.is_some_and(|names| names.has_subqueries) {
            check_input(written, &call, self.names)?;
        }
        match function {
            Function::Transform(transform) => call.transforms.push(transform),
            Function::Aggregate(aggregate) => {
                if let Aggregate::Top { count, .. } | Aggregate::Bottom { count, .. } = aggregate {
                    self.extremes(written, count)?;
                }
                call.aggregate = Some(aggregate);
            }
        }
        Ok(call)
    }

    /// A call without functions yet, for the innermost argument.
    fn points(&mut self, written: Written<'_>, argument: &ast::Expr, wildcards: Wildcards) -> Result<Call> {
        let name = written.name;
        let refuse =
            |message: String, hint: &str| Err(invalid(Code::ParameterColumn, argument.place, message, hint));
        match argument.kind {
            ExprKind::Name { .. } => {}
            ExprKind::Wildcard(_) | ExprKind::Regex(_) if wildcards == Wildcards::Allowed => {
                self.usage.has_aggregate = true;
            }
            ExprKind::Wildcard(_) => {
                return refuse(format!("unsupported expression with wildcard: {name}()"), WILDCARD_HINT);
            }
            ExprKind::Regex(_) => {
                return refuse(format!("unsupported expression with regex field: {name}()"), WILDCARD_HINT);
            }
            _ => {
                let hint = "name a field, without single quotes, or compute the argument in a subquery";
                return refuse(format!("expected field argument in {name}()"), hint);
            }
        }
        Ok(Call { key: self.key(argument)?, aggregate: None, transforms: Vec::new() })
    }

    fn extremes(&mut self, written: Written<'_>, count: usize) -> Result<()> {
        let name = written.name;
        if let Some(limit) = self.statement.rows.limit.filter(|&limit| count as u64 > limit) {
            let message = format!(
                "limit ({count}) in {name} function can not be larger than the LIMIT ({limit}) in the select statement"
            );
            return Err(invalid(Code::ParameterRange, written.place, message, "raise or remove LIMIT"));
        }
        for column in written.extra_columns() {
            self.expr(column, Wildcards::Refused)?;
        }
        self.usage.extremes.get_or_insert_with(|| name.to_owned());
        Ok(())
    }
}

impl Usage {
    /// Checks that the items can be combined.
    pub fn check(&self, place: ast::Place) -> Result<()> {
        let refuse = |message: &str| {
            Err(invalid(
                Code::InvalidSelected,
                place,
                message,
                "use separate statements, or move tags to GROUP BY",
            ))
        };
        match &self.extremes {
            Some(name) if self.calls > 1 => {
                refuse(&format!("selector function {name}() cannot be combined with other functions"))
            }
            _ if self.has_distinct && (self.calls > 1 || self.has_keys) => {
                refuse("aggregate function distinct() cannot be combined with other functions or fields")
            }
            _ if self.has_keys && self.has_aggregate => {
                refuse("mixing aggregate and non-aggregate queries is not supported")
            }
            _ if self.has_keys && self.calls > 1 => {
                refuse("mixing multiple selector functions with tags or fields is not supported")
            }
            _ => Ok(()),
        }
    }
}

fn is_literal(expr: &ast::Expr) -> bool {
    matches!(expr.kind, ExprKind::Literal(_))
}

/// The kind of an operation's result, or what is wrong with it. The quotient of integers is an integer here, although its values
/// are floats: an outer statement drops their fractions, as in InfluxDB.
fn result_kind(operator: Arithmetic, kinds: [Kind; 2], literals: [bool; 2]) -> Result<Kind, String> {
    const SIGNED: Kind = Kind::Field(Type::Integer);
    const UNSIGNED: Kind = Kind::Field(Type::Unsigned);
    match (kinds, literals) {
        ([Kind::Unknown, kind] | [kind, Kind::Unknown], _) => return Ok(kind),
        ([UNSIGNED, SIGNED], [true, _]) | ([SIGNED, UNSIGNED], [_, true]) => {
            return Err(format!("cannot use {operator} with an integer and unsigned literal"));
        }
        ([UNSIGNED, SIGNED] | [SIGNED, UNSIGNED], [false, false]) => {
            return Err(format!(
                "cannot use {operator} between an integer and unsigned, an explicit cast is required"
            ));
        }
        _ => {}
    }
    let [left, right] = kinds.map(|kind| match kind {
        Kind::Field(Type::Boolean) => Value::Boolean(false),
        Kind::Field(data_type) => Value::Integer(0).cast(data_type),
        Kind::Unknown | Kind::Tag => Value::Null,
    });
    scalar::arithmetic(operator, &left, &right, Rules::PointFilter).data_type().map(Kind::Field).ok_or_else(
        || {
            let [left, right] =
                kinds.map(|kind| if let Kind::Field(data_type) = kind { data_type.name() } else { "tag" });
            format!("incompatible types: {left} and {right}")
        },
    )
}
