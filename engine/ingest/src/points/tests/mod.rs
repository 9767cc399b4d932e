//! Decoding and validation. The engine's tests cover the path to stored rows.

mod fuzz;
mod line;
mod names;
mod opentsdb;
mod schema;
mod sparse;
mod times;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::util::display::array_value_to_string;
use model::{
    Code, DataType, DatabaseId, DatabaseInfo, DatabaseOptions, Error, NeededColumn, NeededTable, Precision,
    Result, StableInfo, TableInfo, TableKind, TableSchema, TableUid, TimeUnit, Value, Version, VgroupId,
};
use proto::write::{TableName, WriteBlock};

use super::*;
use crate::{FoundStable, find_stable};

const LINE: Protocol = Protocol::Line(LinePrecision::Given(TimeUnit::Millisecond));

/// A database of one vgroup, and a writer's loop.
struct Database {
    options: DatabaseOptions,
    now_ms: i64,
    stables: BTreeMap<String, FoundStable>,
    children: BTreeMap<String, TableInfo>,
    cache: Arc<SeriesCache>,
    refused: BTreeMap<String, Error>,
    table_name_key: Option<String>,
    retention_policy: Option<String>,
    bytes_max: usize,
}

/// What a request has done.
#[derive(Default)]
struct Written {
    /// All super tables, after the request.
    stables: Vec<Arc<StableInfo>>,
    children: BTreeMap<String, TableInfo>,
    blocks: Vec<WriteBlock>,
    errors: Vec<Error>,
    /// Each as `key=value: reason`.
    notes: Vec<String>,
    /// Each as `key=value`.
    replaced: Vec<String>,
    /// The tags that a point has and its table lacks.
    unset_tags: Vec<String>,
    points: u64,
    chunks: usize,
    lookups: usize,
}

impl Database {
    fn new() -> Self {
        Self {
            options: DatabaseOptions { precision: Precision::Ms, ..DatabaseOptions::default() },
            now_ms: 99,
            stables: BTreeMap::new(),
            children: BTreeMap::new(),
            cache: Arc::new(SeriesCache::new(1 << 20)),
            refused: BTreeMap::new(),
            table_name_key: None,
            retention_policy: None,
            bytes_max: usize::MAX,
        }
    }

    fn chunk(&self) -> Chunk {
        let database = DatabaseInfo {
            id: DatabaseId(1),
            name: "d".into(),
            options: self.options.clone(),
            vgroups: vec![VgroupId(2)],
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let stables = self.stables.clone();
        Chunk::new(ChunkContext {
            database: Arc::new(database),
            stable: Box::new(move |name| find_stable(name, &|name| stables.get(name).cloned())),
            cache: self.cache.clone(),
            schemas: Arc::default(),
            refused: Arc::new(self.refused.clone()),
            protocol: "test",
            table_name_key: self.table_name_key.clone(),
            retention_policy: self.retention_policy.clone(),
            now_ns: self.now_ms * 1_000_000,
            bytes_max: self.bytes_max,
            retry: None,
        })
    }

    fn write(&mut self, text: impl AsRef<[u8]>) -> Written {
        self.write_as(LINE, text.as_ref()).unwrap()
    }

    fn write_as(&mut self, protocol: Protocol, text: &[u8]) -> Result<Written> {
        let decoder = protocol.decoder(text.to_vec().into());
        let (mut written, mut cursor) = (Written::default(), Some(Cursor::default()));
        while let Some(from) = cursor {
            let mut chunk = self.chunk();
            cursor = decoder.read(from, &mut chunk)?;
            let (first_pass, mut changes) = (chunk.is_changed().then(|| chunk.take_rejections()), 0);
            while chunk.is_changed() {
                changes += 1;
                assert!(changes < 5, "the schema keeps changing");
                for needed in chunk.changes() {
                    let current = needed.stored().map(|stable| (stable.uid, &*stable.schema));
                    self.extend(needed.changes(current).unwrap());
                }
                chunk = self.chunk();
                cursor = decoder.read(from, &mut chunk)?;
            }
            let mut rejections = chunk.take_rejections();
            rejections.keep_type_conflicts(first_pass.unwrap_or_default());
            self.store(chunk, &mut rejections, &mut written)?;
            written.points += rejections.count();
            written
                .errors
                .extend(rejections.into_errors().map(|(error, offset)| decoder.locate(error, offset)));
        }
        written.stables = self.stables.values().map(|found| found.info.clone()).collect();
        written.children = self.children.clone();
        Ok(written)
    }

    fn store(&mut self, mut chunk: Chunk, rejections: &mut Rejections, written: &mut Written) -> Result<()> {
        for note in chunk.take_notes() {
            let crate::RejectedValue { key, value, reason } = note.value();
            written.notes.push(format!("{key}={}: {}", value.escape_ascii(), reason.message()));
        }
        loop {
            let found = chunk.lookups().into_iter().map(|(series, name)| (series, self.children.get(name)));
            let found: Vec<_> = found.collect();
            if found.is_empty() {
                break;
            }
            written.lookups += found.len();
            found.into_iter().for_each(|(series, table)| chunk.resolve(series, table));
        }
        written.unset_tags.extend(chunk.take_notes().iter().map(|note| note.value().key.clone()));
        (written.points, written.chunks) = (written.points + chunk.empty_points(), written.chunks + 1);
        let plan = chunk.into_plan()?;
        assert!(plan.deferred.is_empty(), "only a second series of a new named table waits");
        rejections.merge(plan.rejections, usize::MAX);
        let replaced = plan.replaced.values.iter().map(PointError::value);
        written.replaced.extend(replaced.map(|lost| format!("{}={}", lost.key, lost.value.escape_ascii())));
        written
            .replaced
            .extend((plan.replaced.omitted > 0).then(|| format!("{} more", plan.replaced.omitted)));
        for part in plan.parts {
            written.points += part.points.len() as u64;
            for block in part.blocks {
                block.runs.iter().for_each(|run| self.create_child(block.stable.unwrap(), &run.table));
                written.blocks.push(block);
            }
        }
        Ok(())
    }

    fn create_child(&mut self, stable: TableUid, table: &TableName) {
        let (Some(ids), Some(values)) = (&table.tag_ids, &table.create_tags) else { return };
        let found = self.stables.values().find(|found| found.info.uid == stable).unwrap();
        let given: BTreeMap<_, _> = ids.iter().zip(values).collect();
        let value = |tag: &model::ColumnDef| given.get(&tag.id).map_or(Value::Null, |value| (*value).clone());
        let kind = TableKind::Child { stable, tags: found.info.schema.tags.iter().map(value).collect() };
        let name = table.name.clone();
        let (uid, created_at) = (TableUid(0), Version(0));
        let info = TableInfo { uid, name, kind, create_time_ns: 0, created_at, ttl_days: 0, comment: None };
        self.children.entry(table.name.clone()).or_insert(info);
    }

    fn extend(&mut self, NeededTable { name, columns, tags, .. }: NeededTable) {
        let pairs = |all: Vec<NeededColumn>| all.into_iter().map(|it| (it.name, it.data_type)).collect();
        let schema = match self.stables.get(&name).map(|found| &found.info.schema) {
            Some(schema) => schema.edited(&schema.edits_for(&columns, &tags).unwrap()),
            None => TableSchema::new(pairs(columns), pairs(tags)),
        };
        self.put(&name, schema);
    }

    /// Creates a super table, or replaces its schema.
    fn put(&mut self, name: &str, schema: TableSchema) {
        let new = (TableUid(1 + self.stables.len() as u64), false);
        let (uid, folds_names) =
            self.stables.get(name).map_or(new, |found| (found.info.uid, found.folds_names));
        let info =
            StableInfo { uid, name: name.into(), schema: Arc::new(schema), create_time_ns: 0, comment: None };
        self.stables.insert(name.into(), FoundStable { info: Arc::new(info), folds_names });
    }

    /// With the super table `m`, which has these fields and the tag `t`.
    fn with_fields(fields: &[(&str, DataType)]) -> Self {
        let columns = [("_ts", DataType::Timestamp)].into_iter().chain(fields.iter().copied());
        let columns = columns.map(|(name, data_type)| (name.to_owned(), data_type)).collect();
        let mut database = Self::new();
        database.put("m", TableSchema::new(columns, vec![("t".into(), DataType::NChar(8))]));
        database
    }
}

fn write_as(protocol: Protocol, text: &[u8], bytes_max: usize) -> Result<Written> {
    Database { bytes_max, ..Database::new() }.write_as(protocol, text)
}

fn write(text: impl AsRef<[u8]>) -> Written {
    Database::new().write(text)
}

impl Written {
    /// Each row as `measurement|tag:value|..|_ts:ticks|field:value|..`. A NULL field has no text.
    fn rows(&self) -> Vec<String> {
        let mut rows = Vec::new();
        for block in &self.blocks {
            let stable = self.stables.iter().find(|stable| Some(stable.uid) == block.stable).unwrap();
            let mut columns = block.columns.clone();
            columns[0].1 = arrow::compute::cast(&columns[0].1, &arrow_schema::DataType::Int64).unwrap();
            for row in 0..block.rows() {
                let run = block.runs.iter().find(|run| run.end as usize > row).unwrap();
                let TableKind::Child { tags, .. } = &self.children[&run.table.name].kind else {
                    panic!("no child")
                };
                let tags = stable.schema.tags.iter().zip(tags.iter());
                let tags = tags
                    .filter(|(_, value)| !value.is_null())
                    .map(|(tag, value)| format!("|{}:{value}", tag.name));
                let fields = columns.iter().map(|(id, values)| {
                    let (_, column) = stable.schema.column_by_id(*id).unwrap();
                    format!("|{}:{}", column.name, array_value_to_string(values, row).unwrap())
                });
                rows.push(stable.name.clone() + &tags.chain(fields).collect::<String>());
            }
        }
        rows
    }

    /// The child table of each run.
    fn tables(&self) -> Vec<&str> {
        self.blocks.iter().flat_map(|block| &block.runs).map(|run| run.table.name.as_str()).collect()
    }

    /// Code, line and column of each error.
    fn refusals(&self) -> Vec<(Code, u32, u32)> {
        self.errors
            .iter()
            .map(|error| (error.code(), error.place().unwrap().line, error.place().unwrap().column))
            .collect()
    }

    /// The columns and tags of the only super table.
    fn schema(&self) -> String {
        let [stable] = &self.stables[..] else { panic!("{:?} {:?}", self.stables, self.errors) };
        let columns = stable.schema.columns.iter().skip(1).chain(&stable.schema.tags);
        columns.map(|column| format!("{} {}", column.name, column.data_type)).collect::<Vec<_>>().join(", ")
    }
}
