//! The first part of a snapshot WITH META: a create event for each super table, and then for each table.

use model::{Result, TableUid};

use super::view::{MESSAGE_BYTES_MAX, View, after};
use crate::record::{MetaRecord, NewTable, NewTableKind, SnapshotCursor, TopicMeta};
use crate::state::{SnapshotState, VnodeState};
use crate::subscribe::compiled::Source;
use crate::subscribe::{Batch, BatchKind, meta, rows};

/// Bounds of the number of tables that one step looks at.
const STEP_TABLES: (usize, usize) = (32, 1_024);

/// Builds the messages with table definitions.
pub(super) struct Events {
    /// The last definition that was looked at.
    cursor: SnapshotCursor,
    events: Vec<String>,
    bytes: usize,
}

impl Events {
    /// `None` if no event follows `cursor`.
    pub(super) fn after(view: &View, cursor: &SnapshotCursor) -> Option<Self> {
        let has_events =
            view.topic.meta != TopicMeta::Without && !matches!(view.topic.source, Source::Query(_));
        let is_ahead =
            matches!(cursor, SnapshotCursor::Start | SnapshotCursor::Stable(_) | SnapshotCursor::Table(_));
        (has_events && is_ahead).then(|| Self { cursor: cursor.clone(), events: Vec::new(), bytes: 0 })
    }

    /// Adds a bounded number of events. Returns false once there are no more.
    pub(super) fn step(&mut self, view: &View) -> Result<bool> {
        let first_table = match self.cursor.clone() {
            SnapshotCursor::Table(last) => after(last),
            SnapshotCursor::Stable(last) if self.add_stables(view, after(last)) => return Ok(true),
            SnapshotCursor::Start if self.add_stables(view, TableUid(0)) => return Ok(true),
            _ => TableUid(0),
        };
        self.add_tables(view, first_table)
    }

    pub(super) fn is_full(&self, view: &View) -> bool {
        self.events.len() >= view.message_items() || self.bytes >= MESSAGE_BYTES_MAX
    }

    /// Takes the events so far as a message, unless there are none.
    pub(super) fn take(&mut self, view: &View) -> Option<Batch> {
        let events = std::mem::take(&mut self.events);
        self.bytes = 0;
        (!events.is_empty()).then(|| Batch {
            kind: BatchKind::TableMeta,
            json: meta::batch(&events),
            snapshot: Some(self.cursor.clone()),
            ..Batch::empty(view.version, view.range())
        })
    }

    /// Returns whether there were any.
    fn add_stables(&mut self, view: &View, first: TableUid) -> bool {
        let state = view.state().read();
        let Some(snapshot) = view.snapshot(&state) else { return false };
        let is_shown =
            |uid: TableUid| !matches!(view.topic.source, Source::Stable { stable, .. } if stable != uid);
        let mut has_any = false;
        for stable in state.stables_in(snapshot, first).filter(|stable| is_shown(stable.uid)) {
            has_any = true;
            let cursor = SnapshotCursor::Stable(stable.uid);
            self.add(cursor, meta::events(&state, &MetaRecord::CreateStable(stable)).pop());
            if self.is_full(view) {
                break;
            }
        }
        has_any
    }

    /// Returns whether there were any, shown or not.
    fn add_tables(&mut self, view: &View, first: TableUid) -> Result<bool> {
        let count = view.message_items().clamp(STEP_TABLES.0, STEP_TABLES.1);
        let (uids, tables) = {
            let state = view.state().read();
            let uids: Vec<TableUid> = state.tables.known_from(first).take(count).collect();
            let tables = rows::tables_at(&state, view.version, &uids);
            (uids, tables)
        };
        let shown = view.shows(&tables)?;
        let state = view.state().read();
        let Some(snapshot) = view.snapshot(&state) else { return Ok(false) };
        for (uid, is_shown) in uids.iter().zip(shown) {
            let table = is_shown.then(|| table_in(&state, snapshot, *uid)).flatten();
            self.add(
                SnapshotCursor::Table(*uid),
                table.and_then(|table| meta::create_tables(&state, &[table])),
            );
            if self.is_full(view) {
                break;
            }
        }
        Ok(!uids.is_empty())
    }

    fn add(&mut self, cursor: SnapshotCursor, event: Option<String>) {
        self.cursor = cursor;
        self.bytes += event.as_ref().map_or(0, String::len);
        self.events.extend(event);
    }
}

/// A table as it was at the snapshot's version, if it existed then. Events show neither TTL nor comment.
fn table_in(state: &VnodeState, snapshot: &SnapshotState, uid: TableUid) -> Option<NewTable> {
    let stable = state.tables.at(uid, snapshot.version)?.stable;
    let schema = state.schema_in(snapshot, stable.unwrap_or(uid))?;
    let table = state.table_at(uid, snapshot.version, schema.version)?;
    let kind = match stable {
        Some(stable) => NewTableKind::Child { stable, schema_version: schema.version, tags: table.tags },
        None => NewTableKind::Normal { schema },
    };
    Some(NewTable { uid, name: table.name.to_string(), kind, ttl_days: 0, comment: None })
}
