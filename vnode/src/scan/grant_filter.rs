//! Translates the condition of a grant for the tag index and the lookup by name.
//!
//! [`TagCondition::matches`] defines the result. What has no exact translation is left to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_schema::{DataType, Field, Schema};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, Operator, binary_expr, col, lit};
use model::grant::{Comparison, Constant, Operand, TagCondition};
use model::{ColumnDef, ColumnId, Precision, TableSchema};
use query::expr::physical_expr;
use query::source::{self, TableFilter};

/// The only column of a condition on one tag.
const TAG: &str = "tag";

/// Filters without a predicate, which together keep every child that matches. One whose
/// [`tags_suffice`](TableFilter::tags_suffice) keeps no other.
pub(super) fn filters(condition: &TagCondition, schema: &TableSchema) -> Vec<TableFilter> {
    let filters = Vec::from_iter(alternatives(condition, schema).into_iter().map(|it| filter(it, schema)));
    if filters.iter().any(|filter| filter.names.is_none() && filter.tags.is_empty()) {
        // One look at every child serves all alternatives.
        return vec![TableFilter { tags_suffice: false, ..TableFilter::all() }];
    }
    filters
}

/// The operands of OR that can match. Those on a single tag stay together, so that they take one search.
fn alternatives<'c>(condition: &'c TagCondition, schema: &TableSchema) -> Vec<&'c TagCondition> {
    match condition {
        _ if !condition.can_match(schema) => Vec::new(),
        TagCondition::Or { terms } if on_one_tag(condition, schema).is_none() => {
            terms.iter().flat_map(|term| alternatives(term, schema)).collect()
        }
        _ => vec![condition],
    }
}

fn conjuncts(condition: &TagCondition) -> Vec<&TagCondition> {
    match condition {
        TagCondition::And { terms } => terms.iter().flat_map(conjuncts).collect(),
        _ => vec![condition],
    }
}

fn filter(condition: &TagCondition, schema: &TableSchema) -> TableFilter {
    let conjuncts = conjuncts(condition);
    if let Some(names) = conjuncts.iter().find_map(|conjunct| names(conjunct)) {
        return TableFilter { names: Some(names), tags_suffice: false, ..TableFilter::all() };
    }
    let mut filter = TableFilter::all();
    let mut by_tag: BTreeMap<ColumnId, (&ColumnDef, Expr)> = BTreeMap::new();
    for conjunct in conjuncts {
        let Some((tag, expr)) = on_one_tag(conjunct, schema) else {
            filter.tags_suffice = false;
            continue;
        };
        let earlier = by_tag.remove(&tag.id).map(|(_, earlier)| earlier);
        by_tag.insert(tag.id, (tag, earlier.into_iter().fold(expr, Expr::and)));
    }
    for (tag, expr) in by_tag.into_values() {
        let schema = Arc::new(Schema::new(vec![Field::new(TAG, arrow_type(tag), true)]));
        match DFSchema::try_from(Arc::clone(&schema)).and_then(|columns| physical_expr(&expr, &columns)) {
            Ok(predicate) => filter.tags.push(source::TagCondition { tag: tag.id, predicate, schema }),
            Err(_) => filter.tags_suffice = false,
        }
    }
    filter
}

/// The tables that `condition` lists by name.
fn names(condition: &TagCondition) -> Option<Vec<String>> {
    let values = match condition {
        TagCondition::Compare { operand: Operand::TableName, comparison: Comparison::Eq, value } => {
            std::slice::from_ref(value)
        }
        TagCondition::In { operand: Operand::TableName, values } => values,
        _ => return None,
    };
    let name = |value: &Constant| if let Constant::Text(name) = value { Some(name.clone()) } else { None };
    Some(values.iter().filter_map(name).collect())
}

/// The tag that `condition` reads and an equivalent expression, if it reads nothing else.
fn on_one_tag<'s>(condition: &TagCondition, schema: &'s TableSchema) -> Option<(&'s ColumnDef, Expr)> {
    let &[name] = condition.tags().as_slice() else { return None };
    let (_, tag) = schema.tag(name).filter(|_| condition.can_match(schema))?;
    Some((tag, expr(condition, &arrow_type(tag))?))
}

/// `None` if it reads the table's name, or is not worth translating.
fn expr(condition: &TagCondition, tag: &DataType) -> Option<Expr> {
    let joined = |terms: &[TagCondition], join: fn(Expr, Expr) -> Expr| {
        terms.iter().map(|term| expr(term, tag)).collect::<Option<Vec<_>>>()?.into_iter().reduce(join)
    };
    match condition {
        TagCondition::And { terms } => joined(terms, Expr::and),
        TagCondition::Or { terms } => joined(terms, Expr::or),
        TagCondition::Compare { operand: Operand::TableName, .. }
        | TagCondition::In { operand: Operand::TableName, .. }
        | TagCondition::Like { operand: Operand::TableName, .. } => None,
        TagCondition::Compare { comparison: Comparison::Eq, value, .. } => {
            Some(is_any_of(std::slice::from_ref(value), tag))
        }
        TagCondition::In { values, .. } => Some(is_any_of(values, tag)),
        TagCondition::Compare { comparison, value, .. } => {
            let is_ordered = *tag == DataType::Utf8 || !matches!(value, Constant::Text(_));
            let value = equal_value(value, tag).filter(|_| is_ordered || *comparison == Comparison::NotEq)?;
            Some(binary_expr(col(TAG), operator(*comparison), lit(value)))
        }
        TagCondition::Like { pattern, .. } if *tag == DataType::Utf8 => {
            // Arrow has other rules for a backslash that escapes nothing.
            (!pattern.contains('\\')).then(|| col(TAG).like(lit(pattern.as_str())))
        }
        TagCondition::Like { .. } => Some(lit(false)),
    }
}

fn is_any_of(values: &[Constant], tag: &DataType) -> Expr {
    let values = Vec::from_iter(values.iter().filter_map(|value| equal_value(value, tag)).map(lit));
    match values.as_slice() {
        [] => lit(false),
        [value] => col(TAG).eq(value.clone()),
        _ => col(TAG).in_list(values, false),
    }
}

/// The value of a tag that equals `constant`, if its type has one.
fn equal_value(constant: &Constant, tag: &DataType) -> Option<ScalarValue> {
    let value = match constant {
        Constant::Bool(value) if *tag == DataType::Boolean => ScalarValue::from(*value),
        Constant::Int(value) if tag.is_integer() => ScalarValue::from(*value),
        Constant::UInt(value) if tag.is_integer() => ScalarValue::from(*value),
        Constant::Text(text) => {
            // A cast also reads `07` and `yes`, which are not the text of any value.
            let value = ScalarValue::from(text.as_str()).cast_to(tag).ok()?;
            return (value.to_string() == *text && !value.is_null()).then_some(value);
        }
        _ => return None,
    };
    value.cast_to(tag).ok()
}

const fn operator(comparison: Comparison) -> Operator {
    match comparison {
        Comparison::Eq => Operator::Eq,
        Comparison::NotEq => Operator::NotEq,
        Comparison::Lt => Operator::Lt,
        Comparison::LtEq => Operator::LtEq,
        Comparison::Gt => Operator::Gt,
        Comparison::GtEq => Operator::GtEq,
    }
}

/// The type in which queries index the tag too. No condition reads a timestamp, so any precision does.
fn arrow_type(tag: &ColumnDef) -> DataType {
    tag.data_type.arrow(Precision::Ms)
}
