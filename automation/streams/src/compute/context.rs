//! What one step needs to read the source and the target.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use engine::{Engine, Outcome, ResultStream, Session, StatementContext};
use futures::future::BoxFuture;
use model::stream::FinalWindows;
use model::{Code, DatabaseInfo, Error, Result, TableUid};
use query::ast::Query;
use query::source::TimeRange;
use query::stream::FittedPlan;

use super::definition::Definition;
use super::expiry::Expiry;
use super::followers::ChangedRows;
use super::piece::{Piece, Size};
use super::ranges::range;
use crate::source_keep::SourceKeep;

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
    /// When the stream was created.
    pub created_ns: i64,
    pub expiry: Expiry,
    pub finals: FinalWindows,
    /// Whether the KEEP of the source, and not only that of the target, may have left work undone.
    pub awaits_source_keep: bool,
    /// The latest final window that was reported since the stream last had no work.
    pub last_final: Option<i64>,
    pub causes: Causes,
    pub changed: Arc<ChangedRows>,
    /// For SESSION, STATE and EVENT, the pieces that became due together with the current one.
    pub due: Arc<[Piece]>,
    /// The newest timestamp when the stream last had no work. A later window lacks a result only because it is new.
    pub settled_until: i64,
    /// Without FILL_HISTORY, rows that the stream has not read may be stored up to about this time.
    pub history_until: i64,
    /// A restart under MAX_DELAY may have marked the rows of all tables as changed up to this time.
    pub replayed_until: i64,
    /// Whether the step belongs to a pass over the stored rows.
    pub is_pass: bool,
    /// Whether that pass replaces records which the stream has not read.
    pub is_blind: bool,
    /// Set with an error if the step must be repeated because KEEP or the clock has changed.
    pub must_repeat: bool,
    /// A window that ends earlier has only history that the stream was not asked to fill in.
    pub history_before: i64,
    /// See [`model::stream::StreamProgress::small_drop`].
    pub small_drop: Option<i64>,
    /// Why a result was not stored.
    pub skipped: Option<Error>,
    /// How many were not.
    pub skipped_results: usize,
    /// Set with an error if the step must be repeated after a key tag of the target has got this type.
    pub wider_tag: Option<(String, model::DataType)>,
}

/// The kinds of changes that are not in the target yet, besides written rows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Causes {
    pub has_delete: bool,
    /// A changed tag or a dropped table.
    pub has_table_change: bool,
    /// A recomputation of shared partitions that a restart has interrupted. A changed tag may have caused it.
    pub has_resumed_pass: bool,
    /// The changes since the checkpoint. Their results may have been written before a crash.
    pub has_replay: bool,
}

impl<'a> Context<'a> {
    pub fn plan(&self) -> &'a FittedPlan {
        &self.definition.plan
    }

    /// Starts a query. The future's type is erased, which keeps those of the callers small.
    pub fn query(&self, query: Query) -> BoxFuture<'_, Result<ResultStream>> {
        Box::pin(async move {
            match self.engine.select(&self.session, &self.statement, query).await? {
                Outcome::Rows(result) => Ok(result),
                _ => Err(Error::internal("a stream's query has no result")),
            }
        })
    }

    /// Reports results that cannot be stored. The stream goes on without them.
    pub fn skip(&mut self, error: Error, results: usize) {
        self.skipped_results += results;
        self.skipped = Some(error.about("(a result was not stored)"));
    }

    /// Reports a window that gets no result for its new rows, because its first ones have expired.
    pub fn skip_outgrown_window(&mut self) {
        let error = Error::with(
            Code::TimestampOutOfRange,
            "the window's first rows are older than the source's KEEP",
        );
        self.skip(
            error.hint("make the source's KEEP longer than the windows; this does not restore deleted rows"),
            1,
        );
    }

    /// Reports that a final window has ignored a change, or got no result or one without its first step.
    pub fn note_final(&mut self, table: Option<&str>, key: i64) {
        self.finals.changes = self.finals.changes.saturating_add(1);
        if self.last_final <= Some(key) {
            self.last_final = Some(key);
            (self.finals.table, self.finals.time) = (table.map(str::to_owned), Some(key));
        }
    }

    /// Notes that work was left undone that another KEEP of the source may allow.
    pub fn note_hidden(&mut self) {
        self.awaits_source_keep = true;
        self.await_keep();
    }

    fn await_keep(&mut self) {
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
        !self.is_pass || self.causes.has_table_change
    }

    /// Whether the step may move results to other children, or finish such a move.
    pub const fn may_move_results(&self) -> bool {
        self.causes.has_table_change || (self.is_pass && self.causes.has_resumed_pass)
    }

    /// The error that ends the step, and makes the stream take it again.
    pub fn repeat(&mut self) -> Error {
        self.must_repeat = true;
        Error::text(Code::Unreachable, "KEEP changed while the stream was computing results")
    }

    /// The timestamps that the KEEP of a target child allows, or that of any child.
    pub fn storable(&self, child: Option<&str>) -> TimeRange {
        let options = &self.target_database.options;
        let own = child.map(|child| options.table_keep_minutes(Some(self.target_uid), child));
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
