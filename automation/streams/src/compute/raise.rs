//! Raises horizons, and finds the readings that belong to the new ones.

use std::collections::HashMap;
use std::sync::Arc;

use model::horizon::LastReadings;
use model::{Error, Result, TableUid};
use query::operator::steps::ReadingSearch;
use query::source::TimeRange;

use super::context::{Context, NAMES_MAX, names_of};
use super::diff::ticks_of;
use super::extent::all_tables;
use super::horizons::Owner;
use super::piece::{Piece, Windows};
use super::ranges::{NONE, after, hull, range};

/// How far each round looks behind the horizons, from an hour to 48 days. A last one reads the rest.
const REACH_SECONDS: [i64; 3] = [1 << 12, 1 << 17, 1 << 22];

/// New final keys, with the readings at their horizons.
pub(super) struct Raise {
    keys: HashMap<Owner, TimeRange>,
    /// Of the tables that exist.
    uids: HashMap<Arc<str>, TableUid>,
    readings: Vec<(Arc<str>, Vec<LastReadings>)>,
}

impl Raise {
    /// Reads what it needs, and changes nothing.
    pub async fn prepare(cx: &Context<'_>, mut keys: HashMap<Owner, TimeRange>) -> Result<Self> {
        keys.retain(|_, keys| !keys.is_empty());
        let needs_readings = cx.plan().has_counters();
        let tables = if needs_readings && keys.contains_key(&None) {
            all_tables(cx).await?
        } else {
            keys.keys().flatten().cloned().collect()
        };
        // Before the readings, so that those of a dropped table are never taken for its successor's.
        let uids = uids_of(cx, &tables).await?;
        let mut moved = Vec::new();
        for table in tables.into_iter().filter(|_| needs_readings) {
            let raised =
                [None, Some(Arc::clone(&table))].map(|owner| keys.get(&owner).copied().unwrap_or(NONE));
            let horizon = after(hull(raised)).first;
            if horizon > cx.horizons.live(Some(&table)).first {
                let row = cx.plan().first_row_from(horizon);
                moved.push((Some(table), range(row, row)));
            }
        }
        let (mut readings, day_ticks) = (Vec::new(), 86_400 * cx.plan().precision().ticks_per_second());
        for group in Piece::group(moved, day_ticks, Windows::All) {
            readings.extend(last_readings(cx, group).await?);
        }
        Ok(Self { keys, uids, readings })
    }

    pub fn apply(self, cx: &mut Context<'_>) {
        for (owner, keys) in &self.keys {
            cx.horizons.raise(owner.as_ref().map(|table| (table, self.uids.get(table).copied())), *keys);
        }
        for (table, counters) in self.readings {
            if let Some(uid) = self.uids.get(&table) {
                cx.horizons.set_readings(&table, *uid, counters);
            }
        }
    }
}

async fn uids_of(cx: &Context<'_>, tables: &[Arc<str>]) -> Result<HashMap<Arc<str>, TableUid>> {
    if !cx.plan().has_child_tables() {
        return Ok([(Arc::from(""), cx.expiry.stream.source_uid)].into());
    }
    let mut uids = HashMap::new();
    for tables in tables.chunks(NAMES_MAX) {
        let names = Vec::from_iter(tables.iter().map(|table| (cx.expiry.database.id, &**table)));
        let found = cx.engine.lookup_tables(&names).await?;
        uids.extend(
            tables.iter().zip(found).filter_map(|(name, table)| Some((Arc::clone(name), table?.uid))),
        );
    }
    Ok(uids)
}

/// `group` has the new horizon of each table, as the time of a row.
async fn last_readings(cx: &Context<'_>, group: Piece) -> Result<Vec<(Arc<str>, Vec<LastReadings>)>> {
    let plan = cx.plan();
    let mut search = ReadingSearch::new(plan.counters().iter().map(|counter| counter.rule).collect());
    for (table, horizon) in group.tables.into_iter().flatten() {
        let earlier = cx.horizons.bound(plan, &table);
        search.add(table, earlier, horizon.first);
    }
    let reach =
        |seconds: i64| group.range.first.saturating_sub(seconds * plan.precision().ticks_per_second());
    let mut end = group.range.last_inclusive;
    for first in REACH_SECONDS.map(reach).into_iter().chain([i64::MIN]) {
        let (tables, earliest) = search.open_tables(end);
        for tables in tables.chunks(NAMES_MAX) {
            let mut result =
                cx.read(plan.readings_query(Some(tables), range(first.max(earliest), end - 1))).await?;
            while let Some(batch) = result.query.next().await.transpose()? {
                let (keys, values) =
                    batch.columns().split_at_checked(2).ok_or_else(|| Error::internal("no readings"))?;
                let (names, ticks) = (names_of(keys.first())?, ticks_of(keys.last())?);
                let runs = arrow::compute::partition(&[Arc::new(names.clone())]).map_err(Error::internal)?;
                search.note(
                    runs.ranges().into_iter().map(|rows| (names.value(rows.start), rows)),
                    &ticks,
                    values,
                )?;
            }
        }
        search.end_round();
        end = first;
    }
    search.finish()
}
