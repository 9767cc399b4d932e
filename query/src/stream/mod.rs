//! The meaning of a stream's query, as pure functions.
//!
//! A stream keeps its target equal to the result of its query by running that query again for the tables and times
//! that changed. [`analyze`] refuses queries for which this cannot work. [`StreamPlan`] says which windows a change
//! affects. [`FittedPlan`] builds the restricted queries for one target schema and decodes their rows.
//! [`translate_view`] turns a materialized view into a stream.
//!
//! This module does not run queries or write results.

mod analyze;
mod child;
mod closed_side;
mod column_names;
mod counters;
mod key_tags;
mod neighbours;
mod outputs;
mod partition;
mod queries;
mod ranges;
mod refusals;
mod retype;
mod selectors;
mod source;
mod syntax;
mod table_group;
mod target;
mod value;
mod view;

pub use analyze::analyze;
pub use child::{Child, TagOrigin, is_stream_child};
pub use closed_side::{stream_statement, with_stored_side};
pub use counters::CounterSeries;
pub use ranges::{Cover, Reach, Segment};
pub use table_group::TableGroup;
pub use value::value_at;
pub use view::{
    Replacement, ViewStream, translate_replacement, translate_view, view_statement, view_stream_name,
};

use std::ops::Deref;

use compute::calendar::grid::Grid;
use model::{ColumnDef, Precision};
use sql::ast::{Expr, ObjectName, Select, Window};

use neighbours::Series;
use outputs::Outputs;
use partition::Partitions;

/// The analyzed query of a stream.
#[derive(Clone, Debug)]
pub struct StreamPlan {
    /// FROM, WHERE, PARTITION BY, the window and HAVING. It has no select list.
    select: Select,
    source: ObjectName,
    /// The source's primary timestamp.
    time: Expr,
    precision: Precision,
    window: WindowKind,
    /// Set for INTERVAL.
    grid: Option<Grid>,
    outputs: Outputs,
    partitions: Partitions,
    series: Series,
    /// The parts of WHERE that decide which rows are readings of a counter.
    reading_conditions: Vec<Expr>,
    /// The names of the source's tags that results depend on.
    read_tags: Vec<String>,
    target: ObjectName,
    /// The names in `INTO t (a, b)`.
    column_names: Vec<String>,
    has_composite_key: bool,
}

/// A [`StreamPlan`] whose results are mapped to the columns and tags of a target.
#[derive(Clone, Debug)]
pub struct FittedPlan {
    plan: StreamPlan,
    columns: Vec<ColumnDef>,
    /// The expression for each of `columns`.
    values: Vec<Expr>,
    /// All tags of the target.
    tags: Vec<(ColumnDef, TagSource)>,
    /// The last columns of every source query: the partition keys, the values of tags, and SUBTABLE.
    identity: Vec<Expr>,
}

/// Where the value of a target's tag comes from.
#[derive(Clone, Copy, Debug)]
enum TagSource {
    Null,
    /// The hash of the partition keys.
    GroupId,
    /// An index into [`FittedPlan::identity`].
    Identity(usize),
    /// The same, for a key of PARTITION BY that no TAGS clause names.
    Key(usize),
}

/// The window clause of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowKind {
    /// No window: each source row gives at most one result.
    Rows,
    /// INTERVAL
    Interval,
    /// SESSION
    Session {
        /// The largest gap between two rows of one window.
        gap_ticks: i64,
    },
    /// STATE_WINDOW
    State,
    /// EVENT_WINDOW
    Event,
    /// COUNT_WINDOW
    Count {
        /// Rows per window.
        size: u64,
        /// Rows between the starts of two windows.
        slide: u64,
    },
}

impl WindowKind {
    /// Whether the rows decide where its windows begin and end.
    #[must_use]
    pub const fn is_variable(self) -> bool {
        !matches!(self, Self::Rows | Self::Interval)
    }

    /// How far after its last row a window can still get a row that joins it. It is 0 except for SESSION.
    #[must_use]
    pub const fn gap_ticks(self) -> i64 {
        if let Self::Session { gap_ticks } = self { gap_ticks } else { 0 }
    }
}

/// How source tables relate to the target's child tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioning {
    /// All rows are in one partition.
    Single,
    /// The source is a super table, and each of its children is one partition.
    PerTable,
    /// A partition may have rows of several tables, or a table may have rows of several partitions.
    Other,
}

impl StreamPlan {
    /// The kind of window.
    #[must_use]
    pub const fn window(&self) -> WindowKind {
        self.window
    }

    /// Whether the window is an INTERVAL that is CLOSED RIGHT.
    #[must_use]
    pub fn closes_right(&self) -> bool {
        self.select.window.as_ref().is_some_and(Window::closes_right)
    }

    /// Whether the window is an INTERVAL of several hours. Those begin at times of UTC in every zone.
    #[must_use]
    pub fn has_utc_hours(&self) -> bool {
        const HOUR_NS: i64 = 3_600_000_000_000;
        let Some(Window::Interval { interval: sql::ast::WindowDuration::Literal(length), .. }) =
            &self.select.window
        else {
            return false;
        };
        length
            .unit
            .fixed_ns()
            .is_some_and(|unit_ns| unit_ns <= HOUR_NS && unit_ns.saturating_mul(length.count) > HOUR_NS)
    }

    /// How source tables relate to the target's child tables.
    #[must_use]
    pub const fn partitioning(&self) -> Partitioning {
        self.partitions.kind
    }

    /// The precision of the source, which is also that of the target.
    #[must_use]
    pub const fn precision(&self) -> Precision {
        self.precision
    }

    /// The table in FROM, as it was written.
    #[must_use]
    pub const fn source(&self) -> &ObjectName {
        &self.source
    }

    /// Whether changing a tag of a source table can change results.
    #[must_use]
    pub const fn reads_tags(&self) -> bool {
        !self.read_tags.is_empty()
    }

    /// The same for the tag with this name.
    #[must_use]
    pub fn reads_tag(&self, name: &str) -> bool {
        self.read_tags.iter().any(|tag| tag == name)
    }
}

impl FittedPlan {
    /// The target columns that the stream writes: the timestamp, the composite key if there is one, and the others.
    #[must_use]
    pub fn columns(&self) -> &[ColumnDef] {
        &self.columns
    }
}

impl Deref for FittedPlan {
    type Target = StreamPlan;

    fn deref(&self) -> &StreamPlan {
        &self.plan
    }
}
