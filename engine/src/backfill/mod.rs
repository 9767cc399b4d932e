//! Gives rows without a timestamp the receive time of their messages, when the rows are written later.
//!
//! A vgroup's leader generates only timestamps after a table's last generated one, so a query finds the unused ticks before
//! that.

mod probe;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use async_trait::async_trait;
use model::invariant::Invariant as _;
use model::{Clock as _, DatabaseId, DatabaseInfo, Error, Result, Value};
use parking_lot::Mutex;
use proto::write::WriteBlock;
use query::ast::ObjectName;
use vnode::TimesRequest;

use self::probe::Probe;
use crate::engine::Engine;
use crate::write::TimeChooser;

/// A leader generates no timestamp that is a minute old. The second minute allows for clock skew and slow writes.
const GENERATED_AGE_NS_MAX: i64 = 120_000_000_000;
/// The least distance between two rows, as for generated timestamps.
const STEP_MIN_NS: i64 = 1_000;
/// The stored rows that one query reads.
const PAGE_ROWS: usize = 1_024;

/// The receive times of some messages, whose rows are written now.
#[derive(Clone, Debug, Default)]
pub struct Backfill {
    received_ns: Arc<[i64]>,
    /// The last tick chosen for each table. The next search starts after it.
    last_ticks: Arc<Mutex<BTreeMap<(DatabaseId, String), i64>>>,
}

/// The rows of one table in a block.
struct Run<'a> {
    engine: &'a Engine,
    database: &'a DatabaseInfo,
    table: &'a str,
    wanted: &'a [i64],
    /// The timestamps that payloads of the same write have for the table.
    given: &'a BTreeSet<i64>,
}

impl Backfill {
    /// For the next messages, which are not older than the previous ones.
    #[must_use]
    pub fn next_page(&self, received_ns: Arc<[i64]>) -> Self {
        Self { received_ns, last_ticks: Arc::clone(&self.last_ticks) }
    }

    /// One time for each message.
    #[must_use]
    pub const fn received_ns(&self) -> &Arc<[i64]> {
        &self.received_ns
    }

    async fn choose_for(&self, run: &Run<'_>) -> Result<Vec<i64>> {
        let Run { engine, database, table, .. } = *run;
        let key = (database.id, table.to_owned());
        let last = self.last_ticks.lock().get(&key).copied();
        let mut ticks = self.search(run, last).await?;
        let now_ns = engine.clock.now_ns();
        let oldest_generated =
            database.options.precision.ticks_from_ns(now_ns.saturating_sub(GENERATED_AGE_NS_MAX));
        if ticks.last().is_some_and(|tick| *tick > oldest_generated) {
            // The leader could still generate these ticks for other writers. Once they are reserved, it generates only
            // later ones.
            let leader = engine.vnode(database.vgroup_of(table).invariant("a database has vgroups")?)?;
            let request = TimesRequest { table: table.to_owned(), as_of_ns: now_ns, ticks: ticks.clone() };
            let reserved = leader.reserve_times(vec![request]).await?;
            if reserved != ticks {
                // Writes that got their timestamps before the reservation are applied now, so a new search sees them.
                let free = self.search(run, last).await?;
                ticks = free.into_iter().zip(reserved).map(|(free, reserved)| free.min(reserved)).collect();
            }
        }
        self.last_ticks.lock().extend(ticks.last().map(|tick| (key, *tick)));
        Ok(ticks)
    }

    async fn search(&self, run: &Run<'_>, last: Option<i64>) -> Result<Vec<i64>> {
        let Run { engine, database, table, .. } = *run;
        let step = database.options.precision.ticks_from_ns(STEP_MIN_NS).max(1);
        let mut probe = Probe::new(run.wanted, run.given, step, last);
        let sql = format!("SELECT _rowts FROM t WHERE _rowts >= ? ORDER BY _rowts LIMIT {PAGE_ROWS}");
        let mut has_more = engine.lookup_tables(&[(database.id, table)]).await?.pop().flatten().is_some();
        while has_more && let Some(first) = probe.candidate() {
            let name = ObjectName::new(Some(database.name.as_str()), table);
            let mut batches = engine.select_as_system(&sql, name, vec![Value::Int(first)]).await?;
            let mut count = 0;
            while let Some(batch) = batches.next().await.transpose()? {
                ticks_of(batch.columns().first())?.into_iter().for_each(|tick| probe.add_stored(tick));
                count += batch.num_rows();
            }
            has_more = count >= PAGE_ROWS;
        }
        Ok(probe.finish())
    }
}

#[async_trait]
impl TimeChooser for Backfill {
    async fn choose(
        &self,
        engine: &Engine,
        database: &DatabaseInfo,
        blocks: &mut [WriteBlock],
        generated: &[usize],
    ) -> Result<Vec<i64>> {
        let mut given: BTreeMap<String, BTreeSet<i64>> = BTreeMap::new();
        for (index, block) in blocks.iter().enumerate() {
            if !generated.contains(&index) {
                for (table, ticks) in runs_of(block)? {
                    given.entry(table).or_default().extend(ticks);
                }
            }
        }
        let (mut all, none) = (Vec::new(), BTreeSet::new());
        for &index in generated {
            let block = blocks.get_mut(index).invariant("a generated block exists")?;
            let mut chosen: Vec<i64> = Vec::with_capacity(block.rows());
            for (table, wanted) in runs_of(block)? {
                let given = given.get(&table).unwrap_or(&none);
                let run = Run { engine, database, table: &table, wanted: &wanted, given };
                chosen.extend(self.choose_for(&run).await?);
            }
            all.extend_from_slice(&chosen);
            let (_, times) = block.columns.first_mut().invariant("a block begins with its timestamps")?;
            *times = cast(&Int64Array::from(chosen), times.data_type()).map_err(Error::internal)?;
        }
        Ok(all)
    }
}

/// The table and the ticks of each run.
fn runs_of(block: &WriteBlock) -> Result<Vec<(String, Vec<i64>)>> {
    let ticks = ticks_of(block.columns.first().map(|(_, times)| times))?;
    let (mut runs, mut rows): (Vec<_>, Range<usize>) = (Vec::new(), 0..0);
    for run in &block.runs {
        rows = rows.end..run.end as usize;
        let own = ticks.get(rows.clone()).invariant("a run lies within its block")?;
        runs.push((run.table.name.clone(), own.to_vec()));
    }
    Ok(runs)
}

fn ticks_of(times: Option<&ArrayRef>) -> Result<Vec<i64>> {
    let times = times.invariant("rows begin with their timestamps")?;
    let ticks = cast(times, &DataType::Int64).map_err(Error::internal)?;
    Ok(ticks.as_primitive_opt::<Int64Type>().invariant("a cast gives its type")?.values().to_vec())
}
