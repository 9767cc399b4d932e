//! What one step needs to read the source and the target.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use engine::{Engine, Outcome, ResultStream, Session, StatementContext};
use futures::future::BoxFuture;
use model::{Code, DatabaseInfo, Error, Result, TableUid};
use query::ast::Query;
use query::source::TimeRange;
use query::stream::FittedPlan;

use super::definition::Definition;
use super::piece::{Piece, Size};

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
    /// The timestamps that the target's KEEP allows.
    pub storable: TimeRange,
    /// The source's KEEP may have removed earlier rows.
    pub source_kept_from: i64,
    /// A window that ends earlier has only history that the stream was not asked to fill in.
    pub history_before: i64,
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

    /// Reports a result that stays as it is, because some of its source rows may have expired.
    pub fn skip_expired_window(&mut self) {
        let error = Error::with(Code::TimestampOutOfRange, "the window begins before the source's KEEP");
        self.skip(error.hint("raise KEEP of the source database, or use shorter windows"), 1);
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
