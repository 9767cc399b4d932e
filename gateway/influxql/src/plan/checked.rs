//! The two steps from a SELECT to its plan.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use model::invariant::Invariant as _;
use model::{Code, Result, Zone};

use super::columns::Columns;
use super::constant::{Folded, Folder};
use super::function::Written;
use super::item::Items;
use super::names::Names;
use super::{Interval, Plan, Schema, TimeRange, Where, filter, invalid, types};
use crate::scalar::{Regexes, Rules};
use crate::syntax::ast::{Cast, Dimension, Expr, ExprKind, Field, Fill, Literal, Order, Page, Place, Select};

const INTERVAL_HINT: &str = "group by tags and one interval, as in GROUP BY host, time(1h) or time(1h, 15m)";

/// A SELECT that is valid as far as its text shows, without its sources.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    time_column: String,
    /// Without `time`, and with constants folded.
    fields: Vec<Field>,
    has_target: bool,
    condition: Where,
    /// The times that this and all outer statements allow.
    pub reach: TimeRange,
    /// Whether this or an outer statement has an upper bound on time.
    has_end: bool,
    dimensions: Vec<Dimension>,
    /// The statement's own, or else that of the nearest outer one.
    pub(super) interval: Option<Interval>,
    pub(super) has_own_interval: bool,
    fill: Fill,
    zone: Zone,
    descending: bool,
    pub(super) rows: Page,
    series: Page,
    /// Shared with the outer statements and all their subqueries.
    plan_bytes: Arc<AtomicUsize>,
}

impl Checked {
    /// `outer` is the statement that has this one as a subquery.
    pub fn new(select: &Select, now_ns: i64, outer: Option<&Self>) -> Result<Self> {
        let zone = match &select.zone {
            Some(name) => Zone::parse(name).invariant("the parser has checked the zone")?,
            None => Zone::UTC,
        };
        let mut condition = Where::split(select.condition.as_ref(), now_ns, zone)?;
        let own_interval = interval(&select.dimensions, now_ns)?;
        let has_end = condition.time.last < TimeRange::ALL.last || outer.is_some_and(|outer| outer.has_end);
        if own_interval.is_some() && !has_end {
            condition.time.last = now_ns;
        }
        let (time_column, fields) = fields(&select.fields);
        let checked = Self {
            time_column,
            fields,
            has_target: select.has_target,
            reach: outer.map_or(condition.time, |outer| outer.reach.intersect(condition.time)),
            condition,
            has_end: has_end || own_interval.is_some(),
            dimensions: select.dimensions.clone(),
            interval: own_interval.or(outer.and_then(|outer| outer.interval)),
            has_own_interval: own_interval.is_some(),
            fill: select.fill,
            zone,
            descending: is_descending(select, outer)?,
            rows: select.rows,
            series: select.series,
            plan_bytes: outer.map_or_else(Arc::default, |outer| Arc::clone(&outer.plan_bytes)),
        };
        let has_calls = checked.check_fields(select.place)?;
        let drops_nulls = (outer.is_some() || select.has_target) && has_calls && select.fill == Fill::Null;
        Ok(Self { fill: if drops_nulls { Fill::None } else { select.fill }, ..checked })
    }

    /// `schema` has the merged keys of the statement's own measurements, and `subqueries` are the plans of its own subqueries.
    pub fn resolve(&self, schema: &Schema, subqueries: &[&Plan], regexes: &dyn Regexes) -> Result<Plan> {
        let names = Names::new(schema, subqueries);
        let Grouping { dimensions, selectable } = self.grouping(&names, regexes)?;
        let listed = names.listed(&selectable);
        let mut columns = Columns::new(Items::new(self, Some(&names)), &listed, regexes, &self.plan_bytes);
        self.fields.iter().try_for_each(|field| columns.add(field, self.has_target))?;
        let exports = columns.exports(&dimensions);
        let named = columns.take_named();
        let Items { calls, keys, .. } = columns.items;
        let condition = self.condition.rest.as_ref();
        let for_subqueries = condition.filter(|_| names.has_subqueries);
        let cast_to_string = self.selected().flat_map(Expr::parts).filter_map(|part| match &part.kind {
            ExprKind::Name { name, cast: Some(Cast::String) } => Some(name.clone()),
            _ => None,
        });
        let warning = self.selected().chain(condition).find_map(|expr| types::cast_warning(expr, &names));
        Ok(Plan {
            time_column: self.time_column.clone(),
            columns: named,
            interval: self.interval.filter(|_| !calls.is_empty()),
            calls,
            keys: keys.into_list(),
            filter: filter::resolve(condition, &names, regexes, Rules::PointFilter)?,
            subquery_filter: filter::resolve(for_subqueries, &names, regexes, Rules::SubqueryFilter)?,
            time: self.condition.time,
            dimensions,
            fill: self.fill,
            zone: self.zone,
            descending: self.descending,
            rows: self.rows,
            series: self.series,
            cast_to_string: cast_to_string.collect(),
            warning: warning.or_else(|| types::condition_warning(condition?, &names)),
            exports,
        })
    }

    /// The names without a cast, in the select list and the condition.
    pub fn plain_names(&self) -> BTreeSet<&str> {
        let parts = self.selected().chain(&self.condition.rest).flat_map(Expr::parts);
        let names = parts.filter_map(|part| match &part.kind {
            ExprKind::Name { name, cast: None } => Some(name.as_str()),
            _ => None,
        });
        names.collect()
    }

    /// Whether the select list has `*` or a regular expression.
    pub fn has_wildcard(&self) -> bool {
        let mut parts = self.selected().flat_map(Expr::parts);
        parts.any(|part| matches!(part.kind, ExprKind::Wildcard(_) | ExprKind::Regex(_)))
    }

    fn selected(&self) -> impl Iterator<Item = &Expr> {
        self.fields.iter().map(|field| &field.expr)
    }

    /// Checks the select list, and returns whether it has calls.
    fn check_fields(&self, place: Place) -> Result<bool> {
        let mut items = Items::new(self, None);
        for field in &self.fields {
            items.translate(&field.expr, None)?;
        }
        let message = match self.fill {
            _ if self.fields.is_empty() => "at least 1 non-time field must be queried",
            _ if items.usage.calls > 0 => return items.usage.check(place).map(|()| true),
            Fill::None => "fill(none) must be used with a function",
            Fill::Linear => "fill(linear) must be used with a function",
            _ if self.has_own_interval => "GROUP BY requires at least one aggregate function",
            _ => return Ok(false),
        };
        Err(invalid(
            Code::InvalidSelected,
            place,
            message,
            "select an aggregate of a field, such as mean(value)",
        ))
    }

    fn grouping<'a>(&self, names: &Names<'a>, regexes: &dyn Regexes) -> Result<Grouping<'a>> {
        let mut tags = names.tags();
        let mut grouped = BTreeSet::<&str>::new();
        let (mut has_all, mut has_regex) = (false, false);
        for dimension in &self.dimensions {
            match dimension {
                Dimension::Tag(name) => grouped.extend([name.as_str()]),
                Dimension::All => has_all = true,
                Dimension::Regex(regex) => {
                    has_regex = true;
                    let regex = regexes.compile(regex)?;
                    for &tag in &tags {
                        grouped.extend(regex.matches(tag)?.then_some(tag));
                    }
                }
                Dimension::Time { .. } | Dimension::Invalid(_) => {}
            }
        }
        if has_all {
            grouped.extend(tags.iter().copied());
        }
        tags.retain(|tag| !has_regex && !grouped.contains(*tag));
        Ok(Grouping { dimensions: grouped.into_iter().map(str::to_owned).collect(), selectable: tags })
    }
}

struct Grouping<'a> {
    dimensions: Vec<String>,
    /// The tags that a wildcard in the select list includes. A regular expression in `GROUP BY` excludes all of them.
    selectable: BTreeSet<&'a str>,
}

/// The name of the time column, and the other fields.
fn fields(written: &[Field]) -> (String, Vec<Field>) {
    let (mut time_column, mut fields) = ("time", Vec::new());
    for Field { expr, alias } in written {
        if matches!(&expr.kind, ExprKind::Name { name, .. } if name == "time") {
            time_column = alias.as_deref().unwrap_or(time_column);
        } else {
            fields.push(Field { expr: Folder::default().simplify(expr), alias: alias.clone() });
        }
    }
    (time_column.to_owned(), fields)
}

fn is_descending(select: &Select, outer: Option<&Checked>) -> Result<bool> {
    let descending = select.order == Some(Order::Descending);
    match outer {
        Some(outer) if select.order.is_some() && descending != outer.descending => {
            let message = "subqueries must be ordered in the same direction as the query itself";
            Err(invalid(Code::InvalidOperation, select.place, message, "give both the same ORDER BY"))
        }
        Some(outer) => Ok(outer.descending),
        None => Ok(descending),
    }
}

/// Checks all dimensions, and returns the interval among them.
fn interval(dimensions: &[Dimension], now_ns: i64) -> Result<Option<Interval>> {
    let mut found = None;
    for dimension in dimensions {
        let (message, place) = match dimension {
            Dimension::Time { place, .. } if found.is_some() => {
                ("multiple time dimensions not allowed", *place)
            }
            Dimension::Time { arguments, place } => match time_dimension(arguments, now_ns) {
                Ok(interval) => {
                    found = interval;
                    continue;
                }
                Err(message) => (message, *place),
            },
            Dimension::Invalid(expr) => (invalid_dimension(expr), expr.place),
            Dimension::Tag(_) | Dimension::Regex(_) | Dimension::All => continue,
        };
        return Err(invalid(Code::InvalidOperation, place, message, INTERVAL_HINT));
    }
    Ok(found)
}

fn invalid_dimension(expr: &Expr) -> &'static str {
    match expr.kind {
        ExprKind::Name { .. } => "time() is a function and expects at least one argument",
        ExprKind::Call { .. } => "only time() calls allowed in dimensions",
        _ => "only time and tag dimensions allowed",
    }
}

/// A length that is not positive gives no interval, as in InfluxDB.
fn time_dimension(arguments: &[Expr], now_ns: i64) -> Result<Option<Interval>, &'static str> {
    let folder = Folder::default();
    let (length, offset) = match arguments {
        [length] => (length, None),
        [length, offset] => (length, Some(offset)),
        _ => return Err("time dimension expected 1 or 2 arguments"),
    };
    let length = match folder.fold(length) {
        Folded::Literal(Literal::Duration(length)) if length > 0 => length,
        Folded::Literal(Literal::Duration(_)) => return Ok(None),
        _ => return Err("time dimension must have duration argument"),
    };
    let Some(offset) = offset else { return Ok(Some(Interval { length, offset: 0 })) };
    match (folder.fold(offset), Written::of(offset)) {
        (Folded::Literal(Literal::Duration(offset)), _) => {
            Ok(Some(Interval { length, offset: offset % length }))
        }
        (Folded::Time(time), _) => Ok(Interval::starting_at(length, time)),
        (_, Some(Written { name: "now", arguments: [], .. })) => {
            Ok(Interval::starting_at(length, now_ns.into()))
        }
        (_, Some(Written { name: "now", .. })) => {
            Err("time dimension offset now() function requires no arguments")
        }
        (_, Some(_)) => Err("time dimension offset function must be now()"),
        (_, None) => Err("time dimension offset must be duration or now()"),
    }
}
