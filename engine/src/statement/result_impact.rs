//! The note that names the streams whose results a DELETE or DROP TABLE changes, or that an ALTER TABLE breaks.

use futures::future::BoxFuture;
use model::stream::Stream;
use model::{TableKind, TableUid};
use query::ast::{AlterTable, DropTable, ObjectName};
use query::source::Relation;

use crate::engine::Engine;
use crate::privileges::writable;
use crate::session::{Session, StatementContext};

/// Streams that one line names. The others are counted.
const NAMES_MAX: usize = 20;

/// A table that loses rows.
struct Emptied<'a> {
    database: &'a str,
    /// A super table or normal table.
    relation: TableUid,
    /// The only child of `relation` that loses rows.
    child: Option<TableUid>,
}

impl Emptied<'_> {
    fn is_read_by(&self, stream: &Stream) -> bool {
        stream.source_database == self.database
            && stream.source_relation() == self.relation
            && stream.source_child().zip(self.child).is_none_or(|(read, emptied)| read == emptied)
    }
}

impl Engine {
    /// The note on a DELETE that has removed rows from `table`.
    pub(super) fn delete_results_note(&self, session: &Session, table: &Relation) -> Option<String> {
        let (relation, child) = table.uids().filter(|_| !session.is_automatic())?;
        let emptied = Emptied { database: &table.database.name, relation, child };
        self.results_note(session, &|stream| emptied.is_read_by(stream))
    }

    /// The lines of the note on a DROP TABLE that is about to run. A failed lookup only omits them.
    pub(super) fn drop_results_notes<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        tables: &'a [DropTable],
    ) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            let (mut databases, mut names) = (Vec::new(), Vec::new());
            for table in tables {
                let database =
                    cx.database_of(&table.name).and_then(|name| writable(&metadata, &session.user, name));
                // The statement will be refused.
                let Ok(database) = database else { return Vec::new() };
                if metadata.streams().any(|stream| stream.source_database == database.info.name) {
                    databases.push(database.info.name.as_str());
                    names.push((database.info.id, table.name.name.as_str()));
                }
            }
            if names.is_empty() || session.is_automatic() {
                return Vec::new();
            }
            let found = self.lookup_tables(&names).await.unwrap_or_default();
            let mut dropped: Vec<Emptied<'_>> = Vec::new();
            for (database, table) in databases.into_iter().zip(found) {
                dropped.extend(table.map(|table| match table.kind {
                    TableKind::Child { stable, .. } => {
                        Emptied { database, relation: stable, child: Some(table.uid) }
                    }
                    TableKind::Normal { .. } => Emptied { database, relation: table.uid, child: None },
                }));
            }
            let reads = |stream: &Stream| dropped.iter().any(|table| table.is_read_by(stream));
            let loses_source = |stream: &Stream| {
                let is_source =
                    |table: &Emptied<'_>| table.child.unwrap_or(table.relation) == stream.source_uid;
                dropped.iter().any(|table| table.is_read_by(stream) && is_source(table))
            };
            let failing = Vec::from_iter(
                metadata.streams().map(|stream| &**stream).filter(|stream| loses_source(stream)),
            );
            let failure = self
                .stream_names(session, &failing)
                .map(|names| format!("these streams have lost their source table, and fail: {names}"));
            let changes = self.results_note(session, &|stream| reads(stream) && !loses_source(stream));
            Vec::from_iter(changes.into_iter().chain(failure))
        })
    }

    /// The note on an ALTER TABLE that is about to take a column from streams. For a super table, the mnode refuses that.
    pub(super) fn lost_column_note(
        &self,
        session: &Session,
        cx: &StatementContext,
        table: &ObjectName,
        change: &AlterTable,
    ) -> Option<String> {
        let (AlterTable::DropColumn(column) | AlterTable::RenameColumn { name: column, .. }) = change else {
            return None;
        };
        let (metadata, database) = (self.cache.metadata(), cx.database_of(table).ok()?);
        let failing = metadata.streams().map(|stream| &**stream).filter(|stream| {
            stream.source_database == database
                && stream.source_table == table.name
                && stream.source_columns.contains(column)
        });
        let names = self.stream_names(session, &Vec::from_iter(failing))?;
        Some(format!(
            "these streams and materialized views read {column}, and fail until you create them again: {names}"
        ))
    }

    /// Names the streams that lose source rows, and those that read their targets, at any depth.
    fn results_note(&self, session: &Session, loses_rows: &dyn Fn(&Stream) -> bool) -> Option<String> {
        let metadata = self.cache.metadata();
        let (mut changed, mut others): (Vec<&Stream>, Vec<&Stream>) =
            metadata.streams().map(|stream| &**stream).partition(|stream| loses_rows(stream));
        let mut next = 0;
        while let Some(writer) = changed.get(next).copied() {
            let target =
                Emptied { database: &writer.target_database, relation: writer.target_uid, child: None };
            changed.extend(others.extract_if(.., |stream| target.is_read_by(stream)));
            next += 1;
        }
        let names = self.stream_names(session, &changed)?;
        Some(format!(
            "these streams recompute their results without the removed rows, except in final windows: {names}; \
             to remove old rows but keep their results, use KEEP instead"
        ))
    }

    /// The first names that the user may see, and the number of the others. `None` if there is no stream.
    fn stream_names(&self, session: &Session, streams: &[&Stream]) -> Option<String> {
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        let visible = streams.iter().filter(|stream| privileges.sees_stream(stream));
        let mut names = Vec::from_iter(visible.map(|stream| stream.name.clone()));
        let hidden = streams.len() - names.len();
        if names.len() > NAMES_MAX {
            let more = names.split_off(NAMES_MAX).len();
            names.push(format!("{more} more"));
        }
        if hidden > 0 {
            names.push(format!("{hidden} not visible to you"));
        }
        (!names.is_empty()).then(|| names.join(", "))
    }
}
