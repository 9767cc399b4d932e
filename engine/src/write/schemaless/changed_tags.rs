//! Finds the tables of series by their tags, and gives tables the tags that they lack.

use std::sync::Arc;

use ingest::identity::Choice;
use ingest::points::{Chunk, MissingTags, NewSeries, NewTable, PointError, SeriesId};
use model::{DatabaseId, Error, Result, Retry, TableInfo};
use vnode::{ChildTags, TableDdl};

use crate::engine::Engine;
use crate::series_search::WantedSeries;
use crate::session::Session;

/// The most tables that are looked up with one request, or changed with one round of WAL records.
const PAGE_TABLES: usize = 256;

impl Engine {
    /// Finds the new series of a chunk that have a table under another name. Returns the choices for the others.
    pub(super) async fn find_by_tags(
        &self,
        chunk: &mut Chunk,
    ) -> Result<Vec<(SeriesId, Choice<Arc<TableInfo>>)>> {
        let mut chosen = Vec::new();
        for NewSeries { stable, series } in chunk.new_series() {
            let wanted =
                series.iter().map(|(_, series)| WantedSeries { tags: series.tags, tags_hold_name: true });
            let wanted = Vec::from_iter(wanted);
            let choices = self.choose_for_points(chunk.database(), stable, &wanted).await?;
            chosen.extend(series.iter().map(|(id, _)| *id).zip(choices));
        }
        for (id, choice) in chosen.extract_if(.., |(_, choice)| matches!(choice, Choice::Existing(_))) {
            chunk.resolve_by_tags(id, &choice);
        }
        Ok(chosen)
    }

    /// Sets the tags that new tables lack because another request created them first. Returns the notes of those that stay NULL.
    pub(super) async fn complete_tags(
        &self,
        session: &Session,
        database: DatabaseId,
        tables: &[NewTable],
    ) -> Result<Vec<PointError>> {
        let (mut missing, mut notes) = (Vec::new(), Vec::new());
        for page in tables.chunks(PAGE_TABLES) {
            let names = Vec::from_iter(page.iter().map(|table| (database, table.name.as_str())));
            for (table, found) in page.iter().zip(self.lookup_tables(&names).await?) {
                missing.extend(found.and_then(|found| table.missing_tags(&found, &mut notes)));
            }
        }
        notes.extend(self.set_missing_tags(session, database, &missing).await?);
        Ok(notes)
    }

    /// Returns the notes of the tags that stay NULL, as after SET TAG to NULL or because of their length.
    pub(super) async fn set_missing_tags(
        &self,
        session: &Session,
        database: DatabaseId,
        missing: &[MissingTags],
    ) -> Result<Vec<PointError>> {
        let mut notes = Vec::new();
        for round in missing.chunks(PAGE_TABLES) {
            let (mut children, mut names) =
                (Vec::with_capacity(round.len()), Vec::with_capacity(round.len()));
            for MissingTags { table, uid, values, .. } in round {
                let values = values.clone().into_iter().collect();
                children.push((database, ChildTags { name: table.clone(), uid: *uid, values }));
                names.push((database, table.as_str()));
            }
            let filled = self
                .define_parts(session, children, |child| &child.name, TableDdl::FillTags, Retry::SetTags)
                .await;
            if let Some(error) = filled.err().filter(Error::may_retry) {
                return Err(error);
            }
            let tables = self.lookup_tables(&names).await?;
            for (wanted, found) in round.iter().zip(tables) {
                if let Some(table) = found {
                    notes.extend(wanted.still_unset(&table));
                }
            }
        }
        Ok(notes)
    }
}
