//! The tables and keys of a checkpoint's redb database, as `docs/internals/checkpoint.md` lists them.

#[cfg(test)]
mod frozen_tests;

use std::io::ErrorKind;
use std::ops::Bound;

use model::{Code, Error, Result, TableSchema, TableUid, TopicId, Version};
use redb::{
    Database, Key, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata as _,
    TableDefinition, WriteTransaction,
};

use super::format::{Entry, FORMAT};
use super::snapshot::ChangedTables;
use super::{Header, Snapshot};
use crate::state::{
    ChangeIds, ExpiredRows, Fences, GeneratedTimes, Groups, KeepVersion, Passed, Producers, RowNumbers,
    SplitState, Stables, Tables, TablesLoader, Tails, Topics, TypeGuards,
};

type Table<K> = TableDefinition<'static, K, &'static [u8]>;

pub(super) const ABOUT: TableDefinition<'_, &str, u64> = TableDefinition::new("about");
const HEADER: Table<&str> = TableDefinition::new("header");
const TABLES: Table<u64> = TableDefinition::new("tables");
const STABLES: Table<u64> = TableDefinition::new("stables");
const SCHEMAS: Table<(u64, u32)> = TableDefinition::new("schemas");
const GROUPS: Table<(u64, &str)> = TableDefinition::new("groups");
const TOPICS: Table<u64> = TableDefinition::new("topics");

pub(super) const FORMAT_KEY: &str = "format";
const SHOWN_END_KEY: &str = "shown_end";
const HEADER_KEY: &str = "header";
const KEEP_KEY: &str = "keep";
const ROWS_KEY: &str = "rows";
const SPLIT_KEY: &str = "split";
const PRODUCERS_KEY: &str = "producers";
const CHANGES_KEY: &str = "changes";
const GENERATED_KEY: &str = "generated";
const FENCES_KEY: &str = "fences";
const TYPE_GUARDS_KEY: &str = "type_guards";
const PASSED_KEY: &str = "passed";
const TAILS_KEY: &str = "tails";
const EXPIRED_KEY: &str = "expired";

/// Everything in a checkpoint, decoded.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) header: Header,
    pub(super) format: u64,
    pub(super) shown_end: Option<Version>,
    pub(super) keep: Option<KeepVersion>,
    pub(super) rows: Option<RowNumbers>,
    pub(crate) split: SplitState,
    pub(super) producers: Producers,
    pub(super) change_ids: ChangeIds,
    pub(super) generated: GeneratedTimes,
    pub(super) fences: Fences,
    pub(super) type_guards: TypeGuards,
    pub(super) passed: Passed,
    pub(super) tails: Tails,
    /// `None` if what expiry has deleted is unknown.
    pub(super) expired: Option<ExpiredRows>,
    pub(super) stables: Stables,
    pub(super) tables: Tables,
    pub(super) topics: Topics,
    pub(super) groups: Groups,
}

/// Reads a checkpoint of any known format.
pub(super) struct Reader {
    transaction: ReadTransaction,
    pub(super) format: u64,
    shown_end: Option<Version>,
}

impl Reader {
    /// `None` if nothing was ever committed to the database.
    pub(super) fn new(database: &Database) -> Result<Option<Self>> {
        let transaction = database.begin_read().map_err(of_redb)?;
        let about = match transaction.open_table(ABOUT) {
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
            opened => opened.map_err(of_redb)?,
        };
        let number = |key| about.get(key).map(|found| found.map(|number| number.value())).map_err(of_redb);
        let shown_end = number(SHOWN_END_KEY)?.map(Version);
        match number(FORMAT_KEY)? {
            Some(format @ 1..=FORMAT) => Ok(Some(Self { transaction, format, shown_end })),
            None | Some(0) => Err(stored_types::invalid("no format number")),
            Some(newer) => Err(Error::text(Code::NewerFormat, format!("format={newer} known={FORMAT}"))),
        }
    }

    pub(super) fn header(&self) -> Result<Header> {
        self.header_entry(HEADER_KEY)?.ok_or_else(|| stored_types::invalid("no header"))
    }

    pub(super) fn contents(self) -> Result<Contents> {
        let (mut stables, mut topics, mut groups): (Stables, Topics, Groups) = Default::default();
        self.each(STABLES, |uid, entry| stables.restore(TableUid(uid), entry))?;
        self.each(SCHEMAS, |(uid, _), schema: TableSchema| {
            stables.schemas.put(TableUid(uid), schema.into());
        })?;
        let count = self.transaction.open_table(TABLES).map_err(of_redb)?.len().map_err(of_redb)?;
        let mut tables = TablesLoader::new(usize::try_from(count).unwrap_or_default());
        self.each(TABLES, |_, entry| tables.put(entry))?;
        self.each(TOPICS, |_, topic| topics.restore(topic))?;
        self.each(GROUPS, |(topic, group), state| groups.restore((TopicId(topic), group.to_owned()), state))?;
        let (header, keep) = (self.header()?, self.header_entry(KEEP_KEY)?);
        Ok(Contents {
            header,
            format: self.format,
            shown_end: self.shown_end,
            keep,
            rows: self.header_entry(ROWS_KEY)?,
            split: self.header_entry(SPLIT_KEY)?.unwrap_or_default(),
            producers: self.header_entry(PRODUCERS_KEY)?.unwrap_or_default(),
            change_ids: self.header_entry(CHANGES_KEY)?.unwrap_or_default(),
            generated: self.header_entry(GENERATED_KEY)?.unwrap_or_default(),
            fences: self.header_entry(FENCES_KEY)?.unwrap_or_default(),
            type_guards: self.header_entry(TYPE_GUARDS_KEY)?.unwrap_or_default(),
            passed: self.header_entry(PASSED_KEY)?.unwrap_or_default(),
            tails: self.header_entry(TAILS_KEY)?.unwrap_or_default(),
            expired: self.header_entry(EXPIRED_KEY)?,
            stables,
            tables: tables.finish(),
            topics,
            groups,
        })
    }

    fn header_entry<T: Entry>(&self, key: &str) -> Result<Option<T>> {
        let table = self.transaction.open_table(HEADER).map_err(of_redb)?;
        let value = table.get(key).map_err(of_redb)?;
        value.map(|value| T::decode(self.format, value.value())).transpose()
    }

    fn each<K: Key, T: Entry>(
        &self,
        table: Table<K>,
        mut take: impl for<'a> FnMut(K::SelfType<'a>, T),
    ) -> Result<()> {
        let table = self.transaction.open_table(table).map_err(of_redb)?;
        for entry in table.iter().map_err(of_redb)? {
            let (key, value) = entry.map_err(of_redb)?;
            take(key.value(), T::decode(self.format, value.value())?);
        }
        Ok(())
    }
}

/// Stores the header and the changes in one durable transaction. The database is empty or of the current format.
pub(super) fn write(database: &Database, header: &Header, snapshot: &Snapshot) -> Result<()> {
    let mut write = database.begin_write().map_err(of_redb)?;
    // After a one-phase commit redb takes damage for a torn commit and silently returns the commit before it.
    write.set_two_phase_commit(true);
    {
        let mut about = write.open_table(ABOUT).map_err(of_redb)?;
        about.insert(FORMAT_KEY, FORMAT).map_err(of_redb)?;
        if let Some(marks) = &snapshot.marks {
            about.insert(SHOWN_END_KEY, marks.shown_end.0).map_err(of_redb)?;
            put(&write, HEADER, [(KEEP_KEY, marks.keep.as_ref())])?;
            put(&write, HEADER, [(ROWS_KEY, Some(&marks.rows))])?;
        }
    }
    let Snapshot { tables, stables, schemas, gone, groups, topics, .. } = snapshot;
    put(&write, HEADER, [(HEADER_KEY, Some(header))])?;
    if snapshot.split != SplitState::default() {
        put(&write, HEADER, [(SPLIT_KEY, Some(&snapshot.split))])?;
    }
    if snapshot.producers != Producers::default() {
        put(&write, HEADER, [(PRODUCERS_KEY, Some(&snapshot.producers))])?;
    }
    if snapshot.change_ids != ChangeIds::default() {
        put(&write, HEADER, [(CHANGES_KEY, Some(&snapshot.change_ids))])?;
    }
    if snapshot.generated != GeneratedTimes::default() {
        put(&write, HEADER, [(GENERATED_KEY, Some(&snapshot.generated))])?;
    }
    if let Some(guards) = &snapshot.type_guards {
        put(&write, HEADER, [(TYPE_GUARDS_KEY, Some(guards).filter(|guards| !guards.checks.is_empty()))])?;
    }
    if snapshot.passed != Passed::default() {
        put(&write, HEADER, [(PASSED_KEY, Some(&snapshot.passed))])?;
    }
    if let Some(tails) = &snapshot.tails {
        put(
            &write,
            HEADER,
            [(TAILS_KEY, Some(tails).filter(|tails| !tails.topics.is_empty() || !tails.feeds.is_empty()))],
        )?;
    }
    if let Some(expired) = &snapshot.expired {
        put(&write, HEADER, [(EXPIRED_KEY, Some(expired))])?;
    }
    if snapshot.fences != Fences::default() {
        put(&write, HEADER, [(FENCES_KEY, Some(&snapshot.fences))])?;
    }
    put(&write, STABLES, stables.iter().map(|(uid, entry)| (uid.0, entry.as_ref())))?;
    put(&write, SCHEMAS, schemas.iter().map(|((uid, at), schema)| ((uid.0, at.0), schema.as_deref())))?;
    put(&write, TOPICS, topics.iter().map(|(id, topic)| (id.0, topic.as_deref())))?;
    put(&write, GROUPS, groups.iter().map(|((id, name), group)| ((id.0, name.as_str()), group.as_ref())))?;
    put_tables(&write, tables)?;
    remove_owners(&write, gone)?;
    write.commit().map_err(of_redb)
}

fn put<'k, K: Key, T: Entry + 'k>(
    write: &WriteTransaction,
    table: Table<K>,
    entries: impl IntoIterator<Item = (K::SelfType<'k>, Option<&'k T>)>,
) -> Result<()> {
    let mut table = write.open_table(table).map_err(of_redb)?;
    for (key, entry) in entries {
        match entry {
            Some(entry) => table.insert(key, entry.encode().as_slice()).map_err(of_redb)?,
            None => table.remove(key).map_err(of_redb)?,
        };
    }
    Ok(())
}

fn put_tables(write: &WriteTransaction, changed: &ChangedTables) -> Result<()> {
    let mut tables = write.open_table(TABLES).map_err(of_redb)?;
    let last_stored = tables.last().map_err(of_redb)?.map(|(uid, _)| uid.value());
    let mut held = changed.held.iter_from(TableUid(0)).peekable();
    while let Some((uid, packed)) = held.next_if(|(uid, _)| Some(uid.0) <= last_stored) {
        tables.insert(uid.0, Tables::unpack(packed)?.encode().as_slice()).map_err(of_redb)?;
    }
    // New tables have the highest uids. A cursor appends them without searching the tree for each.
    let mut end = tables.upper_bound_mut(Bound::<u64>::Unbounded).map_err(of_redb)?;
    for (uid, packed) in held {
        end.insert_before(uid.0, Tables::unpack(packed)?.encode().as_slice()).map_err(of_redb)?;
    }
    end.close().map_err(of_redb)?;
    for uid in &changed.gone {
        tables.remove(uid.0).map_err(of_redb)?;
    }
    Ok(())
}

fn remove_owners(write: &WriteTransaction, owners: &[TableUid]) -> Result<()> {
    let mut stables = write.open_table(STABLES).map_err(of_redb)?;
    let mut schemas = write.open_table(SCHEMAS).map_err(of_redb)?;
    for owner in owners {
        stables.remove(owner.0).map_err(of_redb)?;
        schemas.retain_in((owner.0, 0)..=(owner.0, u32::MAX), |_, _| false).map_err(of_redb)?;
    }
    Ok(())
}

/// Classifies an error of redb or of the disk. The caller adds the file name.
pub(super) fn of_redb(error: impl Into<redb::Error>) -> Error {
    let error = error.into();
    let code = match &error {
        redb::Error::Io(e) if wal::is_out_of_space(e) => Code::NoDiskSpace,
        redb::Error::Io(e) => match e.kind() {
            // The file is truncated or not a database, or it vanished under a running server.
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound => Code::Damaged,
            _ => Code::Io,
        },
        redb::Error::PreviousIo | redb::Error::DatabaseAlreadyOpen => Code::Io,
        // Includes `UpgradeRequired`: no release wrote an older redb format, so the version byte is damaged.
        _ => Code::Damaged,
    };
    Error::text(code, error.to_string())
}
