//! Binds scalar expressions, following the dialect's rules for types and NULL.

use compute::expr::{Ty, Typed, binary};
use compute::function::coerce::{self, to_double};
use compute::function::compare::{compare, null_as_false, to_condition, unify};
use compute::function::decimal::{self, unary::Unary};
use compute::function::{
    self, BindContext, Call, Function, Kind, cast, conditional, json, long_integers, math, pattern, time,
};
use compute::source::TimeRange;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as DfExpr, Operator, lit};
use model::{Code, DataType, DurationLiteral, Error, Precision, Result, Value};
use sql::ast::{BinaryOp, Expr};

use crate::binder::calls::{misplaced, misplaced_over};
use crate::binder::groups::Groups;
use crate::binder::items::star_qualifier;
use crate::binder::scope::Scope;
use crate::binder::visit::WINDOW_ROWS;

/// The clause being bound, which determines the allowed expressions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clause {
    Select,
    Where,
    GroupBy,
    On,
    Having,
    /// Inside an aggregate function.
    Argument,
}

/// Binds expressions.
pub(crate) struct Binder<'a, 'g> {
    pub(crate) cx: &'a BindContext<'a>,
    pub(crate) scope: &'a Scope,
    pub(crate) clause: Clause,
    /// Bounds that WHERE sets on the timeline, for `_qstart` and `_qend`.
    pub(crate) range: TimeRange,
    /// Set for expressions above an aggregation.
    pub(crate) groups: Option<&'g mut Groups>,
}

impl<'a> Binder<'a, '_> {
    /// A binder for expressions over rows.
    pub(crate) fn rows(cx: &'a BindContext<'a>, scope: &'a Scope, clause: Clause) -> Self {
        Self { cx, scope, clause, range: TimeRange::ALL, groups: None }
    }

    /// A binder with the same scope for expressions below the aggregation.
    pub(crate) fn over_rows(&self, clause: Clause) -> Binder<'a, 'static> {
        Binder { cx: self.cx, scope: self.scope, clause, range: self.range, groups: None }
    }

    /// The precision of timestamp constants.
    pub(crate) fn precision(&self) -> Precision {
        self.scope.precision()
    }

    /// The value of `expr` if a planner step or the aggregation evaluates it as a whole.
    fn evaluated(&mut self, expr: &Expr) -> Result<Option<Typed>> {
        match self.scope.computed_value(expr) {
            Some(value) => Ok(Some(value.clone())),
            None if self.groups.is_some() => self.grouped(expr),
            None => Ok(self.scope.counter_event(expr).map(|column| self.scope.typed(column))),
        }
    }

    /// Binds a value.
    pub(crate) fn value(&mut self, expr: &Expr) -> Result<Typed> {
        if let Some(found) = self.evaluated(expr)? {
            return Ok(found);
        }
        match expr {
            Expr::Literal(value) => Ok(self.literal(value)),
            Expr::LongNumber { value, text } => {
                Ok(Typed { digits: Some(text.as_str().into()), ..self.literal(value) })
            }
            Expr::HexText(text) => Ok(Typed { hex: true, ..self.literal(&Value::Text(text.clone())) }),
            Expr::Duration(duration) => self.duration(*duration),
            Expr::TypedTimestamp(text) => {
                let precision = self.precision();
                let ticks =
                    model::parse_timestamp(text, precision, self.cx.session.zone).ok_or_else(|| {
                        Error::with(Code::WrongValueType, text).hint(Code::InvalidTimestamp.help())
                    })?;
                Ok(Typed::timestamp(Some(ticks), precision))
            }
            Expr::Column { qualifier, name, quoted, at } => {
                self.column(qualifier.as_deref(), name, *quoted).map_err(|error| error.or_at(at.0))
            }
            Expr::Negate(inner) => self.negate(inner),
            Expr::Binary { left, op, right } => match arithmetic(*op) {
                Some(op) => self.arithmetic(left, op, right),
                None => Ok(Typed::bool(self.condition(expr, false)?)),
            },
            Expr::Not(_)
            | Expr::Between { .. }
            | Expr::InList { .. }
            | Expr::IsNull { .. }
            | Expr::Like { .. }
            | Expr::Match { .. } => Ok(Typed::bool(self.condition(expr, false)?)),
            Expr::Function { name, args, at } => self.function(name, args).map_err(|error| error.or_at(at.0)),
            Expr::Star => Err(Error::text(Code::Syntax, "syntax error near \"*\"")),
            Expr::Cast { expr, data_type } => {
                let value = self.value(expr)?;
                cast::explicit(value, Ty::of(*data_type, self.precision()), self.cx.session.zone)
            }
            Expr::Case { operand, branches, otherwise } => {
                self.case(operand.as_deref(), branches, otherwise.as_deref())
            }
            Expr::Distinct(_) => Err(Error::text(Code::Syntax, "syntax error near \"distinct\"")
                .hint("DISTINCT is allowed only as the argument of an aggregate function")),
            Expr::Over { name, at, .. } => Err(misplaced_over(name).or_at(at.0)),
            Expr::Subquery { kind, query, at } => {
                self.subquery(kind, query).map_err(|error| error.or_at(at.0))
            }
        }
    }

    fn literal(&self, value: &Value) -> Typed {
        match value {
            Value::Null => Typed::null(),
            Value::Bool(v) => Typed::bool(lit(*v)),
            Value::Int(v) => Typed::bigint(lit(*v)),
            Value::UInt(v) => Typed::new(lit(*v), Ty::plain(DataType::UBigInt)),
            Value::Float(v) => Typed::new(lit(*v), Ty::plain(DataType::Float)),
            Value::Double(v) => Typed::double(lit(*v)),
            Value::Timestamp(ticks) => Typed::timestamp(Some(*ticks), self.precision()),
            Value::Text(text) => {
                let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
                Typed::new(lit(text.as_str()), Ty::plain(DataType::Varchar(length)))
            }
            Value::Bytes(bytes) => {
                let data_type = u16::try_from(bytes.len()).map_or(DataType::Blob, DataType::Varbinary);
                Typed::new(lit(bytes.as_slice()), Ty::plain(data_type))
            }
        }
    }

    fn duration(&self, duration: DurationLiteral) -> Result<Typed> {
        let ticks = duration.ticks(self.precision()).ok_or_else(|| {
            Error::with(Code::WrongValueType, duration).hint(
                "months (n) and years (y) have no fixed length: add them to a TIMESTAMP, or write days (d)",
            )
        })?;
        Ok(Typed::bigint(lit(ticks)))
    }

    fn negate(&mut self, inner: &Expr) -> Result<Typed> {
        let value = self.value(inner)?;
        if value.ty.is_decimal() {
            return Unary::Negate.bind(value, None);
        }
        let digits = value.number_text().filter(|_| value.digits.is_some() || value.ty.is_unsigned());
        let digits =
            digits.map(|text| text.strip_prefix('-').map_or_else(|| format!("-{text}").into(), Into::into));
        if let Some(constant) = value.constant()
            && value.ty.is_numeric()
            && !value.ty.is_unsigned()
            && let Ok(negated) = constant.arithmetic_negate()
        {
            return Ok(Typed { digits, ..Typed::literal(negated, value.ty) });
        }
        let double = to_double(value)?;
        Typed { digits, ..Typed::double(DfExpr::Negative(Box::new(double.expr))) }.folded()
    }

    fn arithmetic(&mut self, left: &Expr, op: Operator, right: &Expr) -> Result<Typed> {
        let zone = self.cx.session.zone;
        // Each operand is bound once: a second time would double the work at each level of a chain.
        let (l, r) = match (left, op, right) {
            (_, Operator::Plus | Operator::Minus, Expr::Duration(duration)) => {
                let l = self.value(left)?;
                if l.ty.is_timestamp() {
                    let count =
                        if op == Operator::Plus { duration.count } else { duration.count.saturating_neg() };
                    return time::shift(l, DurationLiteral { count, ..*duration }, zone)?.folded();
                }
                (l, self.value(right)?)
            }
            (Expr::Duration(duration), Operator::Plus, _) => {
                let r = self.value(right)?;
                if r.ty.is_timestamp() {
                    return time::shift(r, *duration, zone)?.folded();
                }
                (self.value(left)?, r)
            }
            _ => (self.value(left)?, self.value(right)?),
        };
        if let Some(exact) = decimal::arithmetic::bind(&l, op, &r)? {
            return Ok(exact);
        }
        match op {
            Operator::BitwiseAnd | Operator::BitwiseOr => {
                let (l, r) = (coerce::to_bigint(l, zone)?, coerce::to_bigint(r, zone)?);
                Typed::bigint(binary(l.expr, op, r.expr)).folded()
            }
            Operator::Plus | Operator::Minus if l.ty.is_timestamp() || r.ty.is_timestamp() => {
                time::shift_by_value(l, op, r)?.folded()
            }
            Operator::Divide | Operator::Modulo => math::divide(l, r, op == Operator::Modulo)?.folded(),
            _ => Typed::double(binary(to_double(l)?.expr, op, to_double(r)?.expr)).folded(),
        }
    }

    fn case(
        &mut self,
        operand: Option<&Expr>,
        branches: &[(Expr, Expr)],
        otherwise: Option<&Expr>,
    ) -> Result<Typed> {
        let zone = self.cx.session.zone;
        let operand = operand.map(|e| self.value(e)).transpose()?;
        let mut bound = Vec::with_capacity(branches.len());
        for (when, then) in branches {
            let condition = match &operand {
                None => self.condition(when, true)?,
                Some(operand) => compare(self.cx.copy(operand)?, Operator::Eq, self.value(when)?, zone)?,
            };
            bound.push((condition, self.value(then)?));
        }
        let otherwise = otherwise.map(|e| self.value(e)).transpose()?;
        conditional::case(bound, otherwise, zone)?.folded()
    }

    fn function(&mut self, name: &str, source: &[Expr]) -> Result<Typed> {
        let function = function::lookup(name)?;
        let Kind::Scalar(bind) = &function.kind else {
            return Err(match self.clause {
                Clause::Argument => Error::with(Code::NestedAggregates, name),
                _ if !function::is_aggregate(name) => misplaced(name),
                Clause::Where | Clause::GroupBy | Clause::On => Error::with(Code::NoAggregation, name),
                _ => Error::of(Code::NotSingleGroup),
            });
        };
        let args = self.arguments(function, source)?;
        function.check_arity(args.len())?;
        bind(&self.call(function, source, args))?.folded()
    }

    pub(crate) fn arguments(&mut self, function: &Function, source: &[Expr]) -> Result<Vec<Typed>> {
        let mut args = Vec::with_capacity(source.len());
        for (index, arg) in source.iter().enumerate() {
            args.push(match arg {
                // The function reads its unit from the source.
                Expr::Duration(_) if function.unit_argument == Some(index) => Typed::null(),
                _ => match star_qualifier(arg) {
                    Some(Some(table)) if function.name == "count" => self.row_marker(table)?,
                    // It shows whatever the row has.
                    _ if function.name == "last_row" => self.value(arg)?,
                    _ => json::as_value(self.value(arg)?),
                },
            });
        }
        Ok(args)
    }

    /// What `COUNT(table.*)` counts: a value that is NULL only where an outer join has found no row of the table.
    fn row_marker(&self, table: &str) -> Result<Typed> {
        if self.scope.tables_called(Some(table)).next().is_none() {
            return Err(Error::with(Code::TableNotExist, table));
        }
        let time = self.scope.timeline(Some(table));
        Ok(time.map_or_else(|| Typed::bigint(lit(1_i64)), |time| self.scope.typed(time)))
    }

    pub(crate) fn call<'c>(&self, function: &Function, source: &'c [Expr], args: Vec<Typed>) -> Call<'c>
    where
        'a: 'c,
    {
        Call { name: function.name, source, args, precision: self.precision(), cx: self.cx }
    }

    /// Binds a condition. With `loose` the caller treats NULL as false, so comparisons keep a form that can be
    /// pushed down. Otherwise the result is never NULL.
    pub(crate) fn condition(&mut self, expr: &Expr, loose: bool) -> Result<DfExpr> {
        let zone = self.cx.session.zone;
        let settle = |e: DfExpr| if loose { e } else { null_as_false(e) };
        if let Some(found) = self.evaluated(expr)? {
            return Ok(settle(to_condition(found)?));
        }
        Ok(match expr {
            Expr::Binary { left, op: op @ (BinaryOp::And | BinaryOp::Or), right } => {
                let (l, r) = (self.condition(left, loose)?, self.condition(right, loose)?);
                let op = if *op == BinaryOp::And { Operator::And } else { Operator::Or };
                binary(l, op, r)
            }
            Expr::Not(inner) => DfExpr::Not(Box::new(self.condition(inner, false)?)),
            Expr::Binary { left, op, right } if comparison(*op).is_some() => {
                let op = comparison(*op).unwrap_or(Operator::Eq);
                let (l, r) = (self.value(left)?, self.value(right)?);
                settle(compare(l, op, r, zone)?)
            }
            Expr::Between { expr, negated, low, high } => settle(self.between(expr, *negated, low, high)?),
            Expr::InList { expr, negated, list } => settle(self.in_list(expr, *negated, list)?),
            Expr::IsNull { expr, negated } => {
                let value = json::as_value(self.value(expr)?);
                match (value.constant().map(ScalarValue::is_null), *negated) {
                    (Some(null), negated) => lit(null != negated),
                    (None, true) => value.expr.is_not_null(),
                    (None, false) => value.expr.is_null(),
                }
            }
            Expr::Like { expr, negated, pattern } => {
                let (value, pattern) = (self.value(expr)?, self.value(pattern)?);
                settle(pattern::like(value, pattern, *negated)?)
            }
            Expr::Match { expr, negated, pattern } => {
                let (value, pattern) = (self.value(expr)?, self.value(pattern)?);
                settle(pattern::matches(value, pattern, *negated)?)
            }
            other => settle(to_condition(self.value(other)?)?),
        })
    }

    fn between(&mut self, expr: &Expr, negated: bool, low: &Expr, high: &Expr) -> Result<DfExpr> {
        let zone = self.cx.session.zone;
        let (value, low, high) = (self.value(expr)?, self.value(low)?, self.value(high)?);
        if [&value, &low, &high].iter().any(|t| t.constant().is_some_and(ScalarValue::is_null)) {
            return Ok(lit(false));
        }
        let (below, above, join) = if negated {
            (Operator::Lt, Operator::Gt, Operator::Or)
        } else {
            (Operator::GtEq, Operator::LtEq, Operator::And)
        };
        Ok(binary(
            compare(self.cx.copy(&value)?, below, low, zone)?,
            join,
            compare(value, above, high, zone)?,
        ))
    }

    fn in_list(&mut self, expr: &Expr, negated: bool, list: &[Expr]) -> Result<DfExpr> {
        let zone = self.cx.session.zone;
        let value = self.value(expr)?;
        let mut pairs = Vec::with_capacity(list.len());
        for item in list {
            let item = self.value(item)?;
            if item.constant().is_some_and(ScalarValue::is_null) {
                // `x NOT IN (.., NULL)` holds for nothing; `x IN (.., NULL)` is as if it were not there.
                if negated {
                    return Ok(lit(false));
                }
                continue;
            }
            long_integers::check_equality(&value, &item)?;
            if let Some(pair) = unify(value.clone(), item, zone)? {
                pairs.push(pair);
            }
        }
        let Some((first, _)) = pairs.first() else { return Ok(lit(false)) };
        if first.constant().is_none()
            && pairs.iter().all(|(l, r)| l.expr == first.expr && l.ty.arrow() == r.ty.arrow())
        {
            let first = first.expr.clone();
            return Ok(first.in_list(pairs.into_iter().map(|(_, r)| r.expr).collect(), negated));
        }
        let (op, join) =
            if negated { (Operator::NotEq, Operator::And) } else { (Operator::Eq, Operator::Or) };
        let mut terms = Vec::with_capacity(pairs.len());
        for (l, r) in pairs {
            // Here the operand does stand in the plan as often as there are items.
            terms.push(binary(self.cx.copy(&l)?.expr, op, r.expr));
        }
        // Joined in pairs, not in a row: everything that walks the tree recurses, and a list may be long.
        while terms.len() > 1 {
            let mut joined = Vec::with_capacity(terms.len().div_ceil(2));
            let mut left = terms.into_iter();
            while let Some(a) = left.next() {
                joined.push(match left.next() {
                    Some(b) => binary(a, join, b),
                    None => a,
                });
            }
            terms = joined;
        }
        let chain = terms.pop().unwrap_or_else(|| lit(false));
        Ok(Typed::bool(chain).folded()?.expr)
    }

    /// A column or a pseudo column.
    fn column(&mut self, qualifier: Option<&str>, name: &str, quoted: bool) -> Result<Typed> {
        if !quoted && let Some(pseudo) = self.pseudo_column(qualifier, name)? {
            return Ok(pseudo);
        }
        match self.scope.column(qualifier, name) {
            Ok(column) => Ok(self.scope.typed(column)),
            Err(_) if !quoted && qualifier.is_none() && matches!(name, "now" | "today") => {
                self.function(name, &[])
            }
            Err(error) => Err(error),
        }
    }

    fn pseudo_column(&mut self, qualifier: Option<&str>, name: &str) -> Result<Option<Typed>> {
        Ok(Some(match name {
            "tbname" => {
                let column = self.scope.tbname(qualifier)?;
                let typed = self.scope.typed(column);
                Typed {
                    expr: datafusion::logical_expr::cast(typed.expr, arrow_schema::DataType::Utf8),
                    ..typed
                }
            }
            "_rowts" | "_c0" => {
                let column = self.scope.timeline(qualifier).ok_or_else(|| Error::of(Code::RowTs))?;
                self.scope.typed(column)
            }
            "_wstart" | "_wend" | "_wduration" => {
                let window = self.groups.as_ref().and_then(|g| g.window.as_ref());
                window.ok_or_else(|| Error::of(Code::WindowPseudoColumn))?.column(name)
            }
            WINDOW_ROWS => {
                let groups = self.groups.as_deref_mut();
                Typed::bigint(groups.ok_or_else(|| Error::of(Code::WindowPseudoColumn))?.row_count())
            }
            "_qstart" | "_qend" | "_qduration" => {
                if matches!(self.clause, Clause::Where | Clause::On) {
                    return Err(Error::text(Code::SelectListOnly, "Illegal pseudo column"));
                }
                self.query_bound(name)
            }
            "_tags" => return Err(Error::of(Code::TagsPseudoColumn)),
            _ => return Ok(None),
        }))
    }

    fn query_bound(&self, name: &str) -> Typed {
        let precision = self.precision();
        let TimeRange { first, last_inclusive } = self.range;
        let start = (first != i64::MIN).then_some(first);
        let end = (last_inclusive != i64::MAX).then_some(last_inclusive);
        match name {
            "_qstart" => Typed::timestamp(start, precision),
            "_qend" => Typed::timestamp(end, precision),
            // Both ends belong to the range, hence the one.
            _ => Typed::bigint(lit(ScalarValue::Int64(
                start.zip(end).map(|(s, e)| e.saturating_sub(s).saturating_add(1)),
            ))),
        }
    }
}

/// Arithmetic operators as DataFusion has them.
fn arithmetic(op: BinaryOp) -> Option<Operator> {
    Some(match op {
        BinaryOp::Plus => Operator::Plus,
        BinaryOp::Minus => Operator::Minus,
        BinaryOp::Multiply => Operator::Multiply,
        BinaryOp::Divide => Operator::Divide,
        BinaryOp::Modulo => Operator::Modulo,
        BinaryOp::BitAnd => Operator::BitwiseAnd,
        BinaryOp::BitOr => Operator::BitwiseOr,
        _ => return None,
    })
}

/// Comparison operators as DataFusion has them.
pub(crate) fn comparison(op: BinaryOp) -> Option<Operator> {
    Some(match op {
        BinaryOp::Eq => Operator::Eq,
        BinaryOp::NotEq => Operator::NotEq,
        BinaryOp::Lt => Operator::Lt,
        BinaryOp::LtEq => Operator::LtEq,
        BinaryOp::Gt => Operator::Gt,
        BinaryOp::GtEq => Operator::GtEq,
        _ => return None,
    })
}
