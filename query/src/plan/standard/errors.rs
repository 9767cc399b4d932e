//! Converts DataFusion's errors about a standard query to ours.
//!
//! DataFusion has one kind of error for all mistakes in a query, so these are told apart by their text. Tests cover
//! each case, and an unknown text still gives an error about the query.

use std::sync::LazyLock;

use compute::error::{from_datafusion, plain_text};
use compute::function::{self, standard};
use datafusion::common::{Column, DataFusionError, SchemaError};
use model::{Code, Error, Place};
use regex::Regex;
use sql::ast::StandardQuery;
use sql::visitor::{Node, for_each_expr};
use sqlparser::ast::{Expr, Spanned as _};

use super::names::{folded, folded_parts, shown_name};
use super::series;

pub(super) const DIALECT: &str =
    "this belongs to the TDengine dialect: run SET sql_dialect = 'tdengine' first";
pub(super) const REPHRASE: &str =
    "write the query in another way; `tidemark manual sql/standard` lists what is supported";
const CAST: &str = "convert a value with CAST(value AS type)";

const PSEUDO_COLUMNS: [&str; 10] = [
    "_wstart",
    "_wend",
    "_wduration",
    "_qstart",
    "_qend",
    "_qduration",
    "_rowts",
    "_c0",
    "_irowts",
    "_isfilled",
];
/// The most column names in a hint.
const LISTED_COLUMNS_MAX: usize = 12;

/// A part of DataFusion's message in lower case, with the code and the hint that it gets. The first match counts.
const KINDS: &[(&str, Code, &str)] = &[
    (
        "must appear in the group by",
        Code::NotGroupBy,
        "add the column to GROUP BY, or put it into an aggregate",
    ),
    ("not allowed in the where", Code::NoAggregation, "use HAVING, or filter the result of a subquery"),
    ("cannot be nested", Code::NestedAggregates, "compute the inner one in a subquery"),
    ("order by column out of bounds", Code::OrderByPosition, "use a number from 1 to the number of columns"),
    ("order by index", Code::OrderByPosition, "use a number from 1 to the number of columns"),
    ("must appear in select list", Code::NotSelected, "add the expression to the select list"),
    ("number of columns", Code::ResultColumns, "give each part the same number of columns"),
    (
        "should only return one column",
        Code::ResultColumns,
        "select one column; there are no row values, so write EXISTS to compare several",
    ),
    ("incompatible inputs for", Code::ResultColumns, CAST),
    ("correlated", Code::NotSupported, "move the subquery to the select list or WHERE, or use a join"),
    ("no function matches", Code::ParameterType, CAST),
    ("inconsistent data type", Code::ParameterType, CAST),
    ("coerc", Code::ParameterType, CAST),
    ("cannot infer common", Code::ParameterType, CAST),
    ("but received", Code::ParameterType, CAST),
    ("non-boolean", Code::ParameterType, "use a condition, such as a comparison"),
    ("cannot automatically convert", Code::ParameterType, CAST),
    ("unsupported", Code::NotSupported, REPHRASE),
    ("not support", Code::NotSupported, REPHRASE),
];

/// Converts an error from planning or running a standard query.
pub(crate) fn standard_error(error: DataFusionError) -> Error {
    let first = error.iter().next().unwrap_or(&error);
    match first.find_root() {
        DataFusionError::SchemaError(inner, _) => schema_error(inner),
        DataFusionError::Plan(text) => match unknown_function(text) {
            Some(error) => error,
            None => classified(text, Code::Syntax),
        },
        DataFusionError::SQL(inner, _) => classified(&inner.to_string(), Code::Syntax),
        DataFusionError::NotImplemented(text) => not_implemented(text),
        // DataFusion reports many queries that it cannot plan in this way.
        DataFusionError::Internal(text) => classified(text, Code::NotSupported),
        _ => from_datafusion(error),
    }
}

/// As [`standard_error`], with the place in `query` that the error is about, or else the start of the query.
pub(super) fn planning_error(error: DataFusionError, query: &StandardQuery) -> Error {
    let span = error.iter().next().and_then(|first| first.diagnostic()?.span).and_then(|span| {
        Some(Place { line: span.start.line.try_into().ok()?, column: span.start.column.try_into().ok()? })
    });
    let error = standard_error(error);
    let place = span.filter(|place| place.line > 0).or_else(|| mentioned_place(error.message(), query));
    error.or_at(place).or_at(query.place(query.query.span()))
}

/// The place of the first column, function or string of `query` that `message` names.
fn mentioned_place(message: &str, query: &StandardQuery) -> Option<Place> {
    let mentions = |name: &str| {
        [format!("'{name}'"), format!("'{name}(")].iter().any(|quoted| message.contains(quoted))
            || message.strip_suffix(name).is_some_and(|rest| rest.ends_with(": "))
    };
    let mut found = None;
    for_each_expr(Node::Query(&query.query), &mut |expr| {
        if found.is_some() {
            return;
        }
        let name = match expr {
            Expr::Identifier(ident) => Some(folded(ident)),
            Expr::CompoundIdentifier(parts) => Some(parts.iter().map(folded).collect::<Vec<_>>().join(".")),
            Expr::Function(function) => folded_parts(&function.name).pop(),
            Expr::Value(value) => value.clone().into_string(),
            Expr::TypedString(literal) => literal.value.clone().into_string(),
            _ => None,
        };
        found = name.is_some_and(|name| mentions(&name)).then(|| expr.span());
    });
    query.place(found?)
}

fn classified(text: &str, otherwise: Code) -> Error {
    static GROUPING: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r#"column "(.*?)" must appear in the GROUP BY"#).ok());
    let lower = text.to_lowercase();
    if lower.contains("cannot be larger than end bound") {
        return Error::not_supported("a frame that starts after its end").hint("swap its bounds");
    }
    let kind = KINDS.iter().find(|(part, ..)| lower.contains(part));
    let (code, hint) = kind.map_or((otherwise, REPHRASE), |(_, code, hint)| (*code, *hint));
    let column = GROUPING.as_ref().and_then(|pattern| pattern.captures(text)?.get(1));
    let call = text.split_once("No function matches").map(|(_, rest)| format!("no function matches{rest}"));
    match column {
        Some(column) => Error::with(code, shown_name(column.as_str())).hint(hint),
        None => Error::with(code, plain_text(call.as_deref().unwrap_or(text))).hint(hint),
    }
}

/// These messages often end with a dump of DataFusion's own structures.
fn not_implemented(text: &str) -> Error {
    let lower = text.to_lowercase();
    if ["subquery", "exists(", "outerreference", "setcomparison"].iter().any(|part| lower.contains(part)) {
        return Error::not_supported("a subquery in this position").hint("move it to WHERE, or use a join");
    }
    if lower.contains("retract_batch") {
        let error = Error::not_supported("this aggregate over a sliding frame");
        return error.hint("start the frame at UNBOUNDED PRECEDING");
    }
    if lower.contains("aggregatefunction") || lower.contains("windowfunction") {
        let hint = "compute it in a subquery, and use its result in the outer query";
        return Error::text(Code::NoAggregation, "an aggregate or window function is not allowed here")
            .hint(hint);
    }
    let detail = match text.strip_prefix("Unsupported ast node in sqltorel: ") {
        Some(dump) => {
            format!("an expression of the kind {}", dump.split([' ', '(']).next().unwrap_or_default())
        }
        None if lower.contains("datafusion") || lower.contains("exprplanner") => {
            "arrays, rows and maps".to_owned()
        }
        None => plain_text(text),
    };
    Error::not_supported(detail).hint(REPHRASE)
}

fn unknown_function(text: &str) -> Option<Error> {
    let (name, rest) = text.strip_prefix("Invalid function '")?.split_once('\'')?;
    let hint = match rest.split('\'').nth(1) {
        _ if name == series::NAME => {
            let hint = "it belongs in FROM: write SELECT * FROM generate_series(first, last [, step])";
            return Some(Error::not_supported(format_args!("'{name}' outside FROM")).hint(hint));
        }
        _ if standard::window(name).is_some() => {
            let error = Error::with(Code::Syntax, format_args!("'{name}' is a window function"));
            return Some(error.hint("add a window, such as OVER (ORDER BY ts)"));
        }
        _ if function::category(name).is_some() => DIALECT.to_owned(),
        _ if is_about_arrays(name) => {
            "arrays are not supported; string_agg joins values, and split_part takes text apart".to_owned()
        }
        Some(similar) => {
            format!("did you mean {similar}? `tidemark manual sql/standard-functions` lists the functions")
        }
        None => "`tidemark manual sql/standard-functions` lists the functions".to_owned(),
    };
    Some(Error::with(Code::FunctionNotExist, name).hint(hint))
}

fn is_about_arrays(function: &str) -> bool {
    function.split('_').any(|word| word == "array")
        || ["unnest", "cardinality", "generate_subscripts", "regexp_match", "regexp_matches"]
            .contains(&function)
}

fn schema_error(error: &SchemaError) -> Error {
    match error {
        SchemaError::FieldNotFound { field, valid_fields } => {
            Error::with(Code::InvalidColumn, field.flat_name()).hint(column_hint(field, valid_fields))
        }
        SchemaError::AmbiguousReference { field } => {
            Error::with(Code::AmbiguousColumn, shown_name(&field.name))
        }
        SchemaError::DuplicateQualifiedField { qualifier, name } => {
            Error::with(Code::AmbiguousColumn, format_args!("{qualifier}.{}", shown_name(name)))
                .hint("give each table and column its own alias")
        }
        SchemaError::DuplicateUnqualifiedField { name } => {
            Error::with(Code::DuplicateColumn, plain_text(name)).hint("give each column its own alias")
        }
    }
}

fn column_hint(missing: &Column, known: &[Column]) -> String {
    if PSEUDO_COLUMNS.contains(&missing.name.as_str()) {
        return DIALECT.to_owned();
    }
    let is_in_table = |column: &&Column| match (&missing.relation, &column.relation) {
        (Some(wanted), Some(table)) => wanted.resolved_eq(table),
        (wanted, _) => wanted.is_none(),
    };
    let mut names: Vec<&str> = Vec::new();
    for name in known.iter().filter(is_in_table).map(|column| shown_name(&column.name)) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let distance = |name: &str| {
        datafusion::common::utils::datafusion_strsim::levenshtein(
            &name.to_lowercase(),
            &missing.name.to_lowercase(),
        )
    };
    let closest = names.iter().map(|name| (distance(name), *name)).min();
    match (closest, &missing.relation) {
        (None, Some(table)) => format!("FROM has no table named {table}"),
        (None, None) => "the query has no FROM; a string needs single quotes".to_owned(),
        (Some((0, name)), _) => {
            format!("did you mean \"{name}\"? Names keep their case only in double quotes")
        }
        (Some((edits, name)), _) if edits * 3 <= name.len() => format!("did you mean {name}?"),
        (Some(_), _) => {
            let more = if names.len() > LISTED_COLUMNS_MAX { ", .." } else { "" };
            names.truncate(LISTED_COLUMNS_MAX);
            format!("the columns are {}{more}; a string needs single quotes", names.join(", "))
        }
    }
}
