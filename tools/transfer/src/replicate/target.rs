//! Applies rows and events to the target database. Every operation is idempotent.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, BooleanArray};
use arrow::compute::{cast, filter};
use arrow::datatypes::{DataType as Arrow, Int64Type};
use client::{Batch, Block, Connection, Message, Row, Target, Writer};
use model::{Code, DataType, Error, Result, quote_text};

use super::event::{Change, Child, Column, Definition, Delete, Event, NewTags, TableKind};
use super::layout::Tables;
use super::source_schema::SourceSchema;
use super::statement::{self, NAMES_MAX};
use super::width::without_long_values;
use crate::query;
use crate::table_keep::{OwnKeeps, alter_keep};

/// Limit of the writer cache. Each normal table needs its own writer.
const WRITERS_MAX: usize = 1_024;
/// Attempts of a statement while the server is busy or unreachable.
const ATTEMPTS_MAX: u32 = 5;
/// Rows this close to the end of `KEEP` count as expired. They could pass it on their way and fail their batch, and with
/// dense rows every restart would meet others like them.
const KEEP_MARGIN_S: i64 = 60;

/// The database that receives the changes.
#[derive(Debug)]
pub(super) struct TargetDatabase {
    connection: Connection,
    database: String,
    /// With --accept-loss, supplies the definitions of tables whose CREATE is no longer in the WAL.
    source_schema: Option<SourceSchema>,
    /// The super table of each child table, or `None` for a normal table.
    owners: HashMap<String, Option<Arc<str>>>,
    /// By super table or normal table. A writer caches the schema that it was created with.
    writers: HashMap<String, Writer>,
    /// Rows written.
    pub(super) rows: u64,
    /// Rows that were skipped because they are outside the target's `KEEP`.
    pub(super) expired: u64,
}

/// A batch that is being filled, for one writer and one set of columns.
struct PendingBatch {
    owner: String,
    columns: Vec<(String, DataType)>,
    batch: Batch,
}

impl TargetDatabase {
    /// Knows no tables until [`Self::load_tables`].
    pub(super) fn new(connection: Connection, database: &str, source_schema: Option<SourceSchema>) -> Self {
        Self {
            connection,
            database: database.to_owned(),
            source_schema,
            owners: HashMap::new(),
            writers: HashMap::new(),
            rows: 0,
            expired: 0,
        }
    }

    /// Forgets the queued rows and the list of tables, after a failure. Fails if the server does not answer.
    pub(super) async fn reset(&mut self) -> Result<()> {
        // No write may stay in flight: it could arrive after a later DELETE. The source delivers its rows again.
        for writer in self.writers.values() {
            let _ = writer.flush().await;
        }
        self.writers.clear();
        self.owners.clear();
        self.connection.ping().await
    }

    /// Whether it is known to have this child or normal table.
    pub(super) fn has_table(&self, table: &str) -> bool {
        self.owners.contains_key(table)
    }

    pub(super) async fn own_keeps(&self) -> Result<OwnKeeps> {
        OwnKeeps::fetch(&self.connection, &self.database).await
    }

    pub(super) async fn set_keep(&mut self, table: &str, keep: &str) -> Result<()> {
        self.reset_writers().await?;
        self.run(&alter_keep(&self.database, table, keep)?).await
    }

    /// Whether the database has neither tables nor super tables.
    pub(super) async fn is_empty(&self) -> Result<bool> {
        for catalog in ["ins_stables", "ins_tables"] {
            let sql = format!(
                "SELECT db_name FROM information_schema.{catalog} WHERE db_name = {} LIMIT 1",
                quote_text(&self.database)
            );
            if self.connection.sql(&sql).await?.rows().await?.iter().next().is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Learns the tables that meet `condition`, or all if that is empty.
    pub(super) async fn load_tables(&mut self, condition: &str) -> Result<()> {
        for table in query::tables(&self.connection, &self.database, condition).await? {
            self.owners.insert(table.name, table.stable.map(Arc::from));
        }
        Ok(())
    }

    /// The table whose writer takes the rows of `table`: its super table, or itself.
    async fn owner(&mut self, table: &str) -> Result<String> {
        let condition = format!(" AND table_name = {}", quote_text(table));
        if !self.owners.contains_key(table) {
            self.load_tables(&condition).await?;
        }
        if !self.owners.contains_key(table) && self.create_from_source(table).await? {
            self.load_tables(&condition).await?;
        }
        match self.owners.get(table) {
            Some(Some(stable)) => Ok(stable.to_string()),
            Some(None) => Ok(table.to_owned()),
            None => Err(Error::with(Code::TableNotExist, statement::full_name(&self.database, table)).hint(
                "the topic has rows for a table that is missing on the target: check whether another \
                     client dropped it",
            )),
        }
    }

    /// With --accept-loss, creates `table` from the source's current definition. Returns whether it did.
    async fn create_from_source(&self, table: &str) -> Result<bool> {
        let Some(source_schema) = &self.source_schema else { return Ok(false) };
        let statements = source_schema.definition(&self.database, table).await?;
        for sql in &statements {
            self.run(sql).await?;
        }
        Ok(!statements.is_empty())
    }

    async fn writer(&mut self, owner: &str) -> Result<&Writer> {
        if !self.writers.contains_key(owner) {
            if self.writers.len() >= WRITERS_MAX {
                self.reset_writers().await?;
            }
            let writer = match self.connection.writer(&self.database, owner).await {
                Err(error)
                    if error.code() == Code::TableNotExist && self.create_from_source(owner).await? =>
                {
                    self.connection.writer(&self.database, owner).await?
                }
                writer => writer?,
            };
            self.writers.insert(owner.to_owned(), writer);
        }
        self.writers.get(owner).ok_or_else(|| Error::internal("writer is missing from the cache"))
    }

    /// Queues the rows of `message`; [`Self::flush`] waits for them. `creates` are the tables that the write created.
    pub(super) async fn write(&mut self, message: &Message, creates: Vec<Child>) -> Result<()> {
        let mut creates: HashMap<String, Child> =
            creates.into_iter().map(|child| (child.name.clone(), child)).collect();
        let mut pending: Option<PendingBatch> = None;
        for block in message.blocks() {
            let table =
                block.table().ok_or_else(|| Error::with(Code::InvalidMessage, "rows without a table"))?;
            let created = creates.get(table);
            if let Some(child) = created {
                self.owners.insert(table.to_owned(), Some(Arc::from(child.stable.as_str())));
            }
            let owner = match self.owner(table).await {
                // The table was dropped later, and that event will follow.
                Err(error) if error.code() == Code::TableNotExist && self.source_schema.is_some() => continue,
                owner => owner?,
            };
            let columns: Vec<_> =
                block.columns().iter().map(|column| (column.name.clone(), column.data_type)).collect();
            if pending.as_ref().is_some_and(|pending| pending.owner != owner) {
                self.send(pending.take()).await?;
            }
            let has_schema = self.has_schema_for(&owner, &columns, created).await?;
            let fits =
                pending.as_ref().is_some_and(|pending| pending.owner == owner && pending.columns == columns);
            if !fits || !has_schema {
                self.send(pending.take()).await?;
            }
            if !has_schema {
                self.reset_writers().await?;
            }
            let writer = self.writer(&owner).await?;
            let (mut arrays, skipped) = rows_in_range(block, &kept_times(writer.target(), table))?;
            if message.is_snapshot() {
                for (array, column) in arrays.iter_mut().zip(block.columns()) {
                    *array = without_long_values(array, column.data_type)?;
                }
            }
            let mut current = match pending.take() {
                Some(pending) => pending,
                None => {
                    // The target's own clients may have widened a column.
                    let types: Vec<_> =
                        columns.iter().map(|(name, data_type)| (name.as_str(), *data_type)).collect();
                    let batch = writer.batch_with_types(&types).map_err(|e| schema_mismatch(e, table))?;
                    PendingBatch { owner, columns, batch }
                }
            };
            let rows = arrays.first().map_or(0, |array| array.len());
            if rows > 0 {
                let target = match created {
                    Some(child) => {
                        let tags = statement::tag_values(child, writer.target())?;
                        creates.remove(table);
                        current.batch.child(block.table().unwrap_or_default(), &tags)?
                    }
                    None => current.batch.table(table)?,
                };
                current.batch.push_arrays(target, &arrays).map_err(|e| schema_mismatch(e, table))?;
            }
            self.expired += skipped;
            pending = Some(current);
        }
        self.send(pending).await?;
        // These tables have no rows in the message, so no write has created them.
        self.create_children(creates.into_values().collect()).await
    }

    /// Whether the writer's cached schema has these columns and the new table's tags. The target's own clients, or
    /// another replication, may have altered the table, and the topic has no event for that.
    async fn has_schema_for(
        &mut self,
        owner: &str,
        columns: &[(String, DataType)],
        created: Option<&Child>,
    ) -> Result<bool> {
        let target = self.writer(owner).await?.target();
        let has_columns = columns.iter().all(|(name, _)| target.columns().any(|column| column.name == *name));
        Ok(has_columns && created.is_none_or(|child| statement::tag_values(child, target).is_ok()))
    }

    /// Flushes and drops the writers, which cache the schema and the time range of `KEEP`.
    pub(super) async fn reset_writers(&mut self) -> Result<()> {
        self.flush().await?;
        self.writers.clear();
        Ok(())
    }

    async fn send(&mut self, pending: Option<PendingBatch>) -> Result<()> {
        match pending {
            Some(pending) if !pending.batch.is_empty() => {
                let written = self.writer(&pending.owner).await?.write(pending.batch).await;
                if written.is_err() {
                    // If an earlier write has failed, only a flush returns the cause.
                    self.flush().await?;
                }
                written
            }
            _ => Ok(()),
        }
    }

    /// Waits until all queued rows are written.
    pub(super) async fn flush(&mut self) -> Result<()> {
        for writer in self.writers.values() {
            self.rows += writer.flush().await?;
        }
        Ok(())
    }

    /// Applies an event. `tables` are the tables of the event's vgroup. All earlier rows must be flushed.
    pub(super) async fn apply(&mut self, event: Event, tables: Tables<'_>) -> Result<()> {
        match event {
            Event::CreateStable(stable) => {
                self.create(&statement::create_stable(&self.database, &stable), &stable).await
            }
            Event::CreateTable(table) => {
                self.create(&statement::create_table(&self.database, &table), &table).await?;
                self.owners.insert(table.name, None);
                Ok(())
            }
            Event::CreateChildren(children) => self.create_children(children).await,
            Event::Alter { kind, table, change } => self.alter(kind, &table, &change).await,
            Event::SetTags(updates) => self.set_tags(&updates).await,
            Event::DropStable(stable) => {
                self.writers.clear();
                self.owners.retain(|_, owner| owner.as_deref() != Some(stable.as_str()));
                let name = statement::full_name(&self.database, &stable);
                self.run(&format!("DROP STABLE IF EXISTS {name}")).await
            }
            Event::DropTables(names) => self.drop_tables(&names).await,
            Event::Delete(deletes) => self.delete(&deletes, tables).await,
        }
    }

    /// Creates a table. An existing table is accepted if it has the same columns and tags.
    async fn create(&mut self, sql: &str, wanted: &Definition) -> Result<()> {
        self.writers.remove(&wanted.name);
        let Err(error) = self.run(sql).await else { return Ok(()) };
        let Some(found) = self.describe(&wanted.name).await? else { return Err(error) };
        let describe = |column: &Column, tag| DescribedColumn::of(column, tag);
        let columns = wanted.columns.iter().map(|column| describe(column, false));
        let wanted: Vec<_> = columns.chain(wanted.tags.iter().map(|tag| describe(tag, true))).collect();
        if found == wanted {
            return Ok(());
        }
        Err(error.hint(
            "the target has a table of this name with different columns: drop it, or choose another --into",
        ))
    }

    async fn create_children(&mut self, children: Vec<Child>) -> Result<()> {
        if !children.is_empty() {
            self.reset_writers().await?;
        }
        let (database, mut clauses) = (self.database.clone(), Vec::new());
        for child in &children {
            clauses.push(statement::child(&database, child, self.writer(&child.stable).await?.target())?);
        }
        for batch in statement::batches(&clauses) {
            self.run(&format!("CREATE TABLE {}", batch.join(" "))).await?;
        }
        for child in children {
            self.owners.insert(child.name, Some(Arc::from(child.stable)));
        }
        Ok(())
    }

    async fn set_tags(&mut self, updates: &[NewTags]) -> Result<()> {
        self.reset_writers().await?;
        let (database, mut clauses) = (self.database.clone(), Vec::new());
        for update in updates {
            let owner = self.owner(&update.table).await?;
            clauses.push(statement::set_tags(&database, update, self.writer(&owner).await?.target())?);
        }
        for batch in statement::batches(&clauses) {
            self.run(&format!("ALTER TABLE {}", batch.join(" "))).await?;
        }
        Ok(())
    }

    async fn alter(&mut self, kind: TableKind, table: &str, change: &Change) -> Result<()> {
        let keyword = if kind == TableKind::Stable { "STABLE" } else { "TABLE" };
        let Some(sql) = statement::alter(&self.database, keyword, table, change) else { return Ok(()) };
        self.writers.remove(table);
        // If the target's column has become text already, the statement would turn it into a number.
        if matches!(change, Change::ModifyColumn(column) if column.data_type.is_numeric())
            && self.describe(table).await?.is_some_and(|found| is_applied(change, &found))
        {
            return Ok(());
        }
        let Err(error) = self.run(&sql).await else { return Ok(()) };
        // A repeated ALTER fails, so check whether the table already has the change.
        // For a missing `a_b`, DESCRIBE shows `a.b`.
        let is_missing = matches!(error.code(), Code::TableNotExist | Code::StableNotExist);
        let found = if is_missing { None } else { self.describe(table).await? };
        match found {
            Some(found) if is_applied(change, &found) || is_superseded(change, &found, error.code()) => {
                Ok(())
            }
            None if self.create_from_source(table).await? => Ok(()),
            _ => Err(error),
        }
    }

    async fn drop_tables(&mut self, tables: &[String]) -> Result<()> {
        for chunk in tables.chunks(NAMES_MAX) {
            let name = |table: &String| format!("IF EXISTS {}", statement::full_name(&self.database, table));
            let names: Vec<_> = chunk.iter().map(name).collect();
            self.run(&format!("DROP TABLE {}", names.join(", "))).await?;
            for table in chunk {
                self.owners.remove(table);
                self.writers.remove(table);
            }
        }
        Ok(())
    }

    /// All of `deletes` have the same time range.
    async fn delete(&mut self, deletes: &[Delete], tables: Tables<'_>) -> Result<()> {
        let Some(first) = deletes.first() else { return Ok(()) };
        let mut by_owner: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for Delete { table, .. } in deletes {
            match self.owner(table).await {
                Ok(owner) => by_owner.entry(owner).or_default().push(table.clone()),
                // Each vgroup has its own event for a delete from a super table. It applies only to that vgroup's child
                // tables, because newer rows of other vgroups may already be written.
                Err(error) if error.code() == Code::TableNotExist => {
                    let children =
                        self.children(table).await?.into_iter().filter(|name| tables.contains(name));
                    by_owner.entry(table.clone()).or_default().extend(children);
                }
                Err(error) => return Err(error),
            }
        }
        for (owner, names) in by_owner {
            if names.len() > 1 && !hides_tbname(self.writer(&owner).await?.target()) {
                let delete = Delete { table: owner, ..first.clone() };
                for chunk in names.chunks(NAMES_MAX) {
                    self.run(&statement::delete(&self.database, &delete, Some(chunk))).await?;
                }
            } else {
                for table in names {
                    self.run(&statement::delete(&self.database, &Delete { table, ..first.clone() }, None))
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn children(&self, stable: &str) -> Result<Vec<String>> {
        let condition = format!(" AND stable_name = {}", quote_text(stable));
        let children = query::tables(&self.connection, &self.database, &condition).await?;
        Ok(children.into_iter().map(|child| child.name).collect())
    }

    /// Runs an idempotent statement, with retries.
    async fn run(&self, sql: &str) -> Result<()> {
        let mut attempt = 1;
        loop {
            let done = match self.connection.sql(sql).await {
                Ok(result) => result.rows().await.map(drop),
                Err(error) => Err(error),
            };
            match done {
                Err(error) if attempt < ATTEMPTS_MAX && error.may_retry() => {
                    attempt += 1;
                    // Waits for the server, with the connection's backoff.
                    self.connection.ping().await?;
                }
                done => return done,
            }
        }
    }

    /// The columns and tags of a table, or `None` if it does not exist.
    async fn describe(&self, table: &str) -> Result<Option<Vec<DescribedColumn>>> {
        let sql = format!("DESCRIBE {}", statement::full_name(&self.database, table));
        let rows = match self.connection.sql(&sql).await {
            Ok(result) => result.rows().await?,
            Err(error) if error.code() == Code::TableNotExist => return Ok(None),
            Err(error) => return Err(error),
        };
        let one = |row: Row<'_>| {
            let note = row.by_name::<String>("note")?;
            let (is_tag, is_key) = (note == "TAG", note == "COMPOSITE KEY");
            let (name, kind) = (row.by_name("field")?, row.by_name("type")?);
            Ok(DescribedColumn { name, kind, length: row.by_name("length")?, is_tag, is_key })
        };
        rows.iter().map(one).collect::<Result<Vec<_>>>().map(Some)
    }
}

/// Whether `tbname` in a condition would mean a column or tag, instead of the child table's name.
fn hides_tbname(stable: &Target) -> bool {
    stable.columns().chain(stable.tags()).any(|column| column.name.eq_ignore_ascii_case("tbname"))
}

fn schema_mismatch(error: Error, table: &str) -> Error {
    let text = format!("{}: table={table}", error.message());
    Error::text(error.code(), text)
        .caused_by(error)
        .hint("the target table does not match the topic's schema: check whether another client altered it")
}

/// A row of DESCRIBE.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DescribedColumn {
    name: String,
    kind: String,
    length: i32,
    is_tag: bool,
    is_key: bool,
}

impl DescribedColumn {
    fn of(column: &Column, is_tag: bool) -> Self {
        let Column { name, data_type, is_key, .. } = column;
        let (kind, length) = (data_type.described_name(), data_type.described_length().cast_signed());
        Self { name: name.clone(), kind, length, is_tag, is_key: *is_key }
    }

    /// Whether it is that data column, with a type to which its values are converted.
    fn is_wider_than(&self, column: &Column) -> bool {
        self.is_column(&column.name, &|to| column.data_type.converts_to(to))
    }

    /// Whether it is the data column `name`, with a type that MODIFY COLUMN can give and that passes `can_have`.
    fn is_column(&self, name: &str, can_have: &dyn Fn(DataType) -> bool) -> bool {
        use DataType::{
            BigInt, Blob, Double, Float, Int, NChar, SmallInt, TinyInt, UBigInt, UInt, USmallInt, UTinyInt,
            Varchar,
        };
        let integers = [TinyInt, SmallInt, Int, BigInt, UTinyInt, USmallInt, UInt, UBigInt];
        let mut types = integers.into_iter().chain([Float, Double, Varchar(1), NChar(1), Blob]);
        let is_match = |to: DataType| to.name() == self.kind && can_have(to);
        self.name == name && !self.is_tag && !self.is_key && types.any(is_match)
    }
}

/// Whether a table with these columns already has `change`.
fn is_applied(change: &Change, found: &[DescribedColumn]) -> bool {
    let named =
        |name: &str, is_tag| found.iter().any(|column| column.name == name && column.is_tag == is_tag);
    match change {
        Change::AddColumn(column) | Change::ModifyColumn(column) => {
            found.contains(&DescribedColumn::of(column, false))
                || found.iter().any(|found| found.is_wider_than(column))
        }
        Change::ParseColumn(Column { name, data_type, .. }) => {
            let holds = |to: DataType| to == *data_type || (to.is_numeric() && data_type.converts_to(to));
            found.iter().any(|found| found.is_column(name, &holds))
        }
        Change::AddTag(tag) | Change::ModifyTag(tag) => found.contains(&DescribedColumn::of(tag, true)),
        Change::DropColumn(name) => !named(name, false),
        Change::DropTag(name) => !named(name, true),
        Change::RenameColumn { from, to } => !named(from, false) && named(to, false),
        Change::RenameTag { from, to } => !named(from, true) && named(to, true),
        Change::Storage { .. } | Change::Options => false,
    }
}

/// Whether `change` has failed with `code` because its text column has become a number since.
fn is_superseded(change: &Change, found: &[DescribedColumn], code: Code) -> bool {
    let column = match change {
        Change::AddColumn(column) => column,
        // Only a number that was text is refused with this code.
        Change::ModifyColumn(column) if code == Code::AlterLength => column,
        _ => return false,
    };
    found.iter().any(|found| found.is_column(&column.name, &|to| column.data_type.parses_to(to)))
}

/// The timestamps that `table` accepts until a write has arrived.
fn kept_times(target: &Target, table: &str) -> RangeInclusive<i64> {
    let (first, last) = target.times_by_table().of_table(table).into_inner();
    first.saturating_add(KEEP_MARGIN_S * target.precision().ticks_per_second())..=last
}

/// The rows of `block` whose timestamps are in `times`, and the number of the others.
fn rows_in_range(block: &Block, times: &RangeInclusive<i64>) -> Result<(Vec<ArrayRef>, u64)> {
    let columns = block.batch().columns();
    let Some(timestamps) = columns.first() else { return Ok((Vec::new(), 0)) };
    let ticks = cast(timestamps, &Arrow::Int64).map_err(Error::internal)?;
    let ticks = ticks.as_primitive::<Int64Type>();
    if ticks.values().iter().all(|tick| times.contains(tick)) {
        return Ok((columns.to_vec(), 0));
    }
    let kept: BooleanArray = ticks.values().iter().map(|tick| Some(times.contains(tick))).collect();
    let arrays = columns.iter().map(|column| filter(column, &kept).map_err(Error::internal));
    let skipped = kept.len() - kept.true_count();
    Ok((arrays.collect::<Result<_>>()?, skipped as u64))
}

#[cfg(test)]
mod tests {
    use model::DataType;

    use super::super::event::Storage;
    use super::*;

    #[test]
    fn an_applied_change_is_recognized_from_the_columns() {
        let column = |name: &str, data_type| Column {
            name: name.into(),
            data_type,
            storage: Storage::default(),
            is_key: false,
        };
        let found = [
            DescribedColumn::of(&column("ts", DataType::Timestamp), false),
            DescribedColumn::of(&column("c", DataType::Varchar(9)), false),
            DescribedColumn::of(&column("n", DataType::Float), false),
            DescribedColumn::of(&column("g", DataType::Int), true),
        ];
        let rename = |from: &str, to: &str| Change::RenameTag { from: from.into(), to: to.into() };
        for (change, wanted) in [
            (Change::AddColumn(column("c", DataType::Varchar(9))), true),
            (Change::ModifyColumn(column("c", DataType::Varchar(10))), false),
            (Change::ModifyColumn(column("c", DataType::Double)), true),
            (Change::AddTag(column("c", DataType::Varchar(9))), false),
            (Change::DropColumn("d".into()), true),
            (Change::ParseColumn(column("c", DataType::Double)), false),
            (Change::ParseColumn(column("n", DataType::Float)), true),
            (Change::DropTag("g".into()), false),
            (rename("f", "g"), true),
            (rename("g", "h"), false),
        ] {
            assert_eq!(is_applied(&change, &found), wanted, "{change:?}");
        }
        let to_text = Change::ModifyColumn(column("n", DataType::NChar(9)));
        assert!(!is_applied(&to_text, &found) && !is_superseded(&to_text, &found, Code::TopicMustDrop));
        assert!(is_superseded(&to_text, &found, Code::AlterLength));
    }
}
