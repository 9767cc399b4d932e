//! What one step needs to read the source and the target.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use engine::{Engine, ResultStream, Session, StatementContext};
use futures::future::BoxFuture;
use model::horizon::ExpiryHold;
use model::stream::FinalWindows;
use model::{Code, DatabaseInfo, Error, Result, TableUid};
use query::ast::Query;
use query::source::{ScanBounds, TimeRange};
use query::stream::FittedPlan;

use super::definition::Definition;
use super::expiry::Expiry;
use super::horizons::Horizons;
use super::piece::{Piece, Size};
use super::ranges::range;
use crate::source_keep::SourceKeep;

/// The longest list of table names in a query.
pub(super) const NAMES_MAX: usize = 4_096;
/// A piece is divided if the rows within its range take more memory.
const PIECE_BYTES_MAX: usize = 48 << 20;
/// The limit for a piece that cannot be divided, and for rows outside a piece's range.
const STEP_BYTES_MAX: usize = 512 << 20;
/// The memory for sorting and comparing one row, without its values.
const ROW_OVERHEAD_BYTES: usize = 128;

pub(super) struct Context<'a> {
    pub engine: &'a Engine,
    /// The owner's. Its writes are fenced.
    pub session: Session,
    pub statement: StatementContext,
    pub definition: &'a Definition,
    pub target_database: Arc<DatabaseInfo>,
    pub target_uid: TableUid,
    pub target_keep: SourceKeep,
    /// The stream's WATERMARK.
    pub watermark_ns: i64,
    pub expiry: Expiry,
    pub horizons: Horizons,
    /// What the checkpoint allows expiry to delete.
    pub hold: Option<ExpiryHold>,
    /// What [`Self::read`] reads.
    pub bounds: Arc<ScanBounds>,
    /// Set while the first parts of windows are written that end before this time.
    pub cut_at: Option<i64>,
    /// Whether its changes were noted before the stream had stored any horizons.
    pub has_backlog: bool,
    /// Set while the first horizons are found.
    pub is_new: bool,
    pub finals: FinalWindows,
    /// Whether a changed tag or a dropped table is not in the target yet.
    pub has_table_change: bool,
    /// No result has a later row, unless it was written since the stream last had no work.
    pub settled_until: i64,
    /// Whether the step belongs to a pass over the stored rows.
    pub is_pass: bool,
    /// Set with an error if the step must be repeated because KEEP, the clock or a horizon has changed.
    pub must_repeat: bool,
    /// A window that ends earlier has only history that the stream was not asked to fill in.
    pub history_before: i64,
    /// See [`model::stream::StreamProgress::mixture`].
    pub mixture: Option<i64>,
    /// Why a result was not stored.
    pub skipped: Option<Error>,
    /// How many were not.
    pub skipped_results: usize,
    /// Set with an error if the step must be repeated after a key tag of the target has got this type.
    pub wider_tag: Option<(String, model::DataType)>,
}

impl<'a> Context<'a> {
    pub fn plan(&self) -> &'a FittedPlan {
        &self.definition.plan
    }

    /// Starts a query of the target, or of tags.
    pub fn query(&self, query: Query) -> BoxFuture<'_, Result<ResultStream>> {
        self.engine.select_within(&self.session, &self.statement, query, None)
    }

    /// Starts a query of the source's rows.
    pub fn read(&self, query: Query) -> BoxFuture<'_, Result<ResultStream>> {
        self.engine.select_within(&self.session, &self.statement, query, Some(Arc::clone(&self.bounds)))
    }

    /// Narrows what [`Self::read`] reads.
    pub fn read_within(&mut self, bounds: ScanBounds) {
        self.bounds = Arc::new(bounds);
    }

    /// Lets [`Self::read`] read all stored rows.
    pub fn read_all(&mut self) {
        self.read_within(ScanBounds::within(TimeRange::ALL));
    }

    /// Reports results that cannot be stored. The stream goes on without them.
    pub fn skip(&mut self, error: Error, results: usize) {
        self.skipped_results += results;
        self.skipped = Some(error.about("(a result was not stored)"));
    }

    /// Reports that a final window has ignored a change, or lacks something.
    pub fn note_final(&mut self, table: Option<&str>, key: i64) {
        self.finals.note(table, key);
    }

    /// The same for a window that the step has left out.
    pub fn note_left_out(&mut self, table: Option<&str>, key: i64) {
        if self.is_change() {
            self.note_final(table, key);
        }
    }

    /// Notes that work was left undone that another KEEP may allow.
    pub fn await_keep(&mut self) {
        self.finals.keep_digest = Some(self.expiry.keep.digest_with(self.target_keep));
        self.finals.hidden_at_ns = self.finals.hidden_at_ns.max(Some(self.statement.now_ns));
    }

    /// Notes that the results from `first_key` on need an update, of which a shorter KEEP of the target prevents a part.
    pub fn note_hidden_results(&mut self, first_key: i64) {
        let minutes = self.target_keep.shortest_minutes;
        let kept = self.target_database.options.accepted_ticks_within(minutes, self.statement.now_ns);
        if minutes < self.expiry.keep.longest_minutes && first_key < *kept.start() {
            self.await_keep();
        }
    }

    /// Whether the step follows changes of the source. A pass also visits windows that nothing has changed.
    pub const fn is_change(&self) -> bool {
        !self.is_pass || self.has_table_change
    }

    /// The error that ends the step, and makes the stream take it again.
    pub fn repeat(&mut self) -> Error {
        self.must_repeat = true;
        Error::text(Code::Unreachable, "KEEP changed while the stream was computing results")
    }

    /// The timestamps that the KEEP of a target child allows, or that of any child.
    pub fn storable(&self, child: Option<&str>) -> TimeRange {
        let options = &self.target_database.options;
        let own = child.map(|child| {
            options.own_keep_minutes(Some(self.target_uid), child).unwrap_or(self.target_keep.usual_minutes)
        });
        let ticks = options.accepted_ticks_within(options.effective_keep_minutes(own), self.statement.now_ns);
        range(*ticks.start(), *ticks.end())
    }
}

/// Limits the rows that a step holds.
pub(super) struct Budget {
    /// Dividing the piece reduces only the rows in this range. `None` if it cannot be divided.
    divisible: Option<TimeRange>,
    divisible_bytes: usize,
    bytes: usize,
}

impl Budget {
    pub fn of(piece: &Piece) -> Self {
        Self {
            divisible: (piece.size != Size::Indivisible).then_some(piece.range),
            divisible_bytes: 0,
            bytes: 0,
        }
    }

    /// Counts a row with the timestamp `ticks`.
    ///
    /// # Errors
    /// [`Code::OutOfMemory`], after which the caller divides the piece.
    pub fn charge(&mut self, ticks: i64, value_bytes: usize) -> Result<()> {
        let bytes = value_bytes + ROW_OVERHEAD_BYTES;
        self.bytes += bytes;
        if self.divisible.is_some_and(|range| range.contains(ticks)) {
            self.divisible_bytes += bytes;
        }
        if self.divisible_bytes <= PIECE_BYTES_MAX && self.bytes <= STEP_BYTES_MAX {
            return Ok(());
        }
        let text = format!("the results that one change affects exceed {} MiB", STEP_BYTES_MAX >> 20);
        Err(Error::text(Code::OutOfMemory, text).hint("partition the stream by tbname and tags only"))
    }
}

/// The values of a column of table names.
pub(super) fn names_of(column: Option<&ArrayRef>) -> Result<StringArray> {
    let column = column.ok_or_else(|| Error::internal("a stream's result lacks the table name"))?;
    Ok(cast(column, &DataType::Utf8).map_err(Error::internal)?.as_string::<i32>().clone())
}
