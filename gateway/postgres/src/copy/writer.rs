//! Stores the batches of a load.

use std::sync::Arc;

use engine::{Engine, Session, StatementContext};
use model::{Code, Error, Result};
use query::ast::ObjectName;
use query::binding::Binding;

use super::decoder::Batch;
use super::options::OnError;
use super::report::{Progress, located};
use crate::errors::PgError;

/// The table and columns that rows go to.
pub(super) struct Writer {
    pub engine: Arc<Engine>,
    pub session: Session,
    pub cx: StatementContext,
    pub table: ObjectName,
    pub columns: Vec<String>,
    pub on_error: OnError,
}

/// The outcome of one batch.
pub(super) struct Written {
    pub progress: Progress,
    /// Why the load must end.
    pub failure: Option<PgError>,
}

impl Writer {
    /// Stores all rows, or none if one of them is invalid. Returns the number of distinct keys.
    pub async fn insert(&self, rows: Binding) -> Result<u64> {
        self.session.check_open()?;
        self.engine
            .insert_arrays(&self.session, &self.cx, self.table.clone(), Some(self.columns.clone()), rows)
            .await
    }

    /// Stores the rows in their order. If the engine refuses some, halving the batch finds them.
    pub async fn write(self: Arc<Self>, batch: Batch) -> Written {
        let mut progress = Progress { rejections: batch.rejections, ..Progress::default() };
        let mut parts = vec![(0, batch.lines.as_slice())];
        while let Some((start, lines)) = parts.pop() {
            let (Some(&first), Some(&last)) = (lines.first(), lines.last()) else { continue };
            match self.insert(batch.rows.slice(start..start + lines.len())).await {
                Ok(distinct) => {
                    progress.stored += lines.len() as u64;
                    progress.repeated += (lines.len() as u64).saturating_sub(distinct);
                    progress.last_line = last;
                }
                Err(error) if !is_about_row(error.code()) => {
                    progress.uncertain_lines = Some([first, last]);
                    return Written { progress, failure: Some(error.after_partial_write().into()) };
                }
                Err(_) if lines.len() > 1 => {
                    let (earlier, later) = lines.split_at(lines.len() / 2);
                    parts.extend([(start + earlier.len(), later), (start, earlier)]);
                }
                Err(error) => {
                    let error = Error::text(error.code(), error.message().trim_end_matches(" row=1"))
                        .hint(error.help());
                    let error = located(error.into(), &self.table.name, first, None);
                    progress.rejections.add(first, error.clone());
                    if self.on_error == OnError::Stop {
                        return Written { progress, failure: Some(error) };
                    }
                }
            }
        }
        Written { progress, failure: None }
    }
}

/// Whether a row's child table, tags, size or values cause the error.
fn is_about_row(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidIdentifier
            | Code::OtherDatabase
            | Code::SystemTable
            | Code::OtherStable
            | Code::TableExists
            | Code::ViewNameConflict
            | Code::TagsTooLong
            | Code::RowTooLong
            | Code::ValueTooLong
            | Code::WrongValueType
            | Code::TimestampOutOfRange
    )
}
