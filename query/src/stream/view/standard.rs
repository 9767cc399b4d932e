//! Rewrites the clauses of a view's standard query in the dialect.

use compute::session::Session;
use compute::source::Relations;
use model::{Error, Result, quote_text};
use sql::ast::{self, At, ViewSelect, ViewTerm, span_place};
use sql::parser::parse_expr;
use sqlparser::ast::{
    DataType, Distinct, Expr, GroupByExpr, Query, Select, SelectItem, SetExpr, Spanned as _, TableFactor,
    TableWithJoins,
};

use super::bucket::{TIME_BUCKET, USAGE};
use super::expression::{Call, Translator, column_text, folded, string};
use super::refused;
use crate::plan::plan;
use crate::stream::analyze::source_table;

const CLAUSES: &str =
    "a view selects from one table, with WHERE, GROUP BY and HAVING; do the rest when you query it";

/// The same query in the dialect. Each item has the name that it has in standard SQL.
pub(super) fn select(whole: &ast::Query, relations: &Relations, session: &Session) -> Result<ViewSelect> {
    let standard = whole.standard().ok_or_else(|| Error::internal("a standard query expected"))?;
    let (select, group_by) = check_clauses(&standard.query)?;
    let [from] = standard.tables.as_slice() else { return Err(refused("a subquery", CLAUSES)) };
    let source = source_table(from, None, relations, session)?;
    // The translation relies on the planner's checks of names, types and groups.
    let planned = plan(whole, relations, session)?;
    let precision = relations.get(from)?.database.options.precision;
    let translator = Translator { schema: source.schema, precision, zone: session.zone };

    let mut items = Vec::new();
    for (item, column) in select.projection.iter().zip(planned.columns()) {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            return Err(refused("*", "select the keys and aggregates by name"));
        };
        items.push(ViewTerm { alias: Some(column.name.clone()), ..term(expr, value(&translator, expr))? });
    }
    let key = |expr: &Expr| match expr {
        // It may be an alias.
        Expr::Identifier(name) => term(expr, Ok(column_text(&folded(name)))),
        _ => term(expr, value(&translator, expr)),
    };
    let condition = |expr: &Expr| term(expr, translator.condition(expr, false));
    Ok(ViewSelect {
        items,
        from: from.clone(),
        alias: None,
        filter: select.selection.as_ref().map(condition).transpose()?,
        keys: group_by.iter().map(key).collect::<Result<_>>()?,
        window: None,
        closes_left: false,
        having: select.having.as_ref().map(condition).transpose()?,
    })
}

/// Returns the SELECT and its keys.
fn check_clauses(query: &Query) -> Result<(&Select, &[Expr])> {
    let SetExpr::Select(select) = &*query.body else {
        return Err(refused("a query that is not a single SELECT", CLAUSES));
    };
    let GroupByExpr::Expressions(keys, modifiers) = &select.group_by else {
        return Err(refused("GROUP BY ALL", "list the keys"));
    };
    let is_table = |table: &TableWithJoins| {
        matches!(&table.relation, TableFactor::Table { args: None, alias, .. }
            if alias.as_ref().is_none_or(|alias| alias.columns.is_empty()))
    };
    let clauses = [
        (query.with.is_some(), "WITH"),
        (query.order_by.is_some(), "ORDER BY"),
        (query.limit_clause.is_some() || query.fetch.is_some(), "LIMIT"),
        (!matches!(select.distinct, None | Some(Distinct::All)), "DISTINCT"),
        (select.qualify.is_some(), "QUALIFY"),
        (!modifiers.is_empty(), "a modifier of GROUP BY"),
        (select.from.len() > 1 || select.from.iter().any(|table| !table.joins.is_empty()), "a join"),
        (!select.from.iter().any(is_table), "a query that does not read a table directly"),
    ];
    match clauses.into_iter().find(|(is_used, _)| *is_used) {
        Some((_, clause)) => Err(refused(clause, CLAUSES)),
        None => Ok((&**select, keys.as_slice())),
    }
}

/// The term for `expr`, whose translation is `text`.
fn term(expr: &Expr, text: Result<String>) -> Result<ViewTerm> {
    let place = span_place(expr.span());
    let text = text.map_err(|error| error.or_at(place))?;
    let expr = parse_expr(&text).map_err(|error| error.with_place(place))?;
    Ok(ViewTerm { expr, text, alias: None, at: At(place) })
}

/// An item or a key. Only these can be a call of `time_bucket`.
fn value(translator: &Translator<'_>, expr: &Expr) -> Result<String> {
    match expr {
        Expr::Function(function) if Call::name_of(function) == TIME_BUCKET => {
            let text = Call::of(function).and_then(|call| bucket(translator, &call.args));
            text.ok_or_else(|| refused("time_bucket with these arguments", USAGE))
        }
        _ => Ok(translator.value(expr)?.exact()),
    }
}

fn bucket(translator: &Translator<'_>, args: &[&Expr]) -> Option<String> {
    let (width, time, zone) = match args {
        [width, time] => (*width, *time, String::new()),
        [width, time, zone] => (*width, *time, format!(", {}", quote_text(string(zone)?))),
        _ => return None,
    };
    let width = match width {
        Expr::Interval(interval) if interval.last_field.is_none() => match &interval.leading_field {
            Some(unit) => format!("{} {unit}", string(&interval.value)?.trim().parse::<u32>().ok()?),
            None => string(&interval.value)?.to_owned(),
        },
        Expr::Cast { expr, data_type: DataType::Interval { fields: None, .. }, .. } => {
            string(expr)?.to_owned()
        }
        other => string(other)?.to_owned(),
    };
    Some(format!("{TIME_BUCKET}({}, {}{zone})", quote_text(&width), translator.value(time).ok()?.text))
}
