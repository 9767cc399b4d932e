//! Rewrites the expressions of standard SQL whose meaning the dialect can express, and refuses all others.

use compute::error::from_datafusion;
use compute::function::conversion::time::parse_instant;
use compute::function::counter::RATE;
use model::{Error, Precision, Result, TableSchema, Zone, format_timestamp, quote_name, quote_text};
use sql::ast::span_place;
use sqlparser::ast::{
    BinaryOperator, CaseWhen, CastKind, DataType, DuplicateTreatment, ExactNumberInfo, Expr, Function,
    FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Spanned as _, UnaryOperator, Value,
};

use super::term::{Kind, Term};
use super::{COUNTER_EVENT, reads_counter, refused};

const ELSEWHERE: &str = "store plain aggregates and compute this when you query the view, or write the view in the \
    TDengine dialect, where TO_CHAR and WEEKDAY give the parts of a time";

/// Translates the expressions over one table.
pub(super) struct Translator<'a> {
    pub schema: &'a TableSchema,
    pub precision: Precision,
    /// Of the session.
    pub zone: Zone,
}

/// A call that has only positional arguments, DISTINCT and FILTER.
pub(super) struct Call<'a> {
    /// Empty for `*`.
    pub args: Vec<&'a Expr>,
    is_distinct: bool,
    filter: Option<&'a Expr>,
}

impl<'a> Call<'a> {
    pub(super) fn name_of(function: &Function) -> String {
        function.name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
    }

    pub(super) fn of(function: &'a Function) -> Option<Self> {
        let FunctionArguments::List(list) = &function.args else { return None };
        let mut args = Vec::new();
        for arg in &list.args {
            match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => args.push(expr),
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => {}
                _ => return None,
            }
        }
        let is_plain = function.over.is_none()
            && function.null_treatment.is_none()
            && function.within_group.is_empty()
            && list.clauses.is_empty();
        let is_distinct = matches!(list.duplicate_treatment, Some(DuplicateTreatment::Distinct));
        is_plain.then_some(Self { args, is_distinct, filter: function.filter.as_deref() })
    }
}

impl Translator<'_> {
    /// A value. A condition is none, because the dialect has false where standard SQL has NULL.
    pub(super) fn value(&self, expr: &Expr) -> Result<Term> {
        let term = match expr {
            Expr::Nested(inner) => Some(self.value(inner)?),
            Expr::Identifier(name) => self.column(name),
            Expr::CompoundIdentifier(parts) => parts.last().and_then(|name| self.column(name)),
            Expr::Value(literal) => match &literal.value {
                Value::Number(digits, _) => Term::number(digits.clone()),
                Value::SingleQuotedString(text) => Some(Term::new(quote_text(text), Kind::Text)),
                Value::Boolean(value) => Some(Term::new(value.to_string(), Kind::Bool)),
                Value::Null => Some(Term::new("NULL".to_owned(), Kind::Null)),
                _ => None,
            },
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
                Term::number(format!("-{}", self.value(expr)?.text))
            }
            Expr::BinaryOp { left, op, right } => self.arithmetic(left, op, right)?,
            Expr::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type:
                    DataType::DoublePrecision
                    | DataType::Float8
                    | DataType::Double(ExactNumberInfo::None)
                    | DataType::Float(ExactNumberInfo::None),
                ..
            } => {
                let Term { text, kind, .. } = self.value(expr)?;
                kind.is_number().then(|| Term::new(format!("CAST({text} AS DOUBLE)"), Kind::Double))
            }
            Expr::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())?
            }
            Expr::Function(function) => match Call::of(function) {
                Some(call) => self.call(&Call::name_of(function), &call)?,
                None => None,
            },
            _ => None,
        };
        term.ok_or_else(|| untranslatable(expr))
    }

    /// A condition that is true exactly if `expr` is true, or with `is_negated` false. It has no NOT before a comparison,
    /// which the dialect would make true for NULL.
    pub(super) fn condition(&self, expr: &Expr, is_negated: bool) -> Result<String> {
        let not = |negated: bool| if negated == is_negated { "" } else { "NOT " };
        Ok(match expr {
            Expr::Nested(inner) => self.condition(inner, is_negated)?,
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => self.condition(expr, !is_negated)?,
            Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), right } => {
                let word = if (*op == BinaryOperator::And) == is_negated { "OR" } else { "AND" };
                format!(
                    "({} {word} {})",
                    self.condition(left, is_negated)?,
                    self.condition(right, is_negated)?
                )
            }
            Expr::BinaryOp { left, op, right } => {
                let (plain, negated) = comparison(op).ok_or_else(|| untranslatable(expr))?;
                let left = self.value(left)?;
                format!(
                    "{} {} {}",
                    left.text,
                    if is_negated { negated } else { plain },
                    self.compared(&left, right)?
                )
            }
            Expr::IsNull(value) => format!("{} IS {}NULL", self.value(value)?.text, not(false)),
            Expr::IsNotNull(value) => format!("{} IS {}NULL", self.value(value)?.text, not(true)),
            Expr::InList { expr, list, negated } => {
                let value = self.value(expr)?;
                let items =
                    list.iter().map(|item| self.compared(&value, item)).collect::<Result<Vec<_>>>()?;
                format!("{} {}IN ({})", value.text, not(*negated), items.join(", "))
            }
            Expr::Between { expr, negated, low, high } => {
                let value = self.value(expr)?;
                let (low, high) = (self.compared(&value, low)?, self.compared(&value, high)?);
                format!("{} {}BETWEEN {low} AND {high}", value.text, not(*negated))
            }
            _ => match self.value(expr)? {
                Term { text, kind: Kind::Bool, .. } => format!("{text} = {}", !is_negated),
                _ => return Err(untranslatable(expr)),
            },
        })
    }

    /// The text of `other`, which is compared with `value`. A time gets an offset, because the view may have another zone.
    fn compared(&self, value: &Term, other: &Expr) -> Result<String> {
        let text = match string(other) {
            Some(time) if value.kind == Kind::Time => {
                let ns = parse_instant(time, self.zone).map_err(from_datafusion)?;
                let tick_ns = i128::from(self.precision.ns_per_tick());
                let ticks = i64::try_from(ns / tick_ns).ok().filter(|_| ns % tick_ns == 0);
                ticks.map(|ticks| quote_text(&format_timestamp(ticks, self.precision, Zone::UTC)))
            }
            _ => Some(self.value(other)?).filter(|other| value.is_comparable(other)).map(|other| other.text),
        };
        let construct = || format!("this comparison with {other}");
        text.ok_or_else(|| {
            refused(construct(), "compare a column with a value of its own type")
                .or_at(span_place(other.span()))
        })
    }

    fn column(&self, name: &Ident) -> Option<Term> {
        let name = folded(name);
        let kind = match self.schema.column(&name).or_else(|| self.schema.tag(&name)) {
            Some((_, def)) => Kind::of(def.data_type),
            None if name == "tbname" => Kind::Text,
            None => return None,
        };
        Some(Term::new(column_text(&name), kind))
    }

    fn arithmetic(&self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Result<Option<Term>> {
        let symbol = match op {
            BinaryOperator::Plus => '+',
            BinaryOperator::Minus => '-',
            BinaryOperator::Multiply => '*',
            BinaryOperator::Divide => '/',
            _ => return Ok(None),
        };
        let (dividend, divisor) = (self.value(left)?, self.value(right)?);
        if symbol == '/' && dividend.kind.is_integer() && divisor.kind.is_integer() {
            let hint =
                "to keep the fraction, write a divisor such as 1000.0; or divide when you query the view";
            return Err(refused("division of integers", hint).or_at(span_place(right.span())));
        }
        Ok(dividend.combine(symbol, &divisor))
    }

    fn case(
        &self,
        operand: Option<&Expr>,
        branches: &[CaseWhen],
        otherwise: Option<&Expr>,
    ) -> Result<Option<Term>> {
        let operand = operand.map(|operand| self.value(operand)).transpose()?;
        let results = branches.iter().map(|branch| &branch.result).chain(otherwise);
        let results = results.map(|result| self.value(result)).collect::<Result<Vec<_>>>()?;
        let Some((results, kind)) = Term::unify(&results) else { return Ok(None) };
        let mut parts = Vec::from_iter(operand.iter().map(|operand| operand.text.clone()));
        for (branch, result) in branches.iter().zip(&results) {
            let when = match &operand {
                Some(operand) => self.compared(operand, &branch.condition)?,
                None => self.condition(&branch.condition, false)?,
            };
            parts.push(format!("WHEN {when} THEN {result}"));
        }
        parts.extend(results.get(branches.len()).map(|result| format!("ELSE {result}")));
        Ok(Some(Term::computed(format!("CASE {} END", parts.join(" ")), kind)))
    }

    fn call(&self, name: &str, call: &Call<'_>) -> Result<Option<Term>> {
        let args = call.args.iter().map(|arg| self.value(arg)).collect::<Result<Vec<_>>>()?;
        let first = args.first().cloned().or_else(|| Term::number("1".to_owned()));
        if let Some(value) = first.filter(|_| args.len() <= 1)
            && let Some((name, kind)) = reduction(name, value.kind)
        {
            let text = match call.filter {
                Some(filter) => {
                    let kept =
                        format!("CASE WHEN {} THEN {} END", self.condition(filter, false)?, value.exact());
                    Term::computed(kept, value.kind).text
                }
                None if args.is_empty() => "*".to_owned(),
                None => value.exact(),
            };
            let distinct = if call.is_distinct { "DISTINCT " } else { "" };
            return Ok(Some(Term::new(format!("{name}({distinct}{text})"), kind)));
        }
        if call.is_distinct || call.filter.is_some() {
            return Ok(None);
        }
        let primary = self.schema.columns.first().map(|def| column_text(&def.name));
        Ok(match (name, args.as_slice()) {
            // The dialect's FIRST and LAST would skip a NULL.
            ("first" | "last", [value, time]) if Some(&time.text) == primary.as_ref() => {
                Some(Term::new(format!("cols({name}({}), {})", time.text, value.exact()), value.kind))
            }
            ("abs", [value]) if value.kind.is_number() => {
                Some(Term::new(format!("abs({})", value.exact()), value.kind))
            }
            ("nullif", [value, other]) if value.is_comparable(other) => {
                Some(Term::new(format!("nullif({}, {})", value.exact(), other.text), value.kind))
            }
            ("coalesce", _) => Term::unify(&args)
                .map(|(texts, kind)| Term::computed(format!("coalesce({})", texts.join(", ")), kind)),
            (_, [value, constants @ ..]) if reads_counter(name) => {
                let kind = match name {
                    RATE => Kind::Double,
                    COUNTER_EVENT => Kind::Text,
                    _ => value.kind.of_sum(),
                };
                let constants =
                    String::from_iter(constants.iter().map(|constant| format!(", {}", constant.text)));
                Some(Term::new(format!("{name}({}{constants})", value.exact()), kind))
            }
            _ => None,
        })
    }
}

/// The dialect's name and the result of an aggregate that skips NULL.
fn reduction(name: &str, value: Kind) -> Option<(&str, Kind)> {
    Some(match name {
        "count" => (name, Kind::Integer),
        "min" | "max" if value.is_number() || matches!(value, Kind::Text | Kind::Time) => (name, value),
        _ if !value.is_number() => return None,
        "sum" => (name, value.of_sum()),
        // The two modes round the average of decimals differently.
        "avg" if !matches!(value, Kind::Decimal { .. }) => (name, Kind::Double),
        "stddev" | "stddev_samp" => ("stddev_samp", Kind::Double),
        "variance" | "var" | "var_samp" => ("var_samp", Kind::Double),
        "stddev_pop" | "var_pop" => (name, Kind::Double),
        _ => return None,
    })
}

/// The operator and its negation.
const fn comparison(op: &BinaryOperator) -> Option<(&'static str, &'static str)> {
    Some(match op {
        BinaryOperator::Eq => ("=", "<>"),
        BinaryOperator::NotEq => ("<>", "="),
        BinaryOperator::Lt => ("<", ">="),
        BinaryOperator::LtEq => ("<=", ">"),
        BinaryOperator::Gt => (">", "<="),
        BinaryOperator::GtEq => (">=", "<"),
        _ => return None,
    })
}

fn untranslatable(expr: &Expr) -> Error {
    let is_window =
        |function: &Function| matches!(Call::name_of(function).as_str(), "date_trunc" | "date_bin");
    let hint = match expr {
        Expr::Function(function) if is_window(function) => "use time_bucket",
        _ => ELSEWHERE,
    };
    refused(expr, hint).or_at(span_place(expr.span()))
}

/// An identifier as standard SQL reads it.
pub(super) fn folded(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

/// In backticks, `tbname` would not be the name of the table.
pub(super) fn column_text(name: &str) -> String {
    if name == "tbname" { name.to_owned() } else { quote_name(name) }
}

/// The value of a string literal.
pub(super) fn string(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(literal) => match &literal.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}
