//! Finds the conditions of a WHERE clause that a scan can be given after planning.

use arrow_schema::{DataType as Arrow, Field};
use compute::operator::scan::{ScanParameters, TagValues};
use compute::session::Session;
use compute::source::{Relation, RelationKind, TimeRange};
use datafusion::common::ScalarValue;
use model::{ColumnId, TableSchema};
use sql::ast::{ObjectName, Query};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, TableFactor, TableWithJoins, UnaryOperator, Value,
};

use super::time_bounds::{TimeColumn, unnested};
use crate::plan::standard::literals::string;
use crate::plan::standard::names::{folded, folded_parts};
use crate::plan::standard::syntax_nodes::binary;
use crate::plan::standard::types::TimeTypes;

const TBNAME: &str = "tbname";

/// The only child that a standard query can read of its only table, because WHERE requires `tbname = '..'`.
#[derive(Clone, Copy, Debug)]
pub struct SoleChild<'q> {
    /// The table in FROM.
    pub table: &'q ObjectName,
    name: &'q str,
}

impl<'q> SoleChild<'q> {
    /// `None` if `query` has no such condition.
    #[must_use]
    pub fn of(query: &'q Query) -> Option<Self> {
        let query = query.standard().filter(|query| query.query.with.is_none())?;
        let select = query.query.body.as_select()?;
        let ([table], [from]) = (query.tables.as_slice(), select.from.as_slice()) else { return None };
        let name = required_name(select.selection.as_ref()?, &Qualifier::of(from)?)?;
        Some(Self { table, name })
    }

    /// The name of the child, if `relation`, which the table has been resolved to, is a super table.
    #[must_use]
    pub fn name_in(self, relation: &Relation) -> Option<&'q str> {
        matches!(&relation.kind, RelationKind::Stable(stable) if has_tbname(&stable.schema))
            .then_some(self.name)
    }
}

fn required_name<'e>(condition: &'e Expr, qualifier: &Qualifier) -> Option<&'e str> {
    match unnested(condition) {
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            required_name(left, qualifier).or_else(|| required_name(right, qualifier))
        }
        other => match qualifier.equality(other)? {
            (column, [value]) if column == TBNAME => text(value),
            _ => None,
        },
    }
}

/// False if a column or tag has that name, and hides the name of the table.
fn has_tbname(schema: &TableSchema) -> bool {
    schema.columns.iter().chain(&schema.tags).all(|column| column.name != TBNAME)
}

/// The alias of the only table in FROM, or else the parts of its name.
struct Qualifier(Vec<String>);

impl Qualifier {
    /// `None` unless `from` is one table whose columns keep their names.
    fn of(from: &TableWithJoins) -> Option<Self> {
        match &from.relation {
            TableFactor::Table { name, alias, args: None, .. } if from.joins.is_empty() => match alias {
                Some(alias) => alias.columns.is_empty().then(|| Self(vec![folded(&alias.name)])),
                None => Some(Self(folded_parts(name))),
            },
            _ => None,
        }
    }

    /// The name of the table's column that `expr` is.
    fn column(&self, expr: &Expr) -> Option<String> {
        match unnested(expr) {
            Expr::Identifier(name) => Some(folded(name)),
            Expr::CompoundIdentifier(parts) => {
                let (name, qualifier) = parts.split_last()?;
                let qualifier: Vec<String> = qualifier.iter().map(folded).collect();
                self.0.ends_with(&qualifier).then(|| folded(name))
            }
            _ => None,
        }
    }

    /// The column and the values of `column = value` or `column IN (values)`.
    fn equality<'e>(&self, condition: &'e Expr) -> Option<(String, &'e [Expr])> {
        let (column, values) = match condition {
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                let with = |column: &Expr, value: &'e Expr| {
                    Some((self.column(column)?, std::slice::from_ref(value)))
                };
                return with(left, right).or_else(|| with(right, left));
            }
            Expr::InList { expr, list, negated: false } => (expr, list),
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => match &**right {
                Expr::Array(array) => (left, &array.elem),
                _ => return None,
            },
            _ => return None,
        };
        Some((self.column(column).filter(|_| !values.is_empty())?, values.as_slice()))
    }
}

/// Takes conditions out of the WHERE of a SELECT that reads one table.
pub(super) struct Extractor<'a> {
    qualifier: Qualifier,
    relation: &'a Relation,
    time: TimeColumn<'a>,
}

impl<'a> Extractor<'a> {
    /// `from` is the table `name`.
    pub(super) fn new(
        from: &'a TableWithJoins,
        name: &'a ObjectName,
        relation: &'a Relation,
        session: &'a Session,
        times: TimeTypes,
    ) -> Option<Self> {
        let column = relation.schema()?.columns.first().filter(|column| column.id == ColumnId::TIMESTAMP)?;
        let precision = relation.database.options.precision;
        let time = TimeColumn { from, table: name, name: &column.name, precision, session, times };
        Some(Self { qualifier: Qualifier::of(from)?, relation, time })
    }

    /// Moves what it can of `condition` into `parameters`, and returns the rest.
    pub(super) fn extract(&self, condition: Expr, parameters: &mut ScanParameters) -> Option<Expr> {
        match condition {
            Expr::Nested(inner) => self.extract(*inner, parameters).map(|rest| Expr::Nested(Box::new(rest))),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                match (self.extract(*left, parameters), self.extract(*right, parameters)) {
                    (Some(left), Some(right)) => Some(binary(left, BinaryOperator::And, right)),
                    (left, right) => left.or(right),
                }
            }
            other => match self.time_range(&other) {
                Some(range) => {
                    parameters.time = parameters.time.intersect(range);
                    None
                }
                None => self.select_children(&other, parameters).is_none().then_some(other),
            },
        }
    }

    fn time_range(&self, condition: &Expr) -> Option<TimeRange> {
        self.time
            .range(condition, &|expr| self.qualifier.column(expr).is_some_and(|name| name == self.time.name))
    }

    /// Adds `condition` to `parameters` if it lists names or tag values.
    fn select_children(&self, condition: &Expr, parameters: &mut ScanParameters) -> Option<()> {
        let RelationKind::Stable(stable) = &self.relation.kind else { return None };
        let (column, values) = self.qualifier.equality(condition)?;
        if column == TBNAME && has_tbname(&stable.schema) {
            let mut names: Vec<String> =
                values.iter().map(|value| text(value).map(str::to_owned)).collect::<Option<_>>()?;
            if let Some(earlier) = &parameters.names {
                names.retain(|name| earlier.contains(name));
            }
            parameters.names = Some(names);
            return Some(());
        }
        let tag = stable.schema.tags.iter().find(|tag| tag.name == column)?;
        let data_type = tag.data_type.arrow(self.time.precision);
        let value = |value: &Expr| match &data_type {
            Arrow::Utf8 if tag.data_type != model::DataType::Json => text(value).map(ScalarValue::from),
            // The cast fails if the tag cannot hold the number.
            to if to.is_integer() => ScalarValue::Int64(Some(integer(value)?)).cast_to(to).ok(),
            _ => None,
        };
        let values = values.iter().map(value).collect::<Option<_>>()?;
        parameters.tags.push(TagValues { tag: tag.id, field: Field::new(column, data_type, true), values });
        Some(())
    }
}

/// The value of a string, which may be cast to a text type without a length.
fn text(expr: &Expr) -> Option<&str> {
    match unnested(expr) {
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr,
            data_type: DataType::Text | DataType::Varchar(None),
            array: false,
            format: None,
        } => text(expr),
        other => string(other),
    }
}

/// The value of an integer that is written as a number or a string, and may be cast to a type that holds it.
fn integer(expr: &Expr) -> Option<i64> {
    match unnested(expr) {
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, false) | Value::SingleQuotedString(digits) => {
                digits.parse::<i64>().ok().filter(|number| number.to_string() == *digits)
            }
            _ => None,
        },
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if string(unnested(expr)).is_none() => {
            integer(expr).filter(|number| *number >= 0).map(|number| -number)
        }
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr,
            data_type,
            array: false,
            format: None,
        } => integer(expr).filter(|number| match data_type {
            DataType::SmallInt(None) | DataType::Int2(None) => i16::try_from(*number).is_ok(),
            DataType::Int(None) | DataType::Integer(None) | DataType::Int4(None) => {
                i32::try_from(*number).is_ok()
            }
            other => matches!(other, DataType::BigInt(None) | DataType::Int8(None)),
        }),
        _ => None,
    }
}
