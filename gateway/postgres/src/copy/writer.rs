//! Stores the batches of a load.

use std::sync::Arc;

use engine::{Engine, LoadKeys, Session, StatementContext};
use model::{Code, Error, Result};
use query::ast::ObjectName;
use query::binding::Binding;
use query::literal::Warnings;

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
    pub keys: LoadKeys,
}

impl Writer {
    /// Stores all rows, or none if one of them is invalid. Returns the engine's warnings.
    pub async fn insert(&self, rows: Binding, keys: Option<&mut LoadKeys>) -> Result<Warnings> {
        self.session.check_open()?;
        let (table, columns) = (self.table.clone(), Some(self.columns.clone()));
        let written = self.engine.load_arrays(&self.session, &self.cx, table, columns, rows, keys).await?;
        Ok(written.warnings)
    }

    /// Stores the rows in their order. If the engine refuses some, halving the batch finds them.
    pub async fn write(self: Arc<Self>, batch: Batch, mut keys: LoadKeys) -> Written {
        let mut progress = Progress { rejections: batch.rejections, ..Progress::default() };
        let mut parts = vec![(0, batch.lines.as_slice())];
        while let Some((start, lines)) = parts.pop() {
            let (Some(&first), Some(&last)) = (lines.first(), lines.last()) else { continue };
            match self.insert(batch.rows.slice(start..start + lines.len()), Some(&mut keys)).await {
                Ok(warnings) => {
                    progress.stored += lines.len() as u64;
                    progress.warnings += warnings;
                    progress.last_line = last;
                }
                Err(error) if !is_about_row(error.code()) => {
                    progress.uncertain_lines = (error.code() != Code::RowsCollide).then_some([first, last]);
                    return Written { progress, failure: Some(error.after_partial_write().into()), keys };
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
                        return Written { progress, failure: Some(error), keys };
                    }
                }
            }
        }
        Written { progress, failure: None, keys }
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
