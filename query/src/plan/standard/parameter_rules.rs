//! Finds what the syntax around each parameter says about its type.

use std::ops::ControlFlow;

use model::Error;
use sql::binding::ParameterType;
use sql::binding::SqlType::{self, Bool, Bytes, Float8, Int4, Int8, Interval, Text, TimestampTz};
use sql::parser::parameter_index;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator as Op, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, LimitClause,
    Query, Select, SetExpr, TableFactor, UnaryOperator, Value, WindowFrameBound, WindowFrameUnits,
    WindowSpec, WindowType,
};

use super::names::{folded, folded_parts};
use super::syntax_nodes::{number, operator, take};

/// The operator that reports the type of `left` under the number `right`, and gives `left`.
pub(super) const PROBE: &str = "PROBE";

/// The types of arguments by position. Later arguments, and those of other functions, are text.
const SIGNATURES: &[(&str, &[SqlType])] = &[
    (
        "abs sign sqrt cbrt exp ln log log10 log2 power pow sin cos tan cot asin acos atan atan2 sinh cosh tanh asinh acosh \
         atanh degrees radians isnan ceiling percentile_cont quantile_cont percentile_disc",
        &[Float8, Float8],
    ),
    ("round trunc approx_percentile_cont", &[Float8, Int4]),
    ("width_bucket", &[Float8, Float8, Float8, Int4]),
    ("factorial to_hex", &[Int8]),
    ("chr ntile make_date", &[Int4, Int4, Int4]),
    ("left right repeat lpad rpad lag lead nth_value", &[Text, Int4]),
    ("substr substring", &[Text, Int4, Int4]),
    ("split_part regexp_count", &[Text, Text, Int4]),
    ("regexp_substr", &[Text, Text, Int4, Int4, Text, Int4]),
    ("encode", &[Bytes]),
    ("date to_char", &[TimestampTz]),
    ("age", &[TimestampTz, TimestampTz]),
    ("date_trunc date_part timezone", &[Text, TimestampTz]),
    ("date_bin", &[Interval, TimestampTz, TimestampTz]),
    ("time_bucket", &[Interval, TimestampTz, Text, TimestampTz, Interval]),
    ("time_bucket_gapfill", &[Interval, TimestampTz, Text, TimestampTz, TimestampTz]),
    ("make_interval", &[Int4, Int4, Int4, Int4, Int4, Int4, Float8]),
];

/// Gives the type of a parameter from that of its neighbour.
type Derive = fn(SqlType) -> ParameterType;

/// One reason for a parameter to have a type.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    Fixed(ParameterType),
    /// It follows from the type that the [`PROBE`] with this number reports.
    Probed(u32, Derive),
    /// It follows from the type of the parameter with this index.
    Beside(usize, Derive),
}

/// What a query says about its parameters.
#[derive(Default)]
pub(super) struct Rules {
    /// The index of each parameter that is cast, with that type.
    pub(super) casts: Vec<(usize, ParameterType)>,
    /// The other uses, of which the first with a result counts.
    pub(super) uses: Vec<(usize, Rule)>,
    /// Whether a probed expression has parameters itself, so that its type may change when they get theirs.
    pub(super) are_nested: bool,
    probes: u32,
}

fn same(other: SqlType) -> ParameterType {
    other.into()
}

fn list(other: SqlType) -> ParameterType {
    ParameterType { element: other, is_list: true }
}

/// What is added to `other`.
fn distance(other: SqlType) -> ParameterType {
    same(if other.is_point_in_time() || other == SqlType::Time { Interval } else { other })
}

/// What `other` is subtracted from, or added to, to give a time.
fn start(other: SqlType) -> ParameterType {
    same(if other == Interval { TimestampTz } else { other })
}

/// The other one of a time and an interval.
fn complement(other: SqlType) -> ParameterType {
    if other == Interval { start(other) } else { distance(other) }
}

fn range_offset(key: SqlType) -> ParameterType {
    same(if key.is_point_in_time() { Interval } else { Int8 })
}

fn factor(other: SqlType) -> ParameterType {
    same(if other == Interval { Float8 } else { other })
}

/// Whether the expression has no type of its own.
fn is_untyped(expr: &Expr) -> bool {
    parameter_index(expr).is_some()
        || matches!(expr, Expr::Value(literal) if matches!(literal.value, Value::Null | Value::SingleQuotedString(_)))
}

fn is_interval_literal(expr: &Expr) -> bool {
    match expr {
        Expr::Cast { data_type, .. } => ParameterType::of_cast(data_type) == Some(Interval.into()),
        other => matches!(other, Expr::Interval(_)),
    }
}

fn positional(args: &mut [FunctionArg]) -> Vec<&mut Expr> {
    let values = args.iter_mut().map_while(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    values.collect()
}

impl Rules {
    /// Collects the rules, and puts a [`PROBE`] around each expression whose type they need.
    pub(super) fn of(query: &mut Query) -> Self {
        let mut rules = Self::default();
        // The hooks never fail.
        let _ = visit_mut(NodeMut::Query(query), &mut rules);
        rules
    }

    fn fixed(&mut self, expr: &Expr, to: SqlType) {
        self.uses.extend(parameter_index(expr).map(|index| (index, Rule::Fixed(to.into()))));
    }

    fn follow(&mut self, parameters: &[usize], neighbour: &mut Expr, derive: Derive) {
        if parameters.is_empty() {
            return;
        }
        self.are_nested |= neighbour.to_string().contains('$');
        self.uses.extend(parameters.iter().map(|index| (*index, Rule::Probed(self.probes, derive))));
        *neighbour = operator(take(neighbour), PROBE, number(self.probes.into()));
        self.probes += 1;
    }

    /// If `expr` is a parameter, its type follows from that of `neighbour`.
    fn beside(&mut self, expr: &Expr, neighbour: &mut Expr, derive: Derive) {
        if let (Some(index), Some(other)) = (parameter_index(expr), parameter_index(neighbour)) {
            self.uses.push((index, Rule::Beside(other, derive)));
        } else if !is_untyped(neighbour) {
            self.follow(parameter_index(expr).as_slice(), neighbour, derive);
        }
    }

    /// The parameters among `operands` get the type of the first operand that has one.
    fn unify(&mut self, mut operands: Vec<&mut Expr>) {
        let parameters: Vec<usize> = operands.iter().filter_map(|operand| parameter_index(operand)).collect();
        if let Some(typed) = operands.iter_mut().find(|operand| !is_untyped(operand)) {
            self.follow(&parameters, typed, same);
        }
    }

    /// PostgreSQL reads `ts > now() - $1` as a comparison with a difference of times, and then refuses it.
    fn compare(&mut self, mut operands: Vec<&mut Expr>) {
        if !operands.iter().any(|operand| is_interval_literal(operand)) {
            operands.iter_mut().for_each(|operand| self.time_arithmetic(operand));
        }
        self.unify(operands);
    }

    /// Reads a sum or difference of times and intervals as one that gives a time.
    fn time_arithmetic(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Nested(inner) => self.time_arithmetic(inner),
            Expr::BinaryOp { left, op: Op::Plus, right } => {
                self.beside(left, right, complement);
                self.beside(right, left, complement);
            }
            Expr::BinaryOp { left, op: Op::Minus, right } => {
                self.beside(left, right, start);
                self.beside(right, left, distance);
            }
            _ => {}
        }
    }

    fn binary(&mut self, left: &mut Expr, op: &Op, right: &mut Expr) {
        let derive: Derive = match op {
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => {
                return self.compare(vec![left, right]);
            }
            Op::And | Op::Or => return [left, right].into_iter().for_each(|side| self.fixed(side, Bool)),
            Op::PGExp => return [left, right].into_iter().for_each(|side| self.fixed(side, Float8)),
            Op::Plus => distance,
            Op::Multiply | Op::Divide => factor,
            Op::Minus
            | Op::Modulo
            | Op::BitwiseAnd
            | Op::BitwiseOr
            | Op::PGBitwiseXor
            | Op::PGBitwiseShiftLeft
            | Op::PGBitwiseShiftRight => same,
            _ => return,
        };
        self.beside(left, right, derive);
        self.beside(right, left, derive);
    }

    fn frame(&mut self, window: &mut WindowSpec) {
        let Some(frame) = &window.window_frame else { return };
        for bound in std::iter::once(&frame.start_bound).chain(&frame.end_bound) {
            if let WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset)) =
                bound
            {
                match (frame.units, window.order_by.first_mut()) {
                    (WindowFrameUnits::Range, Some(key)) => self.beside(offset, &mut key.expr, range_offset),
                    _ => self.fixed(offset, Int8),
                }
            }
        }
    }

    fn call(&mut self, function: &mut Function) {
        if let Some(WindowType::WindowSpec(window)) = &mut function.over {
            self.frame(window);
        }
        let FunctionArguments::List(written) = &mut function.args else { return };
        for arg in &written.args {
            if let FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } = arg {
                match folded(name).as_str() {
                    "bucket_width" | "offset" => self.fixed(value, Interval),
                    "ts" | "origin" | "start" | "finish" => self.fixed(value, TimestampTz),
                    "years" | "months" | "weeks" | "days" | "hours" | "mins" => self.fixed(value, Int4),
                    "secs" => self.fixed(value, Float8),
                    _ => {}
                }
            }
        }
        let name = folded_parts(&function.name).pop().unwrap_or_default();
        let mut args = positional(&mut written.args);
        match (name.as_str(), args.as_mut_slice()) {
            (
                "coalesce" | "nullif" | "greatest" | "least" | "ifnull" | "nvl" | "mod" | "div" | "gcd"
                | "lcm" | "locf",
                _,
            ) => {
                return self.unify(args);
            }
            ("lag" | "lead", [value, _, default]) => self.beside(default, value, same),
            ("to_timestamp", [seconds]) => self.fixed(seconds, Float8),
            ("time_bucket_gapfill", [width, time, first, last]) => {
                self.beside(width, time, distance);
                self.beside(first, time, same);
                self.beside(last, time, same);
            }
            ("time_bucket" | "time_bucket_gapfill", [width, time, ..]) => self.beside(width, time, distance),
            _ => {}
        }
        if args.iter().any(|arg| parameter_index(arg).is_some())
            && let Some((_, types)) =
                SIGNATURES.iter().find(|(names, _)| names.split(' ').any(|known| known == name))
        {
            args.iter().zip(*types).for_each(|(arg, to)| self.fixed(arg, *to));
        }
    }
}

impl VisitorMut for Rules {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        if let SetExpr::Values(values) = &mut *query.body {
            let mut rows: Vec<_> = values.rows.iter_mut().map(|row| row.content.iter_mut()).collect();
            loop {
                let column: Vec<&mut Expr> = rows.iter_mut().filter_map(Iterator::next).collect();
                if column.is_empty() {
                    break;
                }
                self.unify(column);
            }
        }
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            let counts = limit.iter().chain(offset.as_ref().map(|offset| &offset.value));
            counts.for_each(|count| self.fixed(count, Int8));
        }
        query.fetch.iter().flat_map(|fetch| &fetch.quantity).for_each(|count| self.fixed(count, Int8));
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        select.selection.iter().chain(&select.having).for_each(|condition| self.fixed(condition, Bool));
        ControlFlow::Continue(())
    }

    /// The only function in FROM is `generate_series`.
    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        let TableFactor::Table { args: Some(call), .. } = table else { return ControlFlow::Continue(()) };
        match positional(&mut call.args).as_mut_slice() {
            [first, last] => {
                self.fixed(first, Int8);
                self.fixed(last, Int8);
            }
            [first, last, step] => {
                self.beside(step, first, distance);
                self.beside(step, last, distance);
                self.beside(first, last, same);
                self.beside(last, first, same);
                self.beside(first, step, start);
                self.beside(last, step, start);
                self.fixed(first, TimestampTz);
                self.fixed(last, TimestampTz);
                self.fixed(step, Interval);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Cast { expr, data_type, .. } => {
                let cast =
                    parameter_index(expr).and_then(|index| Some((index, ParameterType::of_cast(data_type)?)));
                self.casts.extend(cast);
            }
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right),
            Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => {
                self.compare(vec![&mut **left, &mut **right]);
            }
            Expr::Between { expr, low, high, .. } => self.compare(vec![&mut **expr, &mut **low, &mut **high]),
            Expr::InList { expr, list, .. } => self.unify(std::iter::once(&mut **expr).chain(list).collect()),
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => match &mut **right {
                Expr::Array(array) => {
                    self.unify(std::iter::once(&mut **left).chain(&mut array.elem).collect())
                }
                array => {
                    self.beside(array, left, list);
                    self.uses.extend(parameter_index(array).map(|index| (index, Rule::Fixed(list(Text)))));
                }
            },
            Expr::Case { operand, conditions, else_result, .. } => {
                let (mut tests, mut results): (Vec<&mut Expr>, Vec<&mut Expr>) =
                    conditions.iter_mut().map(|when| (&mut when.condition, &mut when.result)).unzip();
                if let Some(operand) = operand.as_deref_mut() {
                    tests.insert(0, operand);
                    self.unify(tests);
                } else {
                    tests.iter().for_each(|test| self.fixed(test, Bool));
                }
                results.extend(else_result.as_deref_mut());
                self.unify(results);
            }
            Expr::Function(function) => self.call(function),
            Expr::UnaryOp { op: UnaryOperator::Not, expr }
            | Expr::IsTrue(expr)
            | Expr::IsNotTrue(expr)
            | Expr::IsFalse(expr)
            | Expr::IsNotFalse(expr) => self.fixed(expr, Bool),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr }
            | Expr::Ceil { expr, .. }
            | Expr::Floor { expr, .. } => {
                self.fixed(expr, Float8);
            }
            Expr::Extract { expr, .. } => self.fixed(expr, TimestampTz),
            Expr::AtTimeZone { timestamp, time_zone } => {
                self.fixed(timestamp, TimestampTz);
                self.fixed(time_zone, Text);
            }
            // The only argument after FROM may be a pattern.
            Expr::Substring { substring_from, substring_for, special, .. }
                if *special || substring_for.is_some() =>
            {
                substring_from.iter().chain(&*substring_for).for_each(|number| self.fixed(number, Int4));
            }
            Expr::Overlay { overlay_from, overlay_for, .. } => {
                std::iter::once(&*overlay_from)
                    .chain(&*overlay_for)
                    .for_each(|number| self.fixed(number, Int4));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
