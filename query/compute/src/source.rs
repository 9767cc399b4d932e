//! What a table source must satisfy: the contract between the planner and the vnodes that hold rows.
//!
//! A relation is resolved before planning (the only asynchronous step), so that planning itself is a pure function of
//! the tree and of what its names meant.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType, SchemaRef};
use datafusion::physical_plan::{PhysicalExpr, SendableRecordBatchStream};
use model::{
    Code, ColumnId, DatabaseInfo, DnodeId, Error, Result, StableInfo, TableInfo, TableKind, TableSchema,
    TableUid, Value, Version, VgroupId,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sql::ast::{ObjectName, Query};

use crate::memory::{QueryMemory, Reservation};

mod bounds;
mod restricted;

pub use bounds::{ScanBounds, TableBound};
pub use restricted::{RestrictedSource, TableUids};

/// A table that a query names, with everything the planner needs to know of it.
#[derive(Clone, Debug)]
pub struct Relation {
    /// Its database.
    pub database: Arc<DatabaseInfo>,
    /// What it is.
    pub kind: RelationKind,
    /// The vnodes that may hold its rows: every vgroup for a super table, one for a child or normal table.
    pub vnodes: Vec<Arc<dyn VnodeSource>>,
}

/// Kind of relation.
#[derive(Clone, Debug)]
pub enum RelationKind {
    /// A super table: rows of all its children.
    Stable(Arc<StableInfo>),
    /// One child.
    Child {
        /// It, with its tags.
        table: Arc<TableInfo>,
        /// Whose columns it has.
        stable: Arc<StableInfo>,
    },
    /// A normal table.
    Normal(Arc<TableInfo>),
    /// A system table: its rows were made when the name was resolved. Has no primary timestamp and no tags.
    System {
        /// `information_schema.ins_topics` and so on.
        name: String,
        /// All rows.
        batch: RecordBatch,
    },
    /// A view. The vnodes are those of its own relations.
    View(Arc<ResolvedView>),
}

/// A view with the tables and views that it reads, resolved with the privileges of the statement's user.
#[derive(Clone, Debug)]
pub struct ResolvedView {
    /// `database.view`.
    pub name: String,
    /// Its query, in either SQL mode.
    pub query: Query,
    /// What the names in `query` mean.
    pub relations: Relations,
}

/// Names the view `view` in an error from its query. The place in the view's text is replaced by that of `used_as`.
#[must_use]
pub fn error_in_view(error: Error, view: &str, used_as: &ObjectName) -> Error {
    error.about(format_args!("(in view {view})")).with_place(used_as.at.0)
}

impl Relation {
    /// Its name. Only those of system tables and views include the database.
    #[must_use]
    pub fn name(&self) -> &str {
        match &self.kind {
            RelationKind::Stable(stable) => &stable.name,
            RelationKind::Child { table, .. } | RelationKind::Normal(table) => &table.name,
            RelationKind::System { name, .. } => name,
            RelationKind::View(view) => &view.name,
        }
    }

    /// Whether it is a table that passes `test`, or a view that reads one at any depth.
    pub fn reads(&self, test: &impl Fn(&Self) -> bool) -> bool {
        match &self.kind {
            RelationKind::View(view) => view.relations.known.iter().any(|(_, inner)| inner.reads(test)),
            _ => test(self),
        }
    }

    /// The vnodes of the table with these [uids](Self::uids), if it is that table or a view that reads it.
    fn vnodes_of(&self, uids: (TableUid, Option<TableUid>)) -> Option<&[Arc<dyn VnodeSource>]> {
        match &self.kind {
            RelationKind::View(view) => {
                view.relations.known.iter().find_map(|(_, inner)| inner.vnodes_of(uids))
            }
            _ => (self.uids() == Some(uids)).then_some(self.vnodes.as_slice()),
        }
    }

    /// Its columns and tags; `None` of a system table or view.
    #[must_use]
    pub fn schema(&self) -> Option<&TableSchema> {
        match &self.kind {
            RelationKind::Stable(stable) | RelationKind::Child { stable, .. } => Some(&stable.schema),
            RelationKind::Normal(table) => match &table.kind {
                TableKind::Normal { schema } => Some(schema),
                TableKind::Child { .. } => None,
            },
            RelationKind::System { .. } | RelationKind::View(_) => None,
        }
    }

    /// What a [`ScanRequest`] names it by: relation and child.
    pub fn uids(&self) -> Option<(TableUid, Option<TableUid>)> {
        match &self.kind {
            RelationKind::Stable(stable) => Some((stable.uid, None)),
            RelationKind::Child { table, stable } => Some((stable.uid, Some(table.uid))),
            RelationKind::Normal(table) => Some((table.uid, None)),
            RelationKind::System { .. } | RelationKind::View(_) => None,
        }
    }
}

impl RelationKind {
    /// Whether it is the same table, as it was. System tables have other rows each time.
    pub fn is_same(&self, other: &Self) -> bool {
        fn same<T: PartialEq>(one: &Arc<T>, other: &Arc<T>) -> bool {
            Arc::ptr_eq(one, other) || one == other
        }
        match (self, other) {
            (Self::Stable(one), Self::Stable(other)) => same(one, other),
            (Self::Child { table, stable }, Self::Child { table: other, stable: other_stable }) => {
                same(table, other) && same(stable, other_stable)
            }
            (Self::Normal(one), Self::Normal(other)) => same(one, other),
            (Self::View(one), Self::View(other)) => {
                one.query == other.query && one.relations.is_plan_compatible(&other.relations)
            }
            _ => false,
        }
    }
}

/// The resolved table names of a query.
#[derive(Clone, Debug, Default)]
pub struct Relations {
    /// Each name with its relation.
    pub known: Vec<(ObjectName, Relation)>,
    /// The super tables of which the query reads only the children without `_rp`, and those of the default retention policy.
    pub in_default_policy: Vec<TableUid>,
}

impl Relations {
    /// An empty set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds or replaces the relation for `name`, spelled as in the query.
    pub fn insert(&mut self, name: ObjectName, relation: Relation) {
        self.known.retain(|(n, _)| *n != name);
        self.known.push((name, relation));
    }

    /// Looks up a name.
    pub fn get(&self, name: &ObjectName) -> Result<&Relation> {
        let found = self.known.iter().find(|(n, _)| n == name).map(|(_, r)| r);
        found.ok_or_else(|| no_table(Code::TableNotExist, name))
    }

    /// The tag `_rp` of `relation` and the name of the default policy, if it is [read in that](Self::in_default_policy).
    #[must_use]
    pub fn default_policy(&self, relation: &Relation) -> Option<(ColumnId, String)> {
        let RelationKind::Stable(stable) = &relation.kind else { return None };
        if !self.in_default_policy.contains(&stable.uid) {
            return None;
        }
        Some((stable.schema.policy_tag()?.id, relation.database.options.default_policy_name().to_owned()))
    }

    /// Splits the vnodes of super tables that have fewer of them than `parallelism`, so that each core has one to scan.
    pub fn split_vnodes(&mut self, parallelism: usize) {
        self.split_once(parallelism, &mut BTreeMap::new());
    }

    /// All names of a super table get the same parts, because a cached plan binds its scans by uid.
    fn split_once(&mut self, parallelism: usize, done: &mut BTreeMap<TableUid, Vec<Arc<dyn VnodeSource>>>) {
        for (_, Relation { kind, vnodes, .. }) in &mut self.known {
            let parts_max = parallelism / vnodes.len().max(1);
            match kind {
                RelationKind::View(view) => Arc::make_mut(view).relations.split_once(parallelism, done),
                RelationKind::Stable(stable) => {
                    let is_split = parts_max > 1 && vnodes.iter().all(|vnode| vnode.remote().is_none());
                    let parts = |vnode: &Arc<dyn VnodeSource>| {
                        let parts = if is_split { vnode.split(stable.uid, parts_max) } else { None };
                        parts.unwrap_or_else(|| vec![Arc::clone(vnode)])
                    };
                    *vnodes = done
                        .entry(stable.uid)
                        .or_insert_with(|| vnodes.iter().flat_map(parts).collect())
                        .clone();
                }
                _ => {}
            }
        }
    }

    /// Total number of columns and tags. `None` if one relation is a system table, or a view whose plan cannot be cached.
    pub fn width(&self) -> Option<usize> {
        let widths = self.known.iter().map(|(_, relation)| match &relation.kind {
            RelationKind::View(view) => {
                let is_cacheable = view.query.standard().is_none() && !view.query.has_subquery_outside_from();
                view.relations.width().filter(|_| is_cacheable)
            }
            _ => relation.schema().map(|schema| schema.columns.len() + schema.tags.len()),
        });
        widths.sum()
    }

    /// A copy with placeholder vnodes, so that a cached plan does not keep vnodes alive.
    pub fn without_vnodes(&self) -> Self {
        let bare = |relation: &Relation| {
            let vnodes = relation.vnodes.iter().map(|_| Arc::new(UnboundVnode) as Arc<dyn VnodeSource>);
            let kind = match &relation.kind {
                RelationKind::View(view) => RelationKind::View(Arc::new(ResolvedView {
                    name: view.name.clone(),
                    query: view.query.clone(),
                    relations: view.relations.without_vnodes(),
                })),
                table => table.clone(),
            };
            Relation { database: Arc::clone(&relation.database), kind, vnodes: vnodes.collect() }
        };
        let known = self.known.iter().map(|(name, relation)| (name.clone(), bare(relation))).collect();
        Self { known, in_default_policy: self.in_default_policy.clone() }
    }

    /// The vnodes of a relation, or of one child of it. `None` if the query does not read it.
    pub fn vnodes(&self, relation: TableUid, child: Option<TableUid>) -> Option<&[Arc<dyn VnodeSource>]> {
        self.known.iter().find_map(|(_, known)| known.vnodes_of((relation, child)))
    }

    /// Whether a plan for `self` is valid for `other`.
    pub fn is_plan_compatible(&self, other: &Self) -> bool {
        let pairs = self.known.iter().zip(&other.known);
        self.known.len() == other.known.len()
            && self.in_default_policy == other.in_default_policy
            && pairs.into_iter().all(|((name, relation), (other_name, other))| {
                name == other_name
                    && relation.vnodes.len() == other.vnodes.len()
                    && relation.database == other.database
                    && relation.kind.is_same(&other.kind)
            })
    }
}

/// The error for a missing table or database, in the wording that TDengine clients expect.
#[must_use]
pub fn no_table(code: Code, name: &ObjectName) -> Error {
    Error::text(code, format!("Fail to get table info, error: {}: {name}", code.message()))
}

/// The read interface of one vnode.
pub trait VnodeSource: Send + Sync + fmt::Debug {
    /// Starts a scan. The stream shows the vnode at one log version: the applied one of this moment, or
    /// [`ScanRequest::as_of`] where given and still held.
    ///
    /// Rows come deduplicated (per table, timestamp and composite key the last write wins, column by column), without deleted rows, and
    /// without rows older than KEEP, unless the request has [bounds](ScanRequest::bounds).
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream>;

    /// As [`scan`](Self::scan), for a reader that takes a missing row for deleted: only a trusted clock hides rows past
    /// KEEP. Only a local vnode has it.
    fn scan_by_trusted_clock(&self, _request: ScanRequest) -> Result<SendableRecordBatchStream> {
        Err(Error::internal("a scan by the trusted clock needs a local vnode"))
    }

    /// As [`scan`](Self::scan), for aggregates: rows that something in `summary` stands for need not be among the rows. A
    /// vnode that knows of nothing gives all rows, as here.
    fn scan_summed(&self, request: ScanRequest, _summary: &Summary) -> Result<SummedScan> {
        Ok(SummedScan { rows: self.scan(request)?, blocks: Arc::default(), latest: Arc::default() })
    }

    /// Child tables of a super table that pass `filter`, with tags, in uid order, as they are at this moment.
    fn tables(&self, request: TableListRequest) -> Result<TableChunks>;

    /// As [`tables`](Self::tables) for the relation and the table filter of `request`, but only its columns, which are
    /// tags and the name. `None` if this source has no faster way for it.
    fn table_batches(&self, _request: &ScanRequest) -> Result<Option<TableBatches>> {
        Ok(None)
    }

    /// As [`table_batches`](Self::table_batches), for a source that has to wait for them. `None` for any other.
    fn table_stream(&self, _request: &ScanRequest) -> Result<Option<SendableRecordBatchStream>> {
        Ok(None)
    }

    /// Roughly how much it holds of a super table or normal table. `None` if that is not known here.
    fn size(&self, _relation: TableUid) -> Option<RelationSize> {
        None
    }

    /// The newest rows in files, for each relation that has enough to be worth reading ahead. Does no I/O.
    fn newest_rows(&self) -> Vec<NewestRows> {
        Vec::new()
    }

    /// Up to `parts_max` sources for one statement, with disjoint sets of the children of `stable`. They show the rows
    /// of one log version. `None` if scanning them in parallel would not pay off.
    fn split(&self, _stable: TableUid, _parts_max: usize) -> Option<Vec<Arc<dyn VnodeSource>>> {
        None
    }

    /// A source whose scans all show the rows of one log version, that of the first. `None` if this one does so
    /// already, or cannot.
    fn pinned(&self) -> Option<Arc<dyn VnodeSource>> {
        None
    }

    /// Fixes the rows, tables and tags of `request`, a scan of a super table without a limit, so that it can be read a few
    /// tables at a time. The new source lists those tables. Its scans differ from `request` only in [`TableFilter::names`].
    ///
    /// `None` if this source cannot do so, the list is too large, or the super table's tags are no longer `tag_ids`.
    fn frozen(&self, _request: ScanRequest, _tag_ids: &[ColumnId]) -> Result<Option<Arc<dyn VnodeSource>>> {
        Ok(None)
    }

    /// Where the vgroup is led, if that is another node.
    fn remote(&self) -> Option<RemoteVnode> {
        None
    }

    /// Whether it is a [`RestrictedSource`]. Nothing that was learned from it may be shared with other users.
    fn is_restricted(&self) -> bool {
        false
    }
}

/// An estimate for the planner.
#[derive(Clone, Copy, Debug, Default)]
pub struct RelationSize {
    /// Child tables; 0 or 1 for a normal table.
    pub tables: u64,
    /// Stored rows, including overwritten and deleted ones.
    pub rows: u64,
}

/// A few rows of each table, at the end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewestRows {
    /// The super table, or the normal table.
    pub relation: TableUid,
    /// Their timestamps.
    pub time: TimeRange,
    /// All rows of that file.
    pub file_rows: u64,
}

/// A vgroup that another node leads. Its scans run there, see `query::distributed`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteVnode {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// Its leader, as far as this node knows.
    pub dnode: DnodeId,
    /// The tables of a [`RestrictedSource`]. They travel with each scan, and the leader wraps its vnode in turn.
    pub within: Option<TableUids>,
}

impl VnodeSource for RemoteVnode {
    fn scan(&self, _request: ScanRequest) -> Result<SendableRecordBatchStream> {
        Err(Error::not_leader(self.vgroup.0, Some(self.dnode)))
    }

    fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
        Err(Error::not_leader(self.vgroup.0, Some(self.dnode)))
    }

    fn remote(&self) -> Option<RemoteVnode> {
        Some(self.clone())
    }
}

/// Tables, some at a time: there may be millions.
pub type TableChunks = Box<dyn Iterator<Item = Result<Vec<SelectedTable>>> + Send>;

/// The same with one row for each table.
pub type TableBatches = Box<dyn Iterator<Item = Result<RecordBatch>> + Send>;

/// A table with what all of its rows carry beside their columns.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectedTable {
    /// Never reused, so that a table made again under an old name shows none of its rows.
    pub uid: TableUid,
    /// Given as `tbname`.
    pub name: Arc<str>,
    /// In the order of the super table's tags; ones missing at the end are NULL.
    pub tags: Arc<[Value]>,
}

impl From<&TableInfo> for SelectedTable {
    fn from(table: &TableInfo) -> Self {
        let tags = match &table.kind {
            TableKind::Child { tags, .. } => Arc::clone(tags),
            TableKind::Normal { .. } => Arc::new([]),
        };
        Self { uid: table.uid, name: table.name.as_str().into(), tags }
    }
}

/// The placeholder for a vnode in a cached plan or a stage. It is replaced before execution.
#[derive(Debug)]
pub struct UnboundVnode;

impl VnodeSource for UnboundVnode {
    fn scan(&self, _request: ScanRequest) -> Result<SendableRecordBatchStream> {
        Err(Error::internal("cached plan executed with unbound scans"))
    }

    fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
        Err(Error::internal("cached plan executed with unbound scans"))
    }
}

/// What an aggregation can do with in place of rows: any of these.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// What these come to in blocks of rows. `None` where that is no answer.
    pub summands: Option<Vec<Summand>>,
    /// Of each table these rows. `None` where others count too.
    pub latest: Option<Vec<LatestRow>>,
}

/// A table's latest row, or its latest with a value of some column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatestRow {
    /// That column.
    pub with_value_of: Option<ColumnId>,
    /// Data columns that are read of the row.
    pub columns: Vec<ColumnId>,
}

/// A column of which a query wants to know what blocks of rows come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summand {
    /// Which.
    pub column: ColumnId,
    /// Blocks in which it is NULL somewhere are of no use.
    pub in_every_row: bool,
    /// Set if its integers are added up, to whether they are signed. Blocks whose sum may have wrapped are of no use.
    pub adds_signed: Option<bool>,
}

impl Summand {
    /// Any block with known statistics is of use.
    #[must_use]
    pub const fn of(column: ColumnId) -> Self {
        Self { column, in_every_row: false, adds_signed: None }
    }

    /// Whether `sum` can stand for its block of `rows` rows.
    #[must_use]
    pub fn accepts(&self, sum: &BlockSum, rows: u64) -> bool {
        sum.is_known()
            && (sum.count == rows || !self.in_every_row)
            && !self.adds_signed.is_some_and(|is_signed| sum.may_have_wrapped(is_signed))
    }
}

/// A scan of which some rows are summed up. Each row is either among the rows or in one of the blocks, or its table has
/// its latest rows in `latest` and none elsewhere.
pub struct SummedScan {
    /// Rows.
    pub rows: SendableRecordBatchStream,
    /// Complete once `rows` has come to its end.
    pub blocks: Arc<Mutex<Vec<SummedBlocks>>>,
    /// Complete then too.
    pub latest: Arc<Mutex<Vec<LatestRows>>>,
}

/// Of some tables those rows that [`Summary::latest`] chooses, perhaps with others that it would not choose beside them. A
/// value that no choice reads may be missing.
#[derive(Debug)]
pub struct LatestRows {
    /// With the columns of the request.
    pub rows: RecordBatch,
    /// What they hold of the queries' memory.
    pub held: Reservation,
}

impl fmt::Debug for SummedScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SummedScan").finish_non_exhaustive()
    }
}

/// Blocks of rows that are summed up, each of one table.
#[derive(Debug)]
pub struct SummedBlocks {
    /// One row a block, with the columns of the request: tags and name of its table, NULL for data columns.
    pub labels: RecordBatch,
    /// Rows of each block.
    pub rows: Vec<u64>,
    /// Of the first and the last row of each block.
    pub times: Vec<TimeRange>,
    /// For each of the summands that were asked for, what it comes to in each block.
    pub sums: Vec<Vec<BlockSum>>,
    /// What they hold of the queries' memory.
    pub held: Reservation,
}

/// What the values of one column come to in one block of rows. Values are 64 bits: of an `i64` for signed integers, of a
/// `u64` for unsigned ones, of an `f64` for floats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockSum {
    /// Values that are not NULL; the others mean nothing where it is 0.
    pub count: u64,
    /// Their sum; that of integers wraps.
    pub sum: u64,
    /// Least.
    pub min: u64,
    /// Largest.
    pub max: u64,
    /// Of the earliest row that has a value.
    pub first: u64,
    /// Of the latest row that has one.
    pub last: u64,
}

impl BlockSum {
    /// No value at all.
    pub const EMPTY: Self = Self { count: 0, sum: 0, min: 0, max: 0, first: 0, last: 0 };
    /// Nobody knows.
    pub const UNKNOWN: Self = Self { count: u64::MAX, ..Self::EMPTY };

    /// Whether it says anything.
    #[must_use]
    pub const fn is_known(&self) -> bool {
        self.count != u64::MAX
    }

    /// Whether the sum of these integers may lie outside the range of an `i64`.
    #[must_use]
    pub fn may_have_wrapped(&self, is_signed: bool) -> bool {
        let size = |bits: u64| if is_signed { bits.cast_signed().unsigned_abs() } else { bits };
        size(self.min).max(size(self.max)).saturating_mul(self.count) > i64::MAX.cast_unsigned()
    }

    /// Its numbers in the order of the fields.
    #[must_use]
    pub const fn numbers(&self) -> [u64; 6] {
        [self.count, self.sum, self.min, self.max, self.first, self.last]
    }
}

/// What to read.
#[derive(Clone, Debug)]
pub struct ScanRequest {
    /// The super table, or the normal table.
    pub relation: TableUid,
    /// One child only.
    pub child: Option<TableUid>,
    /// Output columns in order. Names and types are those of `schema`.
    pub columns: Vec<ScanColumn>,
    /// Output schema: columns and tags as their Arrow types, `tbname` as Dictionary(Int32, Utf8). A tag, or a text or
    /// binary column, is dictionary-encoded if its type here is Dictionary(Int32, _). A NULL is then a NULL key.
    pub schema: SchemaRef,
    /// Timestamps wanted, in ticks, both ends included.
    pub time: TimeRange,
    /// Which children, decided on tags and name before any row is read.
    pub table_filter: Option<TableFilter>,
    /// Conditions that every returned row must pass; the plan does not check them again. Their columns need not be
    /// among `columns`. A condition must cause no error on a row that an earlier one rejects.
    pub row_filters: Vec<RowFilter>,
    /// Order that the caller relies on.
    pub order: ScanOrder,
    /// No more rows than this are needed (after all filters).
    pub limit: Option<usize>,
    /// Only the first rows in some order are needed. `order` must then be [`ScanOrder::Any`].
    pub top: Option<TopN>,
    /// Show the rows as of this version.
    pub as_of: Option<Version>,
    /// Set for a stream, which also reads the rows that KEEP hides.
    pub bounds: Option<Arc<ScanBounds>>,
    /// What it may hold: rows that are made and not yet taken are reserved there.
    pub memory: QueryMemory,
}

/// The caller needs only the first `rows` rows in the order of one column. A scan may leave out any of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopN {
    /// The sort key, as an index into [`ScanRequest::columns`].
    pub column: usize,
    /// Whether the largest value comes first.
    pub descending: bool,
    /// Whether NULL comes before all values.
    pub nulls_first: bool,
    /// N, including an OFFSET.
    pub rows: usize,
    /// Whether all rows that equal the N-th are needed too, because further keys decide among them. -0.0 equals 0.0.
    pub with_ties: bool,
    /// Rows with a NULL in one of these output columns do not count towards N. `LAST(x)` needs a row with an `x`.
    pub not_null: Vec<usize>,
}

/// One output column of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScanColumn {
    /// A data column.
    Column(ColumnId),
    /// A tag of the row's table.
    Tag(ColumnId),
    /// The name of the row's table.
    Tbname,
}

/// Closed range of ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TimeRange {
    /// First wanted.
    pub first: i64,
    /// Last wanted, included.
    pub last_inclusive: i64,
}

impl TimeRange {
    /// Everything.
    pub const ALL: Self = Self { first: i64::MIN, last_inclusive: i64::MAX };

    /// Whether no tick is in it.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.first > self.last_inclusive
    }

    /// The ticks in both.
    #[must_use]
    pub fn intersect(self, other: Self) -> Self {
        Self {
            first: self.first.max(other.first),
            last_inclusive: self.last_inclusive.min(other.last_inclusive),
        }
    }

    /// Moved by `ticks`. An unbounded end stays unbounded, and an empty range stays empty.
    #[must_use]
    pub fn shifted(self, ticks: i64) -> Self {
        let moved = |time: i64, unbounded: i64| {
            if time == unbounded || self.is_empty() { time } else { time.saturating_add(ticks) }
        };
        Self { first: moved(self.first, i64::MIN), last_inclusive: moved(self.last_inclusive, i64::MAX) }
    }

    /// Whether `ticks` is in it.
    #[must_use]
    pub const fn contains(self, ticks: i64) -> bool {
        self.first <= ticks && ticks <= self.last_inclusive
    }
}

/// A condition on data columns, of which only true keeps a row.
#[derive(Clone, Debug)]
pub struct RowFilter {
    /// Evaluated over a batch of these columns.
    pub predicate: Arc<dyn PhysicalExpr>,
    /// What it reads.
    pub columns: Vec<ColumnId>,
    /// Their names and types.
    pub schema: SchemaRef,
}

/// A condition on the children of a super table.
#[derive(Clone, Debug)]
pub struct TableFilter {
    /// The only tables that the reader may see. The vnode starts from them, and evaluates the rest of the filter for no
    /// others. Only a [`RestrictedSource`] sets it.
    pub within: Option<TableUids>,
    /// Names, where the condition holds for a known few only (`tbname = 'd1'`, `tbname IN (..)`): looked up, not scanned.
    pub names: Option<Vec<String>>,
    /// What the condition says of single tags: all of it holds wherever the predicate does. A vnode that knows which values
    /// there are need not ask about each child.
    pub tags: Vec<TagCondition>,
    /// Whether `tags` say all that the predicate says.
    pub tags_suffice: bool,
    /// Evaluated over a batch of one row a child with the columns of `columns`; true keeps the child.
    pub predicate: Option<Arc<dyn PhysicalExpr>>,
    /// Columns of that batch: tags and tbname.
    pub columns: Vec<ScanColumn>,
    /// Their names and types.
    pub schema: SchemaRef,
}

impl TableFilter {
    /// Keeps every child.
    #[must_use]
    pub fn all() -> Self {
        let schema = Arc::new(arrow_schema::Schema::empty());
        Self {
            within: None,
            names: None,
            tags: Vec::new(),
            tags_suffice: true,
            predicate: None,
            columns: Vec::new(),
            schema,
        }
    }

    /// Narrows `filter` to the children called `names`.
    pub(crate) fn among(filter: Option<Self>, names: &[String]) -> Self {
        let Some(filter) = filter else {
            return Self { names: Some(names.to_vec()), tags_suffice: false, ..Self::all() };
        };
        // The predicate still checks the filter's own names.
        Self { names: Some(names.to_vec()), ..filter }
    }
}

/// A condition on one tag.
#[derive(Clone, Debug)]
pub struct TagCondition {
    /// Which.
    pub tag: ColumnId,
    /// Evaluated over a batch of `schema`.
    pub predicate: Arc<dyn PhysicalExpr>,
    /// The tag as the only column.
    pub schema: SchemaRef,
}

impl TagCondition {
    /// Type of the tag.
    #[must_use]
    pub fn data_type(&self) -> &DataType {
        self.schema.fields().first().map_or(&DataType::Null, |tag| tag.data_type())
    }
}

/// Order of a scan's rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScanOrder {
    /// None needed.
    #[default]
    Any,
    /// By table (rows of one table lie together), then time, then composite key.
    TableTime,
    /// By time over all tables of the vnode; rows of one instant and table by composite key.
    Time,
}

/// Which children to list.
#[derive(Clone, Debug)]
pub struct TableListRequest {
    /// The super table.
    pub stable: TableUid,
    /// Condition.
    pub filter: Option<TableFilter>,
}
