//! Lists the child tables of a measurement that pass a condition on tags.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use model::invariant::Invariant as _;
use model::{Code, Error, Result};
use query::ast::{Expr, Select};

use super::batches::Batches;
use super::cells::Cells;
use super::condition::Condition;
use super::measurement::Measurement;
use super::tree;
use crate::context::{Context, Memory};
use crate::scalar::{Filter, Kind, Value, filter_work};

/// Up to this many tables are listed without their condition. That query has a cached plan, and takes less time than planning
/// one with new tag values.
const UNFILTERED_MAX: u64 = 2_000;
/// The memory of a table besides its name and tags, with its share of the indexes of a read.
const TABLE_BYTES: usize = 256;
/// The work of a listing between two yields.
const WORK_PER_TURN: usize = 1 << 20;

/// One series of InfluxDB.
#[derive(Debug)]
pub(crate) struct Table {
    pub name: String,
    /// The values of the tags that were asked for. A missing one is `''`.
    pub tags: Vec<Arc<str>>,
}

pub(crate) struct Tables {
    /// In no order.
    pub list: Vec<Table>,
    /// Whether different stored values may have become the same value of a tag, as NULL and `''` do.
    pub(super) has_aliases: bool,
    /// Covers `list`, so keep it as long.
    pub memory: Memory,
}

/// The tables that pass `filter`, which reads no field, with their values of `tags`.
pub(crate) async fn tables(
    cx: &Context,
    measurement: &Measurement,
    filter: &Filter,
    tags: &[String],
) -> Result<Tables> {
    refuse_fields(filter)?;
    list(cx, measurement, &Condition::new(measurement, filter)?, tags).await
}

pub(super) fn refuse_fields(filter: &Filter) -> Result<()> {
    match filter.keys.iter().find(|key| matches!(key.kind, Kind::Field(_))) {
        Some(key) => {
            Err(Error::with(Code::NotSupported, format_args!("a condition on the field {}", key.name))
                .hint("this statement selects series: use only tags and time"))
        }
        None => Ok(()),
    }
}

/// The tables that pass the parts of `condition` without fields.
pub(super) fn list<'a>(
    cx: &'a Context,
    measurement: &'a Measurement,
    condition: &'a Condition,
    tags: &'a [String],
) -> BoxFuture<'a, Result<Tables>> {
    Box::pin(async move {
        let listing = Listing::new(measurement, condition, tags);
        let query = |extra: &[Expr], limit: Option<u64>| {
            let conditions = condition.policy.iter().chain(extra).cloned().collect();
            let select = tree::select(measurement, listing.items.clone(), conditions);
            tree::query(Select { tags_only: true, ..select }, Vec::new(), false, limit)
        };
        let mut tables = Tables { list: Vec::new(), has_aliases: false, memory: cx.memory().await? };
        if !condition.translated_tables.is_empty() {
            let mut batches = Batches::start(cx, measurement, query(&[], Some(UNFILTERED_MAX + 1))).await?;
            let mut rows = 0;
            while let Some(batch) = batches.next_batch().await? {
                rows += batch.num_rows() as u64;
                if rows > UNFILTERED_MAX {
                    break;
                }
                tables.add(&listing, batch).await?;
            }
            if rows <= UNFILTERED_MAX {
                return Ok(tables);
            }
            tables.list.clear();
            tables.memory.resize(0)?;
        }
        let mut batches = Batches::start(cx, measurement, query(&condition.translated_tables, None)).await?;
        while let Some(batch) = batches.next_batch().await? {
            tables.add(&listing, batch).await?;
        }
        Ok(tables)
    })
}

impl Tables {
    /// The values of the tag at `index`, from the tables that have it.
    pub fn values(&self, index: usize) -> BTreeSet<&Arc<str>> {
        self.list.iter().filter_map(|table| table.tags.get(index)).filter(|value| !value.is_empty()).collect()
    }

    async fn add(&mut self, listing: &Listing, batch: RecordBatch) -> Result<()> {
        let (rows, turn_rows) = (batch.num_rows(), WORK_PER_TURN.div_ceil(listing.row_work));
        // A statement may name far more tags than there are.
        self.memory.grow(rows.saturating_mul(listing.shown.len() * size_of::<Arc<str>>()))?;
        for start in (0..rows).step_by(turn_rows) {
            if start > 0 {
                tokio::task::yield_now().await;
            }
            let found = listing.passing(&batch.slice(start, turn_rows.min(rows - start)))?;
            self.memory.grow(found.bytes)?;
            self.has_aliases |= found.has_aliases;
            self.list.extend(found.tables);
        }
        Ok(())
    }
}

/// The columns of a listing, and how its rows become tables.
struct Listing {
    /// `tbname` and tags.
    items: Vec<Expr>,
    /// For each tag that was asked for, its index in `items`.
    shown: Vec<Option<usize>>,
    /// The same for each key of `filter`.
    tested: Vec<Option<usize>>,
    filter: Option<Filter>,
    measurement: String,
    has_only_text: bool,
    row_work: usize,
}

#[derive(Default)]
struct Found {
    tables: Vec<Table>,
    has_aliases: bool,
    /// Without the lists of tags.
    bytes: usize,
}

impl Listing {
    fn new(measurement: &Measurement, condition: &Condition, tags: &[String]) -> Self {
        let mut items = vec![tree::pseudo_column("tbname")];
        let mut item = |name: &str| Some(tree::index_in(&mut items, tree::column(measurement.tag(name)?)));
        let shown: Vec<_> = tags.iter().map(|name| item(name)).collect();
        let keys = condition.tables.iter().flat_map(|filter| &filter.keys);
        let tested: Vec<_> =
            keys.map(|key| if matches!(key.kind, Kind::Field(_)) { None } else { item(&key.name) }).collect();
        let test_work = condition.tables.as_ref().map_or(0, filter_work);
        Self {
            row_work: test_work.saturating_add(1 + shown.len() + tested.len()),
            has_only_text: tags
                .iter()
                .filter_map(|name| measurement.tag(name))
                .all(|tag| tag.data_type.is_string()),
            filter: condition.tables.clone(),
            measurement: measurement.name.clone(),
            items,
            shown,
            tested,
        }
    }

    fn passing(&self, batch: &RecordBatch) -> Result<Found> {
        let columns = Cells::all(batch.columns())?;
        let names = columns.first().invariant("a listing has the names of its tables")?;
        let (shown, tested) = (pick(&columns, &self.shown)?, pick(&columns, &self.tested)?);
        let mut found = Found { has_aliases: !self.has_only_text, ..Found::default() };
        let (mut values, mut known) = (Vec::new(), HashSet::new());
        for row in 0..batch.num_rows() {
            if let Some(filter) = &self.filter {
                values.clear();
                values.extend(tested.iter().map(|cells| match cells.map(|cells| cells.text(row)) {
                    Some(text) if !text.is_empty() => Value::String(text.into()),
                    _ => Value::Null,
                }));
                if !filter.holds(&self.measurement, &values)? {
                    continue;
                }
            }
            let tags = shown.iter().map(|cells| found.tag(*cells, row, &mut known)).collect();
            let name = names.text(row).into_owned();
            found.bytes += TABLE_BYTES + 2 * name.len();
            found.tables.push(Table { name, tags });
        }
        Ok(found)
    }
}

impl Found {
    /// The value of a tag, which it shares with the other tables of the batch.
    fn tag(&mut self, cells: Option<&Cells>, row: usize, known: &mut HashSet<Arc<str>>) -> Arc<str> {
        let Some(cells) = cells.filter(|cells| !cells.is_null(row)) else { return Arc::default() };
        let text = cells.text(row);
        if let Some(value) = known.get(&*text) {
            return Arc::clone(value);
        }
        self.has_aliases |= text.is_empty();
        self.bytes += 2 * (size_of::<Arc<str>>() + text.len());
        let value = Arc::<str>::from(text);
        known.insert(Arc::clone(&value));
        value
    }
}

fn pick<'a>(columns: &'a [Cells], indexes: &[Option<usize>]) -> Result<Vec<Option<&'a Cells>>> {
    let column = |index: usize| columns.get(index).invariant("a listing has a column for each item");
    indexes.iter().map(|index| index.map(column).transpose()).collect()
}
