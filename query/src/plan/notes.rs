//! Notes on queries that are valid, but probably do not mean what their author expects.

use sql::ast::{Query, SetExpr, StandardQuery};

/// A note to show beside the result of `query`.
#[must_use]
pub fn note_on(query: &Query) -> Option<&'static str> {
    let SetExpr::Select(select) = &query.body else { return None };
    let limits_each_group = !select.group_by.is_empty()
        && query.order_by.is_empty()
        && query.slimit.is_none()
        && query.limit.is_some_and(|limit| limit.count != Some(0));
    limits_each_group.then_some(
        "with GROUP BY, LIMIT and OFFSET apply to each group; to limit the whole result, add ORDER BY or use SLIMIT",
    )
}

/// Whether it selects a COUNT without GROUP BY and HAVING, and so always returns a row.
pub(super) fn is_ungrouped_count(query: &StandardQuery) -> bool {
    use sqlparser::ast::{Expr, GroupByExpr, SelectItem};
    let is_count = |item: &SelectItem| {
        matches!(item, SelectItem::UnnamedExpr(Expr::Function(call)) | SelectItem::ExprWithAlias { expr: Expr::Function(call), .. }
            if call.over.is_none() && call.name.to_string().eq_ignore_ascii_case("count"))
    };
    query.query.body.as_select().is_some_and(|select| {
        select.having.is_none()
            && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
            && select.projection.iter().any(is_count)
    })
}

#[cfg(test)]
mod tests {
    use sql::ast::Statement;

    use super::*;

    #[test]
    fn a_limit_for_each_group_is_noted() {
        for (clauses, is_noted) in [
            ("GROUP BY g LIMIT 2", true),
            ("GROUP BY g ORDER BY g LIMIT 2", false),
            ("GROUP BY g SLIMIT 2 LIMIT 1", false),
            ("GROUP BY g LIMIT 0", false),
            ("GROUP BY g", false),
            ("LIMIT 2", false),
        ] {
            let statement = sql::parser::parse(&format!("SELECT COUNT(*) FROM m {clauses}")).unwrap();
            let Statement::Query(query) = statement else { panic!("not a query: {clauses}") };
            assert_eq!(note_on(&query).is_some(), is_noted, "{clauses}");
        }
    }
}
