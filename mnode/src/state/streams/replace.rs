//! Gives a stream another statement in one record, so that its target is never without a stream.

use model::stream::{Backfill, StreamId};
use model::{Code, Error, Result};

use crate::state::{Event, MnodeState};

/// A new statement for a stream. It must have the same source, target, windows and keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamReplacement {
    /// The stream.
    pub id: StreamId,
    /// The statement that the new one was checked against.
    pub old_sql: String,
    /// The new statement.
    pub sql: String,
    /// The names of the source's columns and tags that it uses.
    pub source_columns: Vec<String>,
}

impl MnodeState {
    pub(in crate::state) fn check_replace_stream(
        &self,
        by: &str,
        replacement: &StreamReplacement,
    ) -> Result<()> {
        let stream = self.streams.get(replacement.id).ok_or_else(|| Error::of(Code::StreamNotExist))?;
        self.privileges(by).require_owner(&stream.owner)?;
        if stream.sql != replacement.old_sql && stream.sql != replacement.sql {
            let text = format!("another statement has replaced {} meanwhile", stream.name);
            return Err(Error::text(Code::InvalidOperation, text).hint("run the statement again"));
        }
        Ok(())
    }

    /// The new epoch fences the old query. The offsets and the expiry hold stay, so that no row expires unprocessed.
    pub(in crate::state) fn apply_replace_stream(&mut self, replacement: &StreamReplacement) -> Vec<Event> {
        self.streams.edit(replacement.id, |stream| {
            stream.sql.clone_from(&replacement.sql);
            stream.source_columns.clone_from(&replacement.source_columns);
            stream.reads_default_policy = true;
            stream.epoch += 1;
            stream.progress.backfill = Some(Backfill::default());
            (stream.progress.last_error, stream.progress.mixture) = (None, None);
        });
        vec![Event::Catalog]
    }
}
