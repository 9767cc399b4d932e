//! What the writers of a node remember about stored schemas, so that a small message costs little in a wide table.

use std::fmt;
use std::hash::BuildHasher as _;
use std::sync::{Arc, Weak};

use hashbrown::{DefaultHashBuilder, HashTable};
use model::{Code, ColumnDef, ColumnId, DataType, Error, StableInfo, TableSchema, TableUid};
use quick_cache::UnitWeighter;
use quick_cache::sync::DefaultLifecycle;

/// An index takes at most 24 KiB.
const INDEXES_MAX: usize = 512;
const OBSTACLES_MAX: usize = 8_192;
/// How long a refused change is not asked for again. The user may remove its cause at any time.
const REFUSAL_NS: i64 = 2_000_000_000;
/// How long a row may take from its check to its vnode. After that, the vnode's own check protects it.
const IN_FLIGHT_NS: i64 = 2_000_000_000;

type Cache<K, V> = quick_cache::sync::Cache<K, V, UnitWeighter, DefaultHashBuilder>;
/// A column with its stored type, so that an ALTER ends what is known of it.
type ColumnKey = (TableUid, ColumnId, DataType);

/// Name indexes of wide tables, and the columns that cannot be widened. Both are bounded.
pub struct SchemaCache {
    indexes: Cache<TableUid, Arc<NameIndex>>,
    /// Each with the time until which it holds.
    obstacles: Cache<ColumnKey, (Obstacle, i64)>,
}

/// Why a column cannot be widened.
#[derive(Clone, Debug)]
pub(super) enum Obstacle {
    Tag,
    Key,
    Geometry,
    AutoColumnsOff,
    /// A DOUBLE would round some of its values.
    LargeIntegers,
    /// The schema change was refused with this error.
    Refused(Arc<Error>),
}

/// Finds a name among the columns and then the tags of one schema.
#[derive(Debug)]
pub(super) struct NameIndex {
    schema: Weak<TableSchema>,
    numbers: HashTable<u16>,
    hasher: DefaultHashBuilder,
}

impl Default for SchemaCache {
    fn default() -> Self {
        let hasher = DefaultHashBuilder::default;
        Self {
            indexes: Cache::with(
                INDEXES_MAX,
                INDEXES_MAX as u64,
                UnitWeighter,
                hasher(),
                DefaultLifecycle::default(),
            ),
            obstacles: Cache::with(
                OBSTACLES_MAX,
                OBSTACLES_MAX as u64,
                UnitWeighter,
                hasher(),
                DefaultLifecycle::default(),
            ),
        }
    }
}

impl SchemaCache {
    /// Records that a stored column of `table` cannot get another type. For a short time, the values that need one are
    /// rejected with `reason`, and ask for no schema change.
    pub fn refuse(&self, table: TableUid, column: &ColumnDef, reason: Error, now_ns: i64) {
        let obstacle = match reason.code() {
            Code::LossyTypeChange => Obstacle::LargeIntegers,
            _ => Obstacle::Refused(Arc::new(reason)),
        };
        self.obstacles.insert(key(table, column), (obstacle, now_ns.saturating_add(REFUSAL_NS)));
    }

    /// Records that an integer beyond 2^53 is about to be written to a stored column.
    pub(super) fn expect_large_integer(&self, table: TableUid, column: &ColumnDef, now_ns: i64) {
        // A narrower column is widened first, and the row is then checked again.
        let is_64_bits = matches!(column.data_type, DataType::BigInt | DataType::UBigInt);
        let needed_ns = now_ns.saturating_add(IN_FLIGHT_NS);
        if is_64_bits && self.obstacle(table, column, needed_ns).is_none() {
            // With time to spare, so that most rows only read the entry.
            let until_ns = needed_ns.saturating_add(IN_FLIGHT_NS);
            self.obstacles.insert(key(table, column), (Obstacle::LargeIntegers, until_ns));
        }
    }

    pub(super) fn obstacle(&self, table: TableUid, column: &ColumnDef, now_ns: i64) -> Option<Obstacle> {
        let (obstacle, until_ns) = self.obstacles.get(&key(table, column))?;
        (now_ns < until_ns).then_some(obstacle)
    }

    pub(super) fn index(&self, table: &StableInfo) -> Arc<NameIndex> {
        let is_current =
            |index: &Arc<NameIndex>| std::ptr::eq(index.schema.as_ptr(), Arc::as_ptr(&table.schema));
        self.indexes.get(&table.uid).filter(is_current).unwrap_or_else(|| {
            let index = Arc::new(NameIndex::new(&table.schema));
            self.indexes.insert(table.uid, Arc::clone(&index));
            index
        })
    }
}

const fn key(table: TableUid, column: &ColumnDef) -> ColumnKey {
    (table, column.id, column.data_type)
}

impl fmt::Debug for SchemaCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (indexes, obstacles) = (self.indexes.len(), self.obstacles.len());
        f.debug_struct("SchemaCache").field("indexes", &indexes).field("obstacles", &obstacles).finish()
    }
}

impl NameIndex {
    fn new(schema: &Arc<TableSchema>) -> Self {
        let (hasher, count) = (DefaultHashBuilder::default(), schema.columns.len() + schema.tags.len());
        let mut numbers = HashTable::with_capacity(count);
        let hash = |number: &u16| hasher.hash_one(name_at(schema, *number));
        for number in (0..=u16::MAX).take(count) {
            numbers.insert_unique(hash(&number), number, hash);
        }
        Self { schema: Arc::downgrade(schema), numbers, hasher }
    }

    /// `schema` is the one that it was built from.
    pub(super) fn find(&self, schema: &TableSchema, name: &str) -> Option<usize> {
        let found = self.numbers.find(self.hasher.hash_one(name), |number| name_at(schema, *number) == name);
        found.map(|number| usize::from(*number))
    }
}

fn name_at(schema: &TableSchema, number: u16) -> &str {
    let number = usize::from(number);
    let column = schema.columns.get(number).or_else(|| schema.tags.get(number - schema.columns.len()));
    column.map_or("", |column| &column.name)
}
