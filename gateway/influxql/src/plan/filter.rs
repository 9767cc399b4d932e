//! Resolves the names in a condition, and separates tests of tags from tests of points.

use std::collections::{BTreeMap, BTreeSet};

use model::Result;
use model::invariant::{self, Invariant as _};

use super::constant::value_of;
use super::names::{Keys, Names};
use crate::scalar::{Expr, Filter, Key, Kind, Match, Math, Regexes, Rules, Test, Value};
use crate::syntax::ast::{self, Cast, Comparison, ExprKind, Literal};

/// The name by which a condition refers to the measurement.
const MEASUREMENT: &str = "_name";

/// `condition` is the rest of a [`super::Where`].
pub(super) fn resolve(
    condition: Option<&ast::Expr>,
    names: &Names<'_>,
    regexes: &dyn Regexes,
    rules: Rules,
) -> Result<Filter> {
    let mut resolver = Resolver { names, regexes, rules, keys: Keys::default() };
    let test = condition.map_or(Ok(Test::Constant(true)), |condition| resolver.test(condition))?;
    Ok(Filter { keys: resolver.keys.into_list(), test, rules })
}

struct Resolver<'a> {
    names: &'a Names<'a>,
    regexes: &'a dyn Regexes,
    rules: Rules,
    keys: Keys,
}

impl Resolver<'_> {
    fn test(&mut self, expr: &ast::Expr) -> Result<Test> {
        match &expr.kind {
            ExprKind::Literal(Literal::Boolean(holds)) => return Ok(Test::Constant(*holds)),
            ExprKind::And(operands) | ExprKind::Or(operands) => {
                let tests = operands.iter().map(|operand| self.test(operand)).collect::<Result<_>>()?;
                return Ok(join(tests, matches!(expr.kind, ExprKind::Or(_))));
            }
            ExprKind::Comparison { operator, left, right } => {
                match (self.tag(left), self.tag(right), &left.kind, &right.kind) {
                    (Some(tag), _, _, ExprKind::Literal(Literal::String(value)))
                    | (_, Some(tag), ExprKind::Literal(Literal::String(value)), _) => {
                        return Ok(self.compare_tag(tag, *operator, value));
                    }
                    // Two tags are equal only if the series has both.
                    (Some(left), Some(right), ..) if *operator == Comparison::NotEqual => {
                        let [left, right] =
                            [left, right].map(|tag| self.compare_tag(tag, Comparison::Equal, ""));
                        return Ok(Test::Or(vec![left, right, Test::Row(self.expr(expr)?)]));
                    }
                    _ => {}
                }
            }
            ExprKind::Matches { operand, regex, negated } => {
                if let Some(tag) = self.tag(operand) {
                    let (regex, negated) = (self.regexes.compile(regex)?, *negated);
                    let test = match regex.literals().cloned() {
                        Some(values) => Match::OneOf { values, negated },
                        None => Match::Regex { regex, negated },
                    };
                    return Ok(self.test_tag(tag, test));
                }
            }
            _ => {}
        }
        self.expr(expr).map(Test::Row)
    }

    /// The key of a name. `None` for a tag that is cast to `field`.
    fn key(&self, name: &str, cast: Option<Cast>) -> Option<Key> {
        if cast == Some(Cast::Field) && self.names.kind(name) == Kind::Tag {
            return None;
        }
        let mut key = self.names.key(name, cast);
        if key.kind == Kind::Unknown {
            key.kind = Kind::Tag;
        }
        Some(key)
    }

    /// The key, if the expression is a tag of a measurement. In a subquery's rows, tags are compared like fields.
    fn tag(&self, expr: &ast::Expr) -> Option<Key> {
        match &expr.kind {
            ExprKind::Name { name, cast } if self.rules == Rules::PointFilter => {
                self.key(name, *cast).filter(|key| key.kind == Kind::Tag)
            }
            _ => None,
        }
    }

    fn compare_tag(&mut self, tag: Key, operator: Comparison, value: &str) -> Test {
        let negated = match operator {
            Comparison::Equal => false,
            Comparison::NotEqual => true,
            _ => return Test::Constant(false),
        };
        self.test_tag(tag, Match::OneOf { values: BTreeSet::from([value.to_owned()]), negated })
    }

    fn test_tag(&mut self, tag: Key, test: Match) -> Test {
        if tag.name == MEASUREMENT { Test::Measurement(test) } else { Test::Tag(self.keys.index(tag), test) }
    }

    fn expr(&mut self, expr: &ast::Expr) -> Result<Expr> {
        Ok(match &expr.kind {
            ExprKind::Literal(literal) => Expr::Literal(value_of(literal)),
            ExprKind::Name { name, cast } => match self.key(name, *cast) {
                Some(key) => Expr::Key(self.keys.index(key)),
                None => Expr::Literal(Value::Null),
            },
            ExprKind::Call { name, arguments } => Expr::Math {
                function: Math::named(name).invariant("a condition calls only mathematics")?,
                arguments: self.all(arguments)?,
            },
            ExprKind::Arithmetic { operator, left, right } => {
                Expr::Arithmetic { operator: *operator, left: self.boxed(left)?, right: self.boxed(right)? }
            }
            ExprKind::Comparison { operator, left, right } => {
                Expr::Comparison { operator: *operator, left: self.boxed(left)?, right: self.boxed(right)? }
            }
            ExprKind::Matches { operand, regex, negated } => Expr::Matches {
                operand: self.boxed(operand)?,
                regex: self.regexes.compile(regex)?,
                negated: *negated,
            },
            ExprKind::And(operands) => Expr::And(self.all(operands)?),
            ExprKind::Or(operands) => Expr::Or(self.all(operands)?),
            ExprKind::Wildcard(_) | ExprKind::Regex(_) => {
                return Err(invariant::broken("a condition has no wildcard"));
            }
        })
    }

    fn boxed(&mut self, expr: &ast::Expr) -> Result<Box<Expr>> {
        self.expr(expr).map(Box::new)
    }

    fn all(&mut self, exprs: &[ast::Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }
}

/// Joins tests with `OR` if `any`, and else with `AND`. Drops constants, and makes one list of each tag's alternatives.
pub(crate) fn join(tests: Vec<Test>, any: bool) -> Test {
    let mut lists = BTreeMap::<usize, BTreeSet<String>>::new();
    let mut others = Vec::new();
    for test in tests {
        match test {
            Test::Constant(holds) if holds == any => return Test::Constant(any),
            Test::Constant(_) => {}
            Test::Tag(index, Match::OneOf { values, negated }) if negated != any => {
                lists.entry(index).or_default().extend(values);
            }
            other => others.push(other),
        }
    }
    let lists =
        lists.into_iter().map(|(index, values)| Test::Tag(index, Match::OneOf { values, negated: !any }));
    let mut tests: Vec<Test> = lists.chain(others).collect();
    match (tests.len(), any) {
        (0 | 1, _) => tests.pop().unwrap_or(Test::Constant(!any)),
        (_, true) => Test::Or(tests),
        (_, false) => Test::And(tests),
    }
}
