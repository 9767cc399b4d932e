//! Syntax that standard mode refuses by name. DataFusion would ignore some of it, and read or write files for other.

use model::{Code, Error, Result};
use sqlparser::ast::{
    Distinct, Expr, GroupByExpr, JoinConstraint, JoinOperator, ObjectName, ObjectNamePart, OrderByKind,
    Query, Select, SetExpr, Spanned as _, TableAlias, TableFactor, TableWithJoins, Value, ValueWithSpan,
};
use sqlparser::tokenizer::Span;

use crate::ast::span_place;
use crate::parser::unsupported::NO_HYPERTABLES;
use crate::visitor::{Node, for_each_expr};

const NO_FILES: &str = "SQL cannot reach the server's files; load a file with tidemark import";
const NO_TRANSACTIONS: &str = "there are no transactions: each statement takes effect by itself";
const PREPARE_IN_CLIENT: &str = "prepare statements through the client's API";
/// Columns of a result.
const COLUMNS_MAX: usize = 4096;
/// Items of CUBE, which makes a grouping set of each subset. PostgreSQL has the same limit.
const CUBE_ITEMS_MAX: usize = 12;

/// Statements by their first words, each with a hint.
pub(super) const STATEMENTS: &[(&[&str], &str)] = &[
    (&["COPY"], NO_FILES),
    (&["CREATE", "EXTERNAL", "TABLE"], NO_FILES),
    (&["CREATE", "UNBOUNDED", "EXTERNAL", "TABLE"], NO_FILES),
    (&["CREATE", "OR", "REPLACE", "EXTERNAL", "TABLE"], NO_FILES),
    (&["CREATE", "FOREIGN", "TABLE"], NO_FILES),
    (&["CREATE", "EXTENSION"], "leave it out; time_bucket and super tables are built in"),
    (&["CREATE", "UNIQUE", "INDEX"], "leave it out, and declare PRIMARY KEY (time, device) in CREATE TABLE"),
    (&["UPDATE"], "insert the row again with the same timestamp"),
    (&["TABLE"], "write SELECT * FROM name"),
    (&["BEGIN"], NO_TRANSACTIONS),
    (&["START", "TRANSACTION"], NO_TRANSACTIONS),
    (&["COMMIT"], NO_TRANSACTIONS),
    (&["ROLLBACK"], NO_TRANSACTIONS),
    (&["LOCK", "TABLE"], NO_TRANSACTIONS),
    (&["PREPARE"], PREPARE_IN_CLIENT),
    (&["EXECUTE"], PREPARE_IN_CLIENT),
];

fn refuse(construct: impl std::fmt::Display, span: Span, hint: &str) -> Result<()> {
    Err(Error::not_supported(construct).or_at(span_place(span)).hint(hint))
}

fn row_locks() -> Error {
    Error::not_supported("FOR UPDATE and FOR SHARE").hint("remove the clause: queries take no locks")
}

/// The refusal for a syntax error at `word`, which follows `before`, if it begins a known construct.
pub(super) fn of_word(word: &str, before: &str) -> Option<Error> {
    let is_one_of = |words: &[&str]| words.iter().any(|known| word.eq_ignore_ascii_case(known));
    if is_one_of(&["ISNULL"]) {
        return Some(Error::not_supported("ISNULL").hint("write IS NULL"));
    }
    if before.eq_ignore_ascii_case("FOR") {
        return is_one_of(&["UPDATE", "NO", "KEY"]).then(row_locks);
    }
    (["(", ")"].contains(&before) && is_one_of(&["INSERT", "UPDATE", "DELETE", "MERGE"])).then(|| {
        Error::not_supported(format_args!("{} inside a query", word.to_ascii_uppercase()))
            .hint("change data in a statement of its own, such as INSERT INTO t WITH .. SELECT ..")
    })
}

pub(super) fn check_query(query: &Query) -> Result<()> {
    if !query.locks.is_empty() {
        return Err(row_locks());
    }
    if query.for_clause.is_some() {
        return Err(Error::not_supported("FOR XML, FOR JSON and FOR BROWSE"));
    }
    query.with.iter().flat_map(|with| &with.cte_tables).try_for_each(|cte| check_alias(&cte.alias))
}

/// Checks an operand of a set operator, or the body of a query without any.
pub(super) fn check_operand(operand: &SetExpr) -> Result<()> {
    match operand {
        SetExpr::Select(_) | SetExpr::Query(_) | SetExpr::SetOperation { .. } => Ok(()),
        SetExpr::Values(values) => values.rows.iter().try_for_each(|row| check_columns(row.content.len())),
        SetExpr::Table(_) => Err(Error::not_supported("TABLE").hint("write SELECT * FROM name")),
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
            Err(Error::not_supported("changing data inside a query"))
        }
    }
}

fn check_columns(count: usize) -> Result<()> {
    if count > COLUMNS_MAX {
        return Err(Error::not_supported(format_args!("more than {COLUMNS_MAX} columns"))
            .hint("select fewer columns"));
    }
    Ok(())
}

pub(super) fn check_select(select: &Select) -> Result<()> {
    if let Some(into) = &select.into {
        return refuse("SELECT INTO", into.name.span(), "create the table, then use INSERT INTO .. SELECT");
    }
    check_columns(select.projection.len())?;
    // A named window is copied to each of its uses, so nesting would multiply it.
    for window in &select.named_window {
        let mut is_nested = false;
        for_each_expr(Node::Window(window), &mut |expr| {
            is_nested |=
                is_subquery(expr) || matches!(expr, Expr::Function(function) if function.over.is_some());
        });
        if is_nested {
            let construct = "a subquery or window function in a WINDOW clause";
            return refuse(construct, window.0.span, "compute it in a subquery in FROM");
        }
    }
    select.from.iter().try_for_each(check_joins)
}

pub(super) fn is_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. })
}

/// sqlparser accepts a join without a condition, which DataFusion would plan as a cross join.
fn check_joins(table: &TableWithJoins) -> Result<()> {
    use JoinOperator as J;
    let unconditional = table.joins.iter().find(|join| match &join.join_operator {
        J::Join(on)
        | J::Inner(on)
        | J::Left(on)
        | J::LeftOuter(on)
        | J::Right(on)
        | J::RightOuter(on)
        | J::FullOuter(on)
        | J::LeftSemi(on)
        | J::RightSemi(on)
        | J::LeftAnti(on)
        | J::RightAnti(on) => *on == JoinConstraint::None,
        _ => false,
    });
    match unconditional {
        Some(join) => Err(Error::with(Code::Syntax, "JOIN without a condition")
            .or_at(span_place(join.relation.span()))
            .hint("add ON or USING, or write CROSS JOIN")),
        None => Ok(()),
    }
}

pub(super) fn check_table(table: &TableFactor) -> Result<()> {
    let sampling = |span| refuse("TABLESAMPLE", span, "filter with WHERE random() < fraction");
    let alias = match table {
        TableFactor::Table { name, args: Some(_), alias, .. } | TableFactor::Function { name, alias, .. } => {
            check_table_function(name)?;
            alias
        }
        TableFactor::Table { name, sample: Some(_), .. } => return sampling(name.span()),
        TableFactor::Derived { sample: Some(_), .. } => return sampling(table.span()),
        TableFactor::Table { name, with_hints, with_ordinality, alias, .. } => {
            if *with_ordinality || !with_hints.is_empty() {
                return refuse("WITH after a table", name.span(), "remove it");
            }
            if name.0.iter().filter_map(ObjectNamePart::as_ident).any(|part| part.quote_style == Some('\'')) {
                return Err(Error::not_supported("FROM 'file'").hint(NO_FILES));
            }
            alias
        }
        TableFactor::NestedJoin { table_with_joins, alias } => {
            check_joins(table_with_joins)?;
            alias
        }
        TableFactor::Derived { alias, .. } | TableFactor::UNNEST { alias, .. } => alias,
        _ => return Err(Error::not_supported("this kind of table in FROM")),
    };
    alias.as_ref().map_or(Ok(()), check_alias)
}

/// The planner decides about the function that reads nothing.
fn check_table_function(name: &ObjectName) -> Result<()> {
    check_not_hypertable(name)?;
    if name.to_string().eq_ignore_ascii_case("generate_series") {
        return Ok(());
    }
    refuse(
        format_args!("table function {name}"),
        name.span(),
        "FROM takes tables, views, subqueries and VALUES",
    )
}

fn check_alias(alias: &TableAlias) -> Result<()> {
    match alias.columns.iter().find(|column| column.data_type.is_some()) {
        Some(column) => refuse("a type in a list of column names", column.name.span, "use CAST in the query"),
        None => Ok(()),
    }
}

/// Refuses TimescaleDB's `create_hypertable`.
fn check_not_hypertable(name: &ObjectName) -> Result<()> {
    let function = name.0.last().and_then(ObjectNamePart::as_ident);
    if function.is_some_and(|function| function.value.eq_ignore_ascii_case("create_hypertable")) {
        return refuse("create_hypertable", name.span(), NO_HYPERTABLES);
    }
    Ok(())
}

pub(super) fn check_expr(expr: &Expr) -> Result<()> {
    if let Expr::Function(function) = expr {
        check_not_hypertable(&function.name)?;
    }
    if matches!(expr, Expr::Cube(items) if items.len() > CUBE_ITEMS_MAX) {
        return Err(Error::not_supported(format_args!("CUBE of more than {CUBE_ITEMS_MAX} items"))
            .hint("list the groups with GROUPING SETS"));
    }
    Ok(())
}

pub(super) fn check_ordering_parameters(query: &Query) -> Result<()> {
    match query.order_by.as_ref().map(|order_by| &order_by.kind) {
        Some(OrderByKind::Expressions(keys)) => keys.iter().try_for_each(|key| check_key(&key.expr)),
        _ => Ok(()),
    }
}

pub(super) fn check_grouping_parameters(select: &Select) -> Result<()> {
    if let Some(Distinct::On(keys)) = &select.distinct {
        keys.iter().try_for_each(check_key)?;
    }
    match &select.group_by {
        GroupByExpr::Expressions(keys, _) => keys.iter().try_for_each(check_key),
        GroupByExpr::All(_) => Ok(()),
    }
}

/// A bound integer would be read as the position of a column.
fn check_key(key: &Expr) -> Result<()> {
    match key {
        Expr::Value(ValueWithSpan { value: Value::Placeholder(_), span }) => refuse(
            "a parameter as a sort or group key",
            *span,
            "a parameter is a value and cannot name a column",
        ),
        _ => Ok(()),
    }
}
