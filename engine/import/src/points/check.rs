//! Checks the points of a dry run with the server's own rules, against copies of its schemas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::Column;
use ingest::FoundStable;
use ingest::points::{Chunk, ChunkContext, Cursor, Decoder as _, Protocol, SeriesCache};
use model::{
    DatabaseId, DatabaseInfo, DatabaseOptions, ErrorKind, Result, Splits, StableInfo, TableSchema, TableUid,
    TimeUnit, VgroupId,
};

use crate::options::{Options, TableName};
use crate::table::Database;
use crate::target::{Server, Target};

const CHUNK_BYTES_MAX: usize = 1 << 20;
/// 292 years, which every precision can hold.
const KEEP_S_MAX: i64 = 106_580 * 86_400;

/// Remembers the columns that earlier points would have added.
pub(super) struct Checker(Chunk);

impl Checker {
    pub fn new(
        server: &dyn Server,
        args: &Options,
        database: Database,
        measurements: &BTreeSet<String>,
        now_s: i64,
    ) -> Result<Self> {
        let mut stables = BTreeMap::new();
        for (uid, name) in (1..).zip(measurements) {
            if let Some(schema) = stored_schema(server, args, name)? {
                let (uid, schema) = (TableUid(uid), Arc::new(schema));
                let info = StableInfo { uid, name: name.clone(), schema, create_time_ns: 0, comment: None };
                stables.insert(name.clone(), FoundStable { info: Arc::new(info), folds_names: false });
            }
        }
        let options = DatabaseOptions {
            precision: database.precision,
            keep_minutes: [database.keep_s.min(KEEP_S_MAX).unsigned_abs() / 60; 3],
            ..DatabaseOptions::default()
        };
        Ok(Self(Chunk::new(ChunkContext {
            database: Arc::new(DatabaseInfo {
                id: DatabaseId(1),
                name: args.into.database.clone(),
                options,
                vgroups: vec![VgroupId(1)],
                create_time_ns: 0,
                splits: Splits::default(),
            }),
            stable: Box::new(move |name| stables.get(name).cloned()),
            cache: Arc::new(SeriesCache::new(1 << 20)),
            schemas: Arc::default(),
            refused: Arc::default(),
            protocol: "line",
            table_name_key: None,
            retention_policy: None,
            now_ns: now_s.saturating_mul(1_000_000_000),
            bytes_max: CHUNK_BYTES_MAX,
            retry: None,
        })))
    }

    /// Fails if the server would reject the point.
    pub fn check(&mut self, point: &str, unit: TimeUnit) -> Result<()> {
        if self.0.is_full() {
            self.0.discard_points();
        }
        let decoder = Protocol::WideLine(unit).decoder(point.to_owned().into());
        decoder.read(Cursor::default(), &mut self.0)?;
        self.0.take_rejections().into_errors().next().map_or(Ok(()), |(error, _)| Err(error))
    }
}

/// `None` if no super table has that name.
fn stored_schema(server: &dyn Server, args: &Options, name: &str) -> Result<Option<TableSchema>> {
    let into = TableName { database: args.into.database.clone(), table: name.to_owned() };
    let args = Options { into, ..args.clone() };
    let table = match Target::new(server, &args).table() {
        // The points with an invalid name are reported one by one.
        Err(error) if error.code().kind() == ErrorKind::Invalid => None,
        table => table?,
    };
    let named = |columns: Vec<Column>| -> Vec<_> {
        columns.into_iter().map(|column| (column.name, column.data_type)).collect()
    };
    let stable = table.filter(|table| !table.tags.is_empty());
    Ok(stable.map(|table| TableSchema::new(named(table.columns), named(table.tags))))
}
