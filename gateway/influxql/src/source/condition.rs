//! Divides a filter into the parts that select tables, that the dialect evaluates, and that are evaluated for each point.

use model::invariant::Invariant as _;
use model::{ColumnDef, DataType, Result};
use query::ast::{self as sql, BinaryOp};

use super::cells::as_written;
use super::measurement::{Measurement, field_type};
use super::request::Read;
use super::tree;
use crate::plan::{join, mirrored};
use crate::scalar::{Expr, Filter, Key, Kind, Match, Regex, Test, Type, Value};
use crate::syntax::ast::{Comparison, Page};

/// The most tests that are translated. The time to plan a condition grows faster than its size.
const TRANSLATED_MAX: usize = 200;

/// The terms of a filter's outermost AND, for one measurement.
pub(super) struct Condition {
    /// Selects the tables of the retention policy.
    pub policy: Option<sql::Expr>,
    /// The terms that read no field.
    pub tables: Option<Filter>,
    /// Those of them that the dialect can evaluate.
    pub translated_tables: Vec<sql::Expr>,
    /// Whether that is all of them.
    pub is_tables_translated: bool,
    /// The terms with fields that the dialect evaluates.
    pub translated_points: Vec<sql::Expr>,
    /// The other terms with fields.
    pub points: Option<Filter>,
}

impl Condition {
    /// `SLIMIT` and `SOFFSET` count the series that tests of tags alone do not rule out.
    pub fn of_read(read: Read<'_>) -> Result<Self> {
        let Read { measurement, filter, .. } = read;
        let mut condition = Self::new(measurement, filter)?;
        if read.series != Page::default() {
            let counted = Filter { test: of_tags(&filter.test, &filter.keys), ..filter.clone() };
            let mut translator = Translator { measurement, keys: &filter.keys, left: TRANSLATED_MAX };
            let translated = translator.test(&counted.test)?;
            if condition.tables.as_ref().is_some_and(|tables| has_row_test(&tables.test)) {
                condition.points = Some(filter.clone());
            }
            condition.is_tables_translated = translated.is_some();
            condition.tables = (!matches!(counted.test, Test::Constant(true))).then_some(counted);
            condition.translated_tables = Vec::from_iter(translated.filter(|_| condition.tables.is_some()));
        }
        Ok(condition)
    }

    pub fn new(measurement: &Measurement, filter: &Filter) -> Result<Self> {
        let terms: &[Test] = match &filter.test {
            Test::Constant(true) => &[],
            Test::And(terms) => terms.as_slice(),
            term => std::slice::from_ref(term),
        };
        let mut translator = Translator { measurement, keys: &filter.keys, left: TRANSLATED_MAX };
        let (mut tables, mut translated_tables) = (Vec::new(), Vec::new());
        let (mut points, mut translated_points) = (Vec::new(), Vec::new());
        for term in terms {
            match (reads_field(term, &filter.keys), translator.test(term)?) {
                (true, Some(translated)) => translated_points.push(translated),
                (true, None) => points.push(term.clone()),
                (false, translated) => {
                    tables.push(term.clone());
                    translated_tables.extend(translated);
                }
            }
        }
        let part = |terms: Vec<Test>| {
            let keys = (!terms.is_empty()).then(|| filter.keys.clone())?;
            Some(Filter { keys, test: Test::And(terms), rules: filter.rules })
        };
        Ok(Self {
            policy: in_policy(measurement),
            is_tables_translated: translated_tables.len() == tables.len(),
            tables: part(tables),
            translated_tables,
            translated_points,
            points: part(points),
        })
    }
}

/// The test without the parts that InfluxDB evaluates for each point.
fn of_tags(test: &Test, keys: &[Key]) -> Test {
    let all = |tests: &[Test]| tests.iter().map(|test| of_tags(test, keys)).collect();
    let is_tag = |expr: &Expr| matches!(expr, Expr::Key(_)) && !has_field(expr, keys);
    match test {
        Test::And(tests) => join(all(tests), false),
        Test::Or(tests) => join(all(tests), true),
        Test::Row(Expr::Comparison { left, right, .. }) if is_tag(left) && is_tag(right) => test.clone(),
        Test::Row(_) => Test::Constant(true),
        Test::Constant(_) | Test::Tag(..) | Test::Measurement(_) => test.clone(),
    }
}

fn has_row_test(test: &Test) -> bool {
    match test {
        Test::And(tests) | Test::Or(tests) => tests.iter().any(has_row_test),
        _ => matches!(test, Test::Row(_)),
    }
}

fn reads_field(test: &Test, keys: &[Key]) -> bool {
    match test {
        Test::Constant(_) | Test::Tag(..) | Test::Measurement(_) => false,
        Test::And(tests) | Test::Or(tests) => tests.iter().any(|test| reads_field(test, keys)),
        Test::Row(expr) => has_field(expr, keys),
    }
}

fn has_field(expr: &Expr, keys: &[Key]) -> bool {
    match expr {
        Expr::Literal(_) | Expr::Call(_) => false,
        Expr::Key(index) => keys.get(*index).is_some_and(|key| matches!(key.kind, Kind::Field(_))),
        Expr::Arithmetic { left, right, .. } | Expr::Comparison { left, right, .. } => {
            has_field(left, keys) || has_field(right, keys)
        }
        Expr::Matches { operand, .. } => has_field(operand, keys),
        Expr::Math { arguments: operands, .. } | Expr::And(operands) | Expr::Or(operands) => {
            operands.iter().any(|operand| has_field(operand, keys))
        }
    }
}

/// Translates the tests that mean the same in the dialect. Nothing negates them, so NULL acts as false.
struct Translator<'a> {
    measurement: &'a Measurement,
    keys: &'a [Key],
    left: usize,
}

impl Translator<'_> {
    fn test(&mut self, test: &Test) -> Result<Option<sql::Expr>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        Ok(match test {
            Test::Constant(holds) => Some(tree::constant(*holds)),
            Test::And(tests) => self.join(BinaryOp::And, tests)?,
            Test::Or(tests) => self.join(BinaryOp::Or, tests)?,
            Test::Tag(index, test) => self.tag(*index, test)?,
            Test::Row(Expr::Comparison { operator, left, right }) => match (&**left, &**right) {
                (Expr::Key(index), Expr::Literal(value)) => self.compare(*index, *operator, value)?,
                (Expr::Literal(value), Expr::Key(index)) => {
                    self.compare(*index, mirrored(*operator), value)?
                }
                _ => None,
            },
            Test::Row(Expr::Matches { operand, regex, negated }) => match **operand {
                Expr::Key(index) => {
                    let column = self.measurement.field(self.key(index)?);
                    column.and_then(|column| matching(column, regex, *negated))
                }
                _ => None,
            },
            Test::Measurement(_) | Test::Row(_) => None,
        })
    }

    fn tag(&self, index: usize, test: &Match) -> Result<Option<sql::Expr>> {
        if matches!(test, Match::Regex { regex, .. } if regex.dialect_text().is_none()) {
            return Ok(None);
        }
        let passes_missing = test.holds("")?;
        let Some(tag) = self.measurement.tag(&self.key(index)?.name) else {
            return Ok(Some(tree::constant(passes_missing)));
        };
        let present = match test {
            Match::OneOf { values, negated } => {
                let mut values = values.iter().map(String::as_str);
                tag.data_type.is_string().then(|| tree::in_list(tree::column(tag), &mut values, *negated))
            }
            Match::Regex { regex, negated } => matching(tag, regex, *negated),
        };
        Ok(present.map(|present| if passes_missing { or_null(tag, present) } else { present }))
    }

    fn join(&mut self, op: BinaryOp, tests: &[Test]) -> Result<Option<sql::Expr>> {
        let terms: Result<Option<Vec<sql::Expr>>> = tests.iter().map(|test| self.test(test)).collect();
        Ok(terms?.and_then(|terms| tree::join(op, terms)))
    }

    fn compare(&self, index: usize, operator: Comparison, value: &Value) -> Result<Option<sql::Expr>> {
        let key = self.key(index)?;
        let Kind::Field(wanted) = key.kind else { return Ok(None) };
        let is_comparable = match value.data_type() {
            Some(given) if given.is_numeric() => wanted.is_numeric(),
            given => given == Some(wanted) && matches!(operator, Comparison::Equal | Comparison::NotEqual),
        };
        let Some(column) = self.measurement.field(key).filter(|_| is_comparable) else {
            return Ok(Some(tree::constant(false)));
        };
        let literal = literal(column.data_type, wanted, value);
        Ok(literal.map(|value| tree::binary(tree::column(column), op(operator), sql::Expr::Literal(value))))
    }

    fn key(&self, index: usize) -> Result<&Key> {
        self.keys.get(index).invariant("a test reads a key of its filter")
    }
}

/// `value`, if the dialect compares a column of type `stored` with it as InfluxDB compares a field of type `wanted`.
fn literal(stored: DataType, wanted: Type, value: &Value) -> Option<model::Value> {
    if field_type(stored) != wanted {
        return None;
    }
    let number = value.as_f64().filter(|number| number.is_finite());
    match (stored, value) {
        (DataType::Bool, Value::Boolean(flag)) => Some(model::Value::Bool(*flag)),
        (_, Value::String(text)) if stored.is_string() => Some(model::Value::Text(text.to_string())),
        (_, Value::Integer(integer)) if stored.is_integer() => Some(model::Value::Int(*integer)),
        (_, Value::Float(_)) if stored.is_integer() => number.map(model::Value::Double),
        (DataType::Double, _) => number.map(model::Value::Double),
        (DataType::Float, _) => number.filter(|number| is_single(*number)).map(model::Value::Double),
        _ => None,
    }
}

/// Whether a FLOAT can have these digits. The dialect rounds any other number before it compares.
#[expect(clippy::cast_possible_truncation, reason = "the result shows whether digits were lost")]
fn is_single(number: f64) -> bool {
    as_written(number as f32) == number
}

fn matching(column: &ColumnDef, regex: &Regex, negated: bool) -> Option<sql::Expr> {
    let text = regex.dialect_text().filter(|text| !text.is_empty() && column.data_type.is_string())?;
    let pattern = Box::new(sql::Expr::Literal(model::Value::Text(text.to_owned())));
    Some(sql::Expr::Match { expr: Box::new(tree::column(column)), negated, pattern })
}

fn or_null(tag: &ColumnDef, test: sql::Expr) -> sql::Expr {
    tree::binary(tree::is_null(tree::column(tag), false), BinaryOp::Or, test)
}

/// Selects the tables of the measurement's retention policy. `None` if those are all.
///
/// A table has the name of the untagged policy if it was created before SQL gave the policy that name.
pub(super) fn in_policy(measurement: &Measurement) -> Option<sql::Expr> {
    let (tag, policy) = (measurement.policy_tag()?, measurement.policy.as_deref()?);
    let default = policy.is_empty().then(|| measurement.database.options.untagged_policy_name());
    let named = tree::in_list(tree::column(tag), &mut std::iter::once(policy).chain(default), false);
    Some(if policy.is_empty() { or_null(tag, named) } else { named })
}

fn op(operator: Comparison) -> BinaryOp {
    match operator {
        Comparison::Equal => BinaryOp::Eq,
        Comparison::NotEqual => BinaryOp::NotEq,
        Comparison::Less => BinaryOp::Lt,
        Comparison::LessOrEqual => BinaryOp::LtEq,
        Comparison::Greater => BinaryOp::Gt,
        Comparison::GreaterOrEqual => BinaryOp::GtEq,
    }
}
