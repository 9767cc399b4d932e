//! The plan of one SELECT.

use std::collections::{BTreeMap, BTreeSet};

use model::Zone;

use super::{Call, Interval, TimeRange};
use crate::scalar::{Expr, Filter, Key, Kind};
use crate::syntax::ast::{Fill, Page};

/// What a SELECT reads and computes. It is the same for all of the statement's sources.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// `time`, or its alias.
    pub time_column: String,
    /// The columns after the time. Empty if wildcards match nothing.
    pub columns: Vec<Column>,
    /// Without duplicates. Empty in a raw query.
    pub calls: Vec<Call>,
    /// The tags and fields outside calls, without duplicates. A raw query has a row wherever one of these fields has a value.
    /// Otherwise there are keys only beside a lone selector, and they come from the point that it selects.
    pub keys: Vec<Key>,
    /// The condition for measurements.
    pub filter: Filter,
    /// The same condition for the rows of subqueries, if there are any.
    pub subquery_filter: Filter,
    /// The statement's own range. With `GROUP BY time`, it ends at `now()` unless this or an outer statement has an upper bound.
    pub time: TimeRange,
    /// The statement's own, or else that of the nearest outer one. `None` in a raw query.
    pub interval: Option<Interval>,
    /// The tags of `GROUP BY`, sorted and without duplicates. A name that is no tag has the value `''`.
    pub dimensions: Vec<String>,
    /// In a subquery or a SELECT .. INTO with calls, `fill(null)` has become `fill(none)`.
    pub fill: Fill,
    /// A subquery does not inherit it.
    pub zone: Zone,
    /// A subquery inherits it.
    pub descending: bool,
    /// `LIMIT` and `OFFSET`.
    pub rows: Page,
    /// `SLIMIT` and `SOFFSET`.
    pub series: Page,
    /// The names that the select list writes with `::string`.
    pub cast_to_string: BTreeSet<String>,
    /// Set if the statement needs a field to have another type.
    pub warning: Option<String>,
    /// What an outer statement can select, by name.
    pub(super) exports: BTreeMap<String, Origin>,
}

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub name: String,
    pub expr: Expr,
    pub(super) kind: Kind,
    /// Whether an outer wildcard finds it. It does not find the extra columns of `top` and `bottom`.
    pub(super) listed: bool,
    /// Whether it is such an extra column in a SELECT .. INTO. It then has the name of its tag, which a field may have too.
    pub is_written_as_tag: bool,
}

/// Where an outer statement finds a key in a subquery's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// An index into `columns`. A number is cast to the key's type if that is numeric, and any other value stays as it is.
    Column(usize),
    /// The series' tag of the key's name, as a string. It is `''` if the series is not grouped by it or lacks it.
    Tag,
    /// Always `Null`.
    Missing,
}

impl Plan {
    /// Whether the only call is a selector. Without an interval, rows then have the times of the selected points.
    pub fn is_lone_selector(&self) -> bool {
        matches!(self.calls.as_slice(), [call] if call.is_selector())
    }

    /// This subquery as it runs when `outer` reads `time` from it. It is also grouped by the outer dimensions, and the outer
    /// `SLIMIT` and `SOFFSET` are added to its own: InfluxDB applies them only where it reads a measurement.
    pub fn within(&self, outer: &Self, time: TimeRange) -> Self {
        let mut plan = self.clone();
        plan.time = self.time.intersect(time);
        plan.dimensions.extend(outer.dimensions.iter().cloned());
        plan.dimensions.sort_unstable();
        plan.dimensions.dedup();
        plan.series.limit =
            self.series.limit.into_iter().chain(outer.series.limit).reduce(u64::saturating_add);
        plan.series.offset = self.series.offset.saturating_add(outer.series.offset);
        plan
    }

    /// Where this subquery has a key of the outer plan's `keys` or `calls`.
    pub fn origin(&self, key: &Key) -> Origin {
        self.exports.get(&key.name).copied().unwrap_or(Origin::Missing)
    }

    /// Where this subquery has a key of the outer plan's `subquery_filter`.
    pub fn filter_origin(&self, key: &Key) -> Origin {
        self.columns.iter().position(|column| column.name == key.name).map_or(Origin::Tag, Origin::Column)
    }
}
