//! Plans WHERE, and the rest of a SELECT without aggregation.

use compute::expr::{Typed, conjuncts};
use compute::function;
use compute::operator::pushdown::time_range;
use compute::source::{RelationKind, TimeRange};
use datafusion::logical_expr::Expr as DfExpr;
use model::limits::COLUMNS_MAX;
use model::{Code, Error, Result, Value};
use sql::ast::{At, BinaryOp, Expr, Limit, OrderBy, Select, SelectItem, TableRef};
use sql::parser::words;

use crate::binder::calls::check_calls;
use crate::binder::clauses::{SortKey, bind_items, bind_key, bind_order};
use crate::binder::items::{Item, expand};
use crate::binder::scope::{Scope, SourceKind};
use crate::binder::visit::{has_aggregate, walk};
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::counters::{Conditions, Counters};
use crate::plan::from::From;
use crate::plan::group::plan_groups;
use crate::plan::input::SelectInput;
use crate::plan::interp::plan_interp;
use crate::plan::join::check_where;
use crate::plan::output::{Planned, Tail, finish};
use crate::plan::over::plan_over;
use crate::plan::sequence::{SequenceOrder, plan_sequences};
use crate::plan::step_times::{shifts_rows, with_stored_times};

/// Plans a SELECT over its planned FROM clause.
pub(super) fn plan_select(
    cx: &Context<'_>,
    from: From,
    select: &Select,
    order_by: &[OrderBy],
    limit: Option<Limit>,
    slimit: Option<Limit>,
) -> Result<Planned> {
    let From { mut plan, scope, needs_time_equality, external } = from;
    let shifted = shifts_rows(select, order_by).then(|| {
        let mut order_by = order_by.to_vec();
        let keys = order_by.iter_mut().map(|by| &mut by.expr).collect();
        (with_stored_times(&cx.bind, &scope, select, keys), order_by)
    });
    let (select, order_by) =
        shifted.as_ref().map_or((select, order_by), |(select, order_by)| (select, order_by.as_slice()));
    let shift_ticks = i64::from(shifted.is_some());
    let items = expand(&select.items, &scope)?;
    if items.len() > COLUMNS_MAX {
        let detail = format!("{} in the result, at most {COLUMNS_MAX} are allowed", items.len());
        return Err(Error::with(Code::TooManyColumns, detail).hint("select fewer columns"));
    }
    check_calls(select, &items, order_by)?;
    let conditions = Conditions::of(select.filter.as_ref());
    let filter = conditions.bind_on_rows(cx, &scope)?;
    if needs_time_equality {
        check_where(select, &plan, filter.as_ref(), &scope)?;
    }
    let range = query_range(filter.as_ref(), &scope);
    for condition in listed_child(cx, select, &scope)?.iter().chain(&filter) {
        plan = cx.filter(plan, condition)?;
    }
    let is_window_join = !scope.implicit_keys.is_empty();
    let grouped = select.window.is_some()
        || !select.group_by.is_empty()
        || items.iter().filter_map(Item::expr).any(has_aggregate)
        || order_by
            .iter()
            .any(|o| has_aggregate(&o.expr) && (is_window_join || !select.partition_by.is_empty()))
        || (is_window_join && select.having.as_ref().is_some_and(has_aggregate));
    if slimit.is_some() && select.partition_by.is_empty() && select.group_by.is_empty() {
        return Err(Error::of(Code::SlimitWithoutPartition));
    }
    if select.having.is_some()
        && select.group_by.is_empty()
        && select.window.is_none()
        && select.partition_by.is_empty()
        && !is_window_join
    {
        return Err(Error::of(Code::NotGroupBy).hint(words::HAVING_HINT));
    }
    let mut input = SelectInput {
        select,
        order_by,
        limit,
        slimit,
        items,
        plan,
        scope,
        filter,
        range,
        shift_ticks,
        external,
    };
    let aggregates = if grouped { input.aggregate_calls() } else { Vec::new() };
    let counters = Counters::plan(cx, &mut input, &conditions, &aggregates)?;
    plan_interp(cx, &mut input)?;
    let sequence = plan_sequences(cx, &mut input)?;
    if grouped {
        return plan_groups(cx, input, &aggregates, counters);
    }
    plan_over(cx, &mut input)?;
    plan_rows(cx, input, sequence)
}

/// A listing of children covers the whole super table. This is the condition that narrows it to the child in FROM.
fn listed_child(cx: &Context<'_>, select: &Select, scope: &Scope) -> Result<Option<DfExpr>> {
    let (Some(TableRef::Table { name, .. }), [table]) = (&select.from, scope.tables.as_slice()) else {
        return Ok(None);
    };
    if table.kind != SourceKind::Child || table.timeline.is_some() {
        return Ok(None);
    }
    let tbname = Expr::Column { qualifier: None, name: "tbname".into(), quoted: false, at: At::default() };
    let child = Expr::Literal(Value::Text(name.name.clone()));
    let is_child = Expr::Binary { left: Box::new(tbname), op: BinaryOp::Eq, right: Box::new(child) };
    Binder::rows(&cx.bind, scope, Clause::Where).condition(&is_child, true).map(Some)
}

/// Bounds that WHERE sets on the timeline.
fn query_range(filter: Option<&DfExpr>, scope: &Scope) -> TimeRange {
    let mut range = TimeRange::ALL;
    let (Some(filter), Some(timeline)) = (filter, scope.timeline(None)) else { return range };
    let mut parts = Vec::new();
    conjuncts(filter, &mut parts);
    for part in parts {
        if let Some(bound) = time_range(part, &timeline.column.name) {
            range = range.intersect(bound.range);
        }
    }
    range
}

/// Whether the query asks for children rather than rows: SELECT TAGS, or DISTINCT with tbname over tags alone.
pub(super) fn lists_children(cx: &Context<'_>, select: &Select, order_by: &[OrderBy]) -> bool {
    let Some(TableRef::Table { name, .. }) = &select.from else { return false };
    let Ok(relation) = cx.relations.get(name) else { return false };
    let stable = match &relation.kind {
        RelationKind::Stable(stable) if select.tags_only || select.distinct => stable,
        RelationKind::Child { stable, .. } if select.tags_only => stable,
        _ => return false,
    };
    let grouped = select.window.is_some() || !select.group_by.is_empty() || !select.partition_by.is_empty();
    if grouped {
        return false;
    }
    let mut only_tags = true;
    let mut tbname = false;
    let mut look = |expr: &Expr| {
        walk(expr, &mut |e| {
            match e {
                Expr::Column { name, quoted, .. } => {
                    let is_name = !quoted && name == "tbname";
                    tbname |= is_name;
                    only_tags &= is_name || stable.schema.tag(name).is_some() || (!quoted && name == "_tags");
                }
                Expr::Function { name, .. } => {
                    only_tags &= !function::is_non_scalar(name);
                }
                Expr::Over { .. } => only_tags &= select.tags_only,
                _ => {}
            }
            true
        });
    };
    for item in &select.items {
        match item {
            SelectItem::Expr { expr, .. } => look(expr),
            SelectItem::Wildcard | SelectItem::QualifiedWildcard(_) => return false,
        }
    }
    let aliases: Vec<&str> = select
        .items
        .iter()
        .filter_map(|i| if let SelectItem::Expr { alias, .. } = i { alias.as_deref() } else { None })
        .collect();
    if let Some(filter) = &select.filter {
        look(filter);
    }
    for item in order_by {
        let by_alias = matches!(&item.expr, Expr::Column { name, .. } if aliases.contains(&&**name));
        if !by_alias {
            look(&item.expr);
        }
    }
    only_tags && (select.tags_only || tbname)
}

/// A SELECT without aggregation.
fn plan_rows(cx: &Context<'_>, input: SelectInput<'_>, sequence: SequenceOrder) -> Result<Planned> {
    let SelectInput { select, order_by, limit, slimit, items, plan, scope, range, .. } = input;
    if select.having.is_some() {
        return Err(Error::of(Code::NotGroupBy).hint(words::HAVING_HINT));
    }
    let mut binder = Binder { range, ..Binder::rows(&cx.bind, &scope, Clause::Select) };
    let bound = bind_items(&mut binder, &items)?;
    let mut keys = Vec::new();
    for part in &select.partition_by {
        let value = bind_key(&cx.bind, &scope, &part.expr, &items, &bound)?;
        // DISTINCT unifies floats itself, and needs keys that are items.
        keys.push(if select.distinct { value } else { Typed { expr: value.as_key(), ..value } });
    }
    let mut order = bind_order(&mut binder, order_by, &bound)?;
    if !select.distinct {
        order = with_key(order, &scope);
        let ties: Vec<SortKey> = sequence
            .keys
            .iter()
            .filter(|key| order.iter().all(|other| other.value != key.value))
            .cloned()
            .collect();
        order.extend(ties);
    }
    let single = scope.tables.iter().all(|t| t.ordered);
    let natural = match scope.timeline(None) {
        _ if !sequence.keys.is_empty() => Vec::new(),
        Some(column) if single && !scope.tables.is_empty() || !keys.is_empty() => {
            let time = DfExpr::Column(column.column.clone());
            let key = scope.key_beside(&time);
            [time].into_iter().chain(key).collect()
        }
        _ => Vec::new(),
    };
    finish(
        cx,
        Tail {
            plan,
            items: bound,
            distinct: select.distinct,
            ordered: !order_by.is_empty(),
            order,
            cluster: !keys.is_empty() && !sequence.spans_partitions,
            keys,
            natural,
            limit,
            slimit,
        },
    )
}

/// Rows of one instant that ORDER BY leaves equal follow each other by composite key, in the direction of their time.
fn with_key(mut order: Vec<SortKey>, scope: &Scope) -> Vec<SortKey> {
    let beside = |key: &SortKey| scope.key_beside(&key.value).map(|value| SortKey { value, ..key.clone() });
    let key = order.iter().find_map(beside);
    order.extend(key.filter(|key| order.iter().all(|other| other.value != key.value)));
    order
}
