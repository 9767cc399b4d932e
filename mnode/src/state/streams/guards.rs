//! Refuses statements that would take away what a stream needs.

use model::stream::Stream;
use model::{Code, Error, Result, TableUid};

use crate::spec::StableChange;
use crate::state::MnodeState;

impl MnodeState {
    /// Refuses DROP DATABASE if a stream connects the database with another one.
    pub(in crate::state) fn check_database_has_no_stream(&self, by: &str, name: &str) -> Result<()> {
        self.refuse_for_streams(by, |stream| {
            (stream.source_database == name) != (stream.target_database == name)
        })
    }

    /// Drops the streams that read and write only this database.
    pub(in crate::state) fn drop_streams_of(&mut self, database: &str) {
        self.streams.by_name.retain(|_, stream| stream.source_database != database);
    }

    pub(in crate::state) fn check_stable_has_no_stream(&self, by: &str, stable: TableUid) -> Result<()> {
        self.refuse_for_streams(by, |stream| {
            stream.source_relation() == stable || stream.target_uid == stable
        })
    }

    /// Refuses to drop or rename a column or tag of a stream's target, or one of its source that it reads.
    pub(in crate::state) fn check_streams_allow(
        &self,
        by: &str,
        stable: TableUid,
        change: &StableChange,
    ) -> Result<()> {
        let (StableChange::DropColumn(name)
        | StableChange::DropTag(name)
        | StableChange::RenameTag { name, .. }) = change
        else {
            return Ok(());
        };
        self.refuse_for_streams(by, |stream| {
            stream.target_uid == stable
                || (stream.source_relation() == stable && stream.source_columns.contains(name))
        })
    }

    pub(in crate::state) fn check_user_has_no_stream(&self, by: &str, user: &str) -> Result<()> {
        self.refuse_for_streams(by, |stream| stream.owner == user)
    }

    /// Fails if any stream matches. The error names those that `by` may see, and counts the others.
    fn refuse_for_streams(&self, by: &str, matches: impl Fn(&Stream) -> bool) -> Result<()> {
        let (seen, hidden): (Vec<_>, Vec<_>) = self
            .streams
            .iter()
            .filter(|stream| matches(stream))
            .partition(|stream| self.privileges(by).sees_stream(stream));
        let error = || Error::of(Code::StreamMustDrop).naming(seen.iter().map(|stream| stream.name.as_str()));
        match hidden.len() {
            0 if seen.is_empty() => Ok(()),
            0 => Err(error()),
            count => {
                Err(error().about(format_args!("({count} not visible to you: ask their owners or root)")))
            }
        }
    }
}
