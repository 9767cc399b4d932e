//! Joins the items of a FROM list explicitly where a LATERAL subquery inside a join refers to an earlier item.
//!
//! In `a, LATERAL (..) z JOIN c ON ..`, the join binds first. But a correlation can only be planned against the other input
//! of the subquery's own join.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use model::Error;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{Expr, Join, JoinConstraint, JoinOperator, TableFactor, TableWithJoins};

use super::from_columns::{Named, replace_names};
use super::names::folded;

/// The name and the columns of a table in FROM.
type Table = (String, Vec<Named>);

/// Adds `item`, with the tables `own`, to the FROM list `items`, with the tables `earlier`. USING must have become ON.
pub(super) fn push(
    items: &mut Vec<TableWithJoins>,
    mut item: TableWithJoins,
    earlier: &[Table],
    own: &[Table],
) {
    if !items.is_empty() && needs_earlier(&mut item, earlier, own) {
        qualify_conditions(&mut item, own);
        let mut joins: Vec<Join> = items.drain(1..).map(|other| cross_join(nested(other))).collect();
        joins.push(cross_join(item.relation));
        joins.extend(item.joins);
        if let Some(first) = items.first_mut() {
            first.joins.extend(joins);
        }
    } else {
        items.push(item);
    }
}

/// Qualifies the columns in each ON, which is about to see the earlier tables too.
fn qualify_conditions(item: &mut TableWithJoins, own: &[Table]) {
    use JoinOperator as Op;
    let mut visible = table_count(&item.relation);
    for join in &mut item.joins {
        visible += table_count(&join.relation);
        if let Op::Join(on) | Op::Inner(on) | Op::Left(on) | Op::LeftOuter(on) = &mut join.join_operator
            && let JoinConstraint::On(condition) = on
        {
            let mut unique: BTreeMap<&str, Option<&Named>> = BTreeMap::new();
            for column in own.iter().take(visible).flat_map(|(_, columns)| columns) {
                unique.entry(column.name.as_str()).and_modify(|found| *found = None).or_insert(Some(column));
            }
            let columns: Vec<Named> = unique.into_values().flatten().cloned().collect();
            replace_names(NodeMut::Expr(condition), &columns);
        }
    }
}

fn table_count(factor: &TableFactor) -> usize {
    let TableFactor::NestedJoin { table_with_joins: item, .. } = factor else { return 1 };
    table_count(&item.relation) + item.joins.iter().map(|join| table_count(&join.relation)).sum::<usize>()
}

fn needs_earlier(item: &mut TableWithJoins, earlier: &[Table], own: &[Table]) -> bool {
    use JoinOperator as Op;
    // A right or full join would add its unmatched rows once, and not for each row of the earlier items.
    let can_move = |join: &Join| {
        matches!(
            join.join_operator,
            Op::Join(_) | Op::Inner(_) | Op::Left(_) | Op::LeftOuter(_) | Op::CrossJoin(_)
        )
    };
    if item.joins.is_empty() || !item.joins.iter().all(can_move) {
        return false;
    }
    let mut references = References { earlier, own, is_found: false };
    for join in &mut item.joins {
        if let TableFactor::Derived { lateral: true, subquery, .. } = &mut join.relation {
            // The hook never fails.
            let _ = visit_mut(NodeMut::Query(subquery), &mut references);
        }
    }
    references.is_found || matches!(item.relation, TableFactor::Derived { lateral: true, .. })
}

/// Looks for a column that may belong to one of the `earlier` tables.
struct References<'a> {
    earlier: &'a [Table],
    own: &'a [Table],
    is_found: bool,
}

impl VisitorMut for References<'_> {
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::CompoundIdentifier(parts) = &*expr
            && let [.., table, _] = parts.as_slice()
        {
            let table = folded(table);
            self.is_found |= self.earlier.iter().any(|(name, _)| *name == table);
        } else if let Expr::Identifier(ident) = &*expr {
            let name = folded(ident);
            let has_column = |(_, columns): &Table| columns.iter().any(|column| column.name == name);
            self.is_found |= self.earlier.iter().any(has_column) && !self.own.iter().any(has_column);
        }
        ControlFlow::Continue(())
    }
}

fn nested(item: TableWithJoins) -> TableFactor {
    if item.joins.is_empty() {
        return item.relation;
    }
    TableFactor::NestedJoin { table_with_joins: Box::new(item), alias: None }
}

fn cross_join(relation: TableFactor) -> Join {
    Join { relation, global: false, join_operator: JoinOperator::CrossJoin(JoinConstraint::None) }
}
