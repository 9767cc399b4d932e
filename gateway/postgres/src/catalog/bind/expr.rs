//! Expressions other than calls.

use std::sync::Arc;

use sqlparser::ast::{self, AccessExpr, BinaryOperator, Subscript, TrimWhereField, UnaryOperator, Value};

use super::calls::call_arguments;
use super::{Binder, Constant, fold, settle, settled, syntax_error};
use crate::catalog::cast::{cast, needs_names};
use crate::catalog::datum::{Datum, unsupported};
use crate::catalog::patterns::Syntax;
use crate::catalog::plan::{Expr, Form, Kind, Operator, Test};
use crate::catalog::snapshot::{RELATIONS, Snapshot};
use crate::catalog::types::{
    self, BOOL, CHAR, Class, FLOAT8, INT2, INT4, INT8, OID, Oid, RECORD, REGCLASS, TEXT, UNKNOWN, XID,
};
use crate::errors::{PgError, PgResult};

const PARAMETERS_MAX: usize = u16::MAX as usize;
/// Fields and subscripts after one name.
const ACCESSES_MAX: usize = 4;
const SCHEMA_COLUMNS: [&str; 5] =
    ["nspname", "schemaname", "schema_name", "table_schema", "constraint_schema"];
const TABLE_COLUMNS: [&str; 3] = ["relname", "tablename", "table_name"];
/// The functions that are called without parentheses.
const SESSION_WORDS: [&str; 3] = ["current_schema", "current_role", "current_catalog"];

impl From<Operator> for Test {
    fn from(operator: Operator) -> Self {
        Self { operator, is_negated: false, is_schema: false }
    }
}

/// What a test is applied to, besides its first operand.
#[derive(Clone, Copy)]
enum Operands<'a> {
    /// Any of these.
    List(&'a [ast::Expr]),
    /// Any element of an array or subquery.
    Set(&'a ast::Expr),
    Subquery(&'a ast::Query),
    /// A pattern with its own escape character.
    Escaped(&'a ast::Expr, &'a Value),
}

impl Binder {
    pub(super) fn expr(&mut self, expr: &ast::Expr) -> PgResult<Expr> {
        self.descend()?;
        let bound = self.node(expr)?;
        self.depth -= 1;
        Ok(bound)
    }

    pub(super) fn exprs(&mut self, exprs: &[ast::Expr]) -> PgResult<Vec<Expr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    pub(super) fn typed(&mut self, expr: &ast::Expr, ty: Oid) -> PgResult<Expr> {
        let bound = self.expr(expr)?;
        self.coerce(bound, ty)
    }

    fn node(&mut self, expr: &ast::Expr) -> PgResult<Expr> {
        use ast::Expr as E;
        match expr {
            E::Identifier(name) => self.identifier(&fold(name)),
            E::CompoundIdentifier(parts) => self.qualified(&Vec::from_iter(parts)),
            E::CompoundFieldAccess { root, access_chain } => self.accesses(root, access_chain),
            E::Value(value) => self.literal(&value.value),
            E::Nested(inner) | E::Collate { expr: inner, .. } => self.expr(inner),
            E::Cast { expr, data_type, .. } => {
                let operand = self.expr(expr)?;
                self.cast_to(operand, data_type)
            }
            E::TypedString(typed) => {
                let operand = self.literal(&typed.value.value)?;
                self.cast_to(operand, &typed.data_type)
            }
            E::UnaryOp { op, expr } => self.unary(op, expr),
            E::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                self.connective(expr, op)
            }
            E::BinaryOp { left, op, right } => match test_of(op) {
                Some(test) => self.test(test, left, Operands::List(std::slice::from_ref(&**right))),
                None => self.operator(op, left, right),
            },
            E::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            E::Array(array) => {
                let elements = self.exprs(&array.elem)?;
                let (elements, ty) = self.unify(elements)?;
                Ok(Expr::new(Kind::Array(elements), types::array_of(ty)))
            }
            E::Tuple(fields) => Ok(Expr::new(Kind::Array(self.exprs(fields)?), RECORD)),
            E::Subquery(query) => self.subquery(Form::Scalar, query),
            E::Exists { subquery, negated } => Ok(negate(self.subquery(Form::Exists, subquery)?, *negated)),
            E::Function(function) => self.function(function),
            E::Position { expr, r#in } => self.call_with("strpos", &[r#in, expr]),
            E::Substring { expr, substring_from, substring_for, .. } => {
                self.substring(expr, substring_from.as_deref(), substring_for.as_deref())
            }
            E::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    _ => "btrim",
                };
                let removed = trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
                self.call_with(name, &Vec::from_iter([&**expr].into_iter().chain(removed)))
            }
            _ => self.predicate(expr),
        }
    }

    fn predicate(&mut self, expr: &ast::Expr) -> PgResult<Expr> {
        use ast::Expr as E;
        let equal = Test::from(Operator::Equal);
        let (bound, negated) = match expr {
            E::IsNull(operand) | E::IsUnknown(operand) => (self.is(operand, Datum::Null)?, false),
            E::IsNotNull(operand) | E::IsNotUnknown(operand) => (self.is(operand, Datum::Null)?, true),
            E::IsTrue(operand) => (self.is(operand, true.into())?, false),
            E::IsNotTrue(operand) => (self.is(operand, true.into())?, true),
            E::IsFalse(operand) => (self.is(operand, false.into())?, false),
            E::IsNotFalse(operand) => (self.is(operand, false.into())?, true),
            E::InList { expr, list, negated } => (self.test(equal, expr, Operands::List(list))?, *negated),
            E::InSubquery { expr, subquery, negated } => {
                (self.test(equal, expr, Operands::Subquery(subquery))?, *negated)
            }
            E::Between { expr, negated, low, high } => {
                let value = self.expr(expr)?;
                let (low, high) = (self.expr(low)?, self.expr(high)?);
                let below = self.compare(Operator::Less.into(), [value.clone(), low])?;
                let above = self.compare(Operator::Greater.into(), [value, high])?;
                (Expr::new(Kind::Or(vec![below, above]), BOOL), !negated)
            }
            E::AnyOp { left, compare_op, right, .. } | E::AllOp { left, compare_op, right } => {
                let test =
                    test_of(compare_op).ok_or_else(|| syntax_error("ANY and ALL need a comparison"))?;
                // A test holds for all elements if it fails for none.
                let is_all = matches!(expr, E::AllOp { .. });
                let test = Test { is_negated: test.is_negated != is_all, ..test };
                (self.test(test, left, Operands::Set(right))?, is_all)
            }
            E::Like { negated, any, expr: text, pattern, escape_char }
            | E::ILike { negated, any, expr: text, pattern, escape_char } => {
                let operator =
                    Operator::Matches { syntax: Syntax::Like, ignores_case: matches!(expr, E::ILike { .. }) };
                let operands =
                    if *any { Operands::Set(pattern) } else { pattern_of(pattern, escape_char.as_ref()) };
                (self.test(Test { is_negated: *negated, ..operator.into() }, text, operands)?, false)
            }
            E::SimilarTo { negated, expr, pattern, escape_char } => {
                let operator = Operator::Matches { syntax: Syntax::Similar, ignores_case: false };
                (self.test(operator.into(), expr, pattern_of(pattern, escape_char.as_ref()))?, *negated)
            }
            _ => (self.missing("this kind of expression".to_owned()), false),
        };
        Ok(negate(bound, negated))
    }

    /// An expression that fails if it is ever evaluated.
    pub(super) fn missing(&mut self, what: String) -> Expr {
        self.is_complete = false;
        Expr::new(Kind::Unsupported(what), UNKNOWN)
    }

    fn identifier(&mut self, name: &str) -> PgResult<Expr> {
        match self.column(None, name) {
            Err(_) if SESSION_WORDS.contains(&name) => self.call(name, Vec::new()),
            found => found,
        }
    }

    fn qualified(&mut self, parts: &[&ast::Ident]) -> PgResult<Expr> {
        match parts {
            [.., table, column] => self.column(Some(&fold(table)), &fold(column)),
            [name] => self.identifier(&fold(name)),
            [] => Err(syntax_error("a name is missing")),
        }
    }

    /// The column in the innermost SELECT that has it.
    pub(super) fn column(&mut self, table: Option<&str>, name: &str) -> PgResult<Expr> {
        for scope in self.scopes.iter().rev() {
            let visible = scope.items.iter().skip(scope.first_visible);
            let mut found =
                visible.filter(|item| table.is_none_or(|table| item.name == table)).filter_map(|item| {
                    let mut columns = item.columns.iter().enumerate();
                    match columns.find(|(_, column)| column.0 == name) {
                        Some((index, _)) if table.is_none() && item.merged.contains(&index) => None,
                        Some((index, column)) => Some(Expr::column(item.slot, index, column.1)),
                        None if name == "tableoid" => item.table.map(|oid| Expr::constant(oid.into(), OID)),
                        None if name == "xmin" => item.table.map(|_| Expr::constant(1.into(), XID)),
                        None => None,
                    }
                });
            if let Some(column) = found.next() {
                if found.next().is_some() {
                    return Err(PgError::new("42702", format!("column reference \"{name}\" is ambiguous"))
                        .hint("qualify it as table.column"));
                }
                self.used |= column.slots;
                return Ok(column);
            }
        }
        let name = table.map_or_else(|| format!("\"{name}\""), |table| format!("{table}.{name}"));
        Err(PgError::new("42703", format!("column {name} does not exist"))
            .hint("the system tables have the columns of PostgreSQL 15"))
    }

    /// A name or expression with fields and subscripts, as in `i.indkey[0]` or `(pair).x`.
    fn accesses(&mut self, root: &ast::Expr, chain: &[AccessExpr]) -> PgResult<Expr> {
        let mut parts: Vec<&ast::Ident> = match root {
            ast::Expr::Identifier(name) => vec![name],
            ast::Expr::CompoundIdentifier(parts) => parts.iter().collect(),
            _ => Vec::new(),
        };
        let mut rest = chain;
        while !parts.is_empty()
            && let [AccessExpr::Dot(ast::Expr::Identifier(name)), tail @ ..] = rest
        {
            parts.push(name);
            rest = tail;
        }
        if rest.len() > ACCESSES_MAX {
            return Err(unsupported("a chain of fields and subscripts"));
        }
        let mut value = if parts.is_empty() { self.expr(root)? } else { self.qualified(&parts)? };
        for access in rest {
            value = match access {
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    let index = self.expr(index)?;
                    self.call("[]", vec![value, index])?
                }
                AccessExpr::Dot(ast::Expr::Identifier(field)) if value.ty == RECORD => {
                    self.expanded_field(value, &fold(field))?
                }
                _ => self.missing("this field or slice".to_owned()),
            };
        }
        Ok(value)
    }

    fn literal(&mut self, value: &Value) -> PgResult<Expr> {
        let expr = match value {
            Value::Null => return Ok(Expr::constant(Datum::Null, UNKNOWN)),
            Value::Boolean(value) => return Ok(Expr::constant((*value).into(), BOOL)),
            Value::SingleQuotedString(text) => Expr::constant(text.into(), UNKNOWN),
            Value::Number(digits, _) => match (digits.parse::<i64>(), digits.parse::<f64>()) {
                (Ok(value), _) => {
                    Expr::constant(value.into(), if i32::try_from(value).is_ok() { INT4 } else { INT8 })
                }
                (_, Ok(value)) => {
                    // Standard mode has exact decimals.
                    self.is_complete = false;
                    Expr::constant(Datum::Float(value), FLOAT8)
                }
                _ => return Err(syntax_error("invalid number")),
            },
            Value::Placeholder(name) => self.parameter(name)?,
            _ => return Ok(self.missing("this kind of literal".to_owned())),
        };
        self.constants.push(Constant { expr: expr.clone(), is_table_name: false });
        Ok(expr)
    }

    fn parameter(&mut self, name: &str) -> PgResult<Expr> {
        let number = name.trim_start_matches('$').parse::<usize>().ok();
        let Some(number @ 1..=PARAMETERS_MAX) = number else {
            return Err(PgError::new("42P02", format!("there is no parameter {name}")));
        };
        self.parameters.resize(self.parameters.len().max(number), UNKNOWN);
        let ty = self.parameters.get(number - 1).copied().unwrap_or(UNKNOWN);
        self.is_complete &= types::class(ty) != Class::Other;
        Ok(Expr::new(Kind::Parameter(number - 1), ty))
    }

    fn cast_to(&mut self, operand: Expr, data_type: &ast::DataType) -> PgResult<Expr> {
        let name = data_type.to_string();
        let Some(ty) = types::named(&name) else { return Ok(self.missing(format!("the type {name}"))) };
        // Standard mode has exact decimals, and the other types.
        self.is_complete &= ty != types::NUMERIC && types::class(ty) != Class::Other;
        let length = name.split(['(', ')']).nth(1).and_then(|digits| digits.parse::<i32>().ok());
        let is_single = ["CHAR", "CHARACTER"].contains(&name.as_str());
        if let (types::VARCHAR | types::BPCHAR, Some(length)) = (ty, length.or(is_single.then_some(1))) {
            let cut = self.call("left", vec![operand, Expr::constant(length.into(), INT4)])?;
            return self.coerce(cut, ty);
        }
        self.coerce(operand, ty)
    }

    /// `expr` as the type `ty`. A parameter without a type gets this one.
    pub(super) fn coerce(&mut self, mut expr: Expr, ty: Oid) -> PgResult<Expr> {
        if let (Kind::Parameter(index), UNKNOWN) = (&*expr.kind, expr.ty)
            && let Some(known) = self.parameters.get_mut(*index)
        {
            *known = if *known == UNKNOWN { ty } else { *known };
            expr.ty = *known;
        }
        if ty == REGCLASS || types::element(ty) == Some(REGCLASS) {
            self.reads |= RELATIONS;
            self.note_table_name(&expr);
        }
        let class = types::class(ty);
        // A cast converts to its own type, so it must keep that, as in `'t'::regclass::oid`.
        let is_cast = matches!(*expr.kind, Kind::Cast(_));
        let is_alike = types::class(expr.ty) == class && class != Class::Other && !is_cast;
        if expr.ty == ty || (is_alike && !matches!(ty, CHAR | INT2 | INT4)) {
            // A vector that is cast to an array still starts at 0.
            return Ok(if types::is_vector(expr.ty) { expr } else { Expr { ty, ..expr } });
        }
        match &*expr.kind {
            Kind::Constant(value) if class != Class::Other && !needs_names(ty) && !needs_names(expr.ty) => {
                Ok(Expr::constant(cast(value, expr.ty, ty, &Snapshot::default())?, ty))
            }
            _ => Ok(Expr::new(Kind::Cast(expr.clone()), ty)),
        }
    }

    /// Notes that `expr` names a table, if it is a literal or parameter.
    pub(super) fn note_table_name(&mut self, expr: &Expr) {
        if matches!(*expr.kind, Kind::Constant(_) | Kind::Parameter(_)) {
            self.constants.push(Constant { expr: expr.clone(), is_table_name: true });
        }
    }

    /// The expressions in one type.
    pub(super) fn unify(&mut self, exprs: Vec<Expr>) -> PgResult<(Vec<Expr>, Oid)> {
        let ty = settled(exprs.iter().map(|expr| expr.ty).fold(UNKNOWN, types::common));
        Ok((exprs.into_iter().map(|expr| self.coerce(expr, ty)).collect::<PgResult<_>>()?, ty))
    }

    fn unary(&mut self, op: &UnaryOperator, operand: &ast::Expr) -> PgResult<Expr> {
        match op {
            UnaryOperator::Not => Ok(negate(self.typed(operand, BOOL)?, true)),
            UnaryOperator::Plus => self.expr(operand),
            UnaryOperator::Minus => {
                let operands = vec![Expr::constant(0.into(), INT2), self.expr(operand)?];
                self.call("-", operands)
            }
            _ => Ok(self.missing(format!("the operator {op}"))),
        }
    }

    /// A chain of AND or OR, which can be far longer than the limit on nesting.
    fn connective(&mut self, chain: &ast::Expr, op: &BinaryOperator) -> PgResult<Expr> {
        let (mut operands, mut rest) = (Vec::new(), chain);
        while let ast::Expr::BinaryOp { left, op: found, right } = rest
            && found == op
        {
            operands.push(&**right);
            rest = left;
        }
        operands.push(rest);
        let operands =
            operands.iter().rev().map(|operand| self.typed(operand, BOOL)).collect::<PgResult<_>>()?;
        Ok(Expr::new(if *op == BinaryOperator::And { Kind::And(operands) } else { Kind::Or(operands) }, BOOL))
    }

    fn operator(&mut self, op: &BinaryOperator, left: &ast::Expr, right: &ast::Expr) -> PgResult<Expr> {
        let (left, right) = (self.expr(left)?, self.expr(right)?);
        let is_array = [&left, &right].iter().any(|operand| types::element(operand.ty).is_some());
        let name = if is_array && *op == BinaryOperator::StringConcat {
            "array_cat".to_owned()
        } else {
            op.to_string()
        };
        self.call(&name, vec![left, right])
    }

    fn is(&mut self, operand: &ast::Expr, value: Datum) -> PgResult<Expr> {
        let operand = if value.is_null() { self.expr(operand)? } else { self.typed(operand, BOOL)? };
        Ok(Expr::new(Kind::Compare(Operator::Same.into(), [operand, Expr::constant(value, BOOL)]), BOOL))
    }

    /// Whether `left` passes `test` with any of the `operands`.
    fn test(&mut self, test: Test, left: &ast::Expr, operands: Operands<'_>) -> PgResult<Expr> {
        let only = if let Operands::List([only]) = operands { Some(only) } else { None };
        let is_schema = |expr: &ast::Expr| is_column(expr, &SCHEMA_COLUMNS);
        if let Some(right) = only
            && test.operator == Operator::Equal
            && is_schema(right)
            && !is_schema(left)
        {
            return self.test(test, right, Operands::List(std::slice::from_ref(left)));
        }
        let test = Test { is_schema: is_schema(left) && !only.is_some_and(is_schema), ..test };
        let first_constant = self.constants.len();
        let value = self.expr(left)?;
        let bound = self.test_operands(test, value, operands)?;
        if [left].into_iter().chain(only).any(|side| is_column(side, &TABLE_COLUMNS)) {
            self.constants.iter_mut().skip(first_constant).for_each(|constant| constant.is_table_name = true);
        }
        Ok(bound)
    }

    fn test_operands(&mut self, test: Test, value: Expr, operands: Operands<'_>) -> PgResult<Expr> {
        let set = match operands {
            Operands::List([only]) => {
                let other = self.expr(only)?;
                return self.compare(test, [value, other]);
            }
            Operands::List(list) => {
                let others = self.exprs(list)?;
                let tests = others.into_iter().map(|other| self.compare(test, [value.clone(), other]));
                return Ok(Expr::new(Kind::Or(tests.collect::<PgResult<_>>()?), BOOL));
            }
            Operands::Escaped(pattern, escape) => {
                let arguments = vec![self.expr(pattern)?, self.literal(escape)?];
                let pattern = self.call("like_escape", arguments)?;
                return self.compare(test, [value, pattern]);
            }
            Operands::Subquery(query) => self.subquery(Form::Set, query)?,
            Operands::Set(ast::Expr::Subquery(query)) => self.subquery(Form::Set, query)?,
            Operands::Set(array) => self.expr(array)?,
        };
        let element = types::element(set.ty).unwrap_or(UNKNOWN);
        let ty = settled(types::common(value.ty, element));
        let is_alike = element != UNKNOWN && types::class(element) == types::class(ty);
        let set = if is_alike { set } else { self.coerce(set, types::array_of(ty))? };
        Ok(Expr::new(Kind::Any(test, [self.comparable(value, ty)?, set]), BOOL))
    }

    pub(super) fn compare(&mut self, test: Test, [left, right]: [Expr; 2]) -> PgResult<Expr> {
        let ty = match test.operator {
            Operator::Matches { .. } => TEXT,
            _ => settled(types::common(left.ty, right.ty)),
        };
        Ok(Expr::new(Kind::Compare(test, [self.comparable(left, ty)?, self.comparable(right, ty)?]), BOOL))
    }

    /// Values of one class are compared without a cast, so that a column can still be looked up.
    fn comparable(&mut self, expr: Expr, ty: Oid) -> PgResult<Expr> {
        if expr.ty != UNKNOWN && types::class(expr.ty) == types::class(ty) {
            Ok(expr)
        } else {
            self.coerce(expr, ty)
        }
    }

    fn case(
        &mut self,
        operand: Option<&ast::Expr>,
        branches: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> PgResult<Expr> {
        let operand = operand.map(|operand| self.expr(operand)).transpose()?;
        let (mut conditions, mut results) = (Vec::new(), Vec::new());
        for branch in branches {
            let when = self.expr(&branch.condition)?;
            conditions.push(match &operand {
                Some(operand) => self.compare(Operator::Equal.into(), [operand.clone(), when])?,
                None => self.coerce(when, BOOL)?,
            });
            results.push(self.expr(&branch.result)?);
        }
        if let Some(otherwise) = otherwise {
            conditions.push(Expr::constant(true.into(), BOOL));
            results.push(self.expr(otherwise)?);
        }
        let (results, ty) = self.unify(results)?;
        Ok(Expr::new(Kind::Case(conditions.into_iter().zip(results).map(Into::into).collect()), ty))
    }

    pub(super) fn subquery(&mut self, form: Form, query: &ast::Query) -> PgResult<Expr> {
        let mut query = self.query(query)?;
        settle(&mut query);
        let ty = match (form, query.columns.as_slice()) {
            (Form::Exists, _) => BOOL,
            (Form::Scalar, [(_, ty)]) => *ty,
            (Form::Array | Form::Set, [(_, ty)]) => types::array_of(*ty),
            (Form::Set, _) => types::array_of(RECORD),
            _ => return Err(syntax_error("subquery must return only one column")),
        };
        Ok(Expr::new(Kind::Subquery(form, Arc::new(query)), ty))
    }

    fn substring(
        &mut self,
        text: &ast::Expr,
        from: Option<&ast::Expr>,
        count: Option<&ast::Expr>,
    ) -> PgResult<Expr> {
        let text = self.expr(text)?;
        let from = from.map_or_else(|| Ok(Expr::constant(1.into(), INT4)), |from| self.expr(from))?;
        let is_pattern = count.is_none() && matches!(*from.kind, Kind::Constant(Datum::Text(_)));
        let mut arguments = vec![text, from];
        arguments.extend(count.map(|count| self.expr(count)).transpose()?);
        self.call(if is_pattern { "textregexsubstr" } else { "substr" }, arguments)
    }
}

fn negate(expr: Expr, is_negated: bool) -> Expr {
    if is_negated { Expr::new(Kind::Not(expr), BOOL) } else { expr }
}

fn pattern_of<'a>(pattern: &'a ast::Expr, escape: Option<&'a ast::ValueWithSpan>) -> Operands<'a> {
    escape.map_or(Operands::List(std::slice::from_ref(pattern)), |escape| {
        Operands::Escaped(pattern, &escape.value)
    })
}

fn test_of(op: &BinaryOperator) -> Option<Test> {
    use BinaryOperator as B;
    let like = |ignores_case| Operator::Matches { syntax: Syntax::Like, ignores_case };
    let regex = |ignores_case| Operator::Matches { syntax: Syntax::Regex, ignores_case };
    let (operator, is_negated) = match op {
        B::Eq | B::NotEq => (Operator::Equal, *op == B::NotEq),
        B::Lt | B::GtEq => (Operator::Less, *op == B::GtEq),
        B::Gt | B::LtEq => (Operator::Greater, *op == B::LtEq),
        B::PGLikeMatch | B::PGNotLikeMatch => (like(false), *op == B::PGNotLikeMatch),
        B::PGILikeMatch | B::PGNotILikeMatch => (like(true), *op == B::PGNotILikeMatch),
        B::PGRegexMatch | B::PGRegexNotMatch => (regex(false), *op == B::PGRegexNotMatch),
        B::PGRegexIMatch | B::PGRegexNotIMatch => (regex(true), *op == B::PGRegexNotIMatch),
        B::Custom(words) => (Operator::Same, words == "IS DISTINCT FROM"),
        _ => return None,
    };
    Some(Test { operator, is_negated, is_schema: false })
}

/// Whether `expr` is a column with one of these names, possibly inside a few casts and calls such as `quote_ident`.
fn is_column(mut expr: &ast::Expr, names: &[&str]) -> bool {
    for _ in 0..ACCESSES_MAX {
        expr = match expr {
            ast::Expr::Identifier(name) => return names.contains(&fold(name).as_str()),
            ast::Expr::CompoundIdentifier(parts) => {
                return parts.last().is_some_and(|name| names.contains(&fold(name).as_str()));
            }
            ast::Expr::Nested(inner) | ast::Expr::Cast { expr: inner, .. } => inner,
            ast::Expr::Function(function) => match call_arguments(function).as_slice() {
                &[only] => only,
                _ => return false,
            },
            _ => return false,
        };
    }
    false
}
