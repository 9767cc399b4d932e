//! The ingest rate of the user's databases, from the history.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdSort as _;
use model::{DatabaseId, DnodeId};

use super::facts::Facts;
use crate::history::LoadSample;
use crate::ui::chart::Series;

/// The figure is the mean over this time, because batches make single samples jump.
const MEAN_WINDOW_MS: i64 = 10_000;
/// The chart has a line for each of this many of the busiest databases.
const DATABASES_SHOWN: usize = 4;

pub(super) struct Ingest {
    /// Rows per second. `None` until two samples exist.
    pub rate: Option<f64>,
    /// The last sample that had rows, in Unix milliseconds.
    pub last_rows_ms: Option<i64>,
    /// The nodes that the last sample omits.
    pub missing: Vec<DnodeId>,
    /// The total, and the busiest databases if several have rows.
    pub series: Vec<Series>,
}

impl Ingest {
    pub fn new(samples: &[(i64, LoadSample)], facts: &Facts) -> Self {
        let visible = BTreeSet::from_iter(facts.cluster.databases.iter().map(|(id, _)| *id));
        // A super user's total keeps the rows of dropped databases.
        let total = points(samples, |id| facts.is_super || visible.contains(&id));
        let answered = |id: &DnodeId| samples.last().is_none_or(|(_, sample)| sample.nodes.contains_key(id));
        let (rate, last_rows) = (recent_mean(&total), total.iter().rfind(|(_, rate)| *rate > 0.0));
        let last_rows_ms = last_rows.map(|(time, _)| *time);
        let mut series = vec![Series { name: "Total".to_owned(), points: total }];
        series.extend(busiest(samples, &facts.cluster.databases).into_iter().map(|(database, name)| {
            Series { name: name.clone(), points: points(samples, |id| id == *database) }
        }));
        let missing = facts.cluster.nodes.iter().map(|node| node.id).filter(|id| !answered(id)).collect();
        Self { rate, last_rows_ms, missing, series }
    }
}

fn points(samples: &[(i64, LoadSample)], is_included: impl Fn(DatabaseId) -> bool) -> Vec<(i64, f64)> {
    let sum = |rates: &BTreeMap<DatabaseId, f64>| {
        rates.iter().filter(|(id, _)| is_included(**id)).fold(0.0, |sum, (_, rate)| sum + rate)
    };
    samples.iter().map(|(time, sample)| (*time, sample.rates.as_ref().map_or(f64::NAN, sum))).collect()
}

/// In name order, so that the colours stay. Empty unless at least two have rows.
fn busiest<'a>(
    samples: &[(i64, LoadSample)],
    databases: &'a [(DatabaseId, String)],
) -> Vec<&'a (DatabaseId, String)> {
    let mut sums: BTreeMap<DatabaseId, f64> = BTreeMap::new();
    for (id, rate) in samples.iter().filter_map(|(_, sample)| sample.rates.as_ref()).flatten() {
        *sums.entry(*id).or_default() += rate;
    }
    let mut busy = Vec::from_iter(databases.iter().filter_map(|found| Some((sums.get(&found.0)?, found))));
    busy.cold_sort_by(|a, b| b.0.total_cmp(a.0));
    busy.truncate(if busy.len() < 2 { 0 } else { DATABASES_SHOWN });
    busy.cold_sort_by(|(_, a), (_, b)| a.1.cmp(&b.1));
    busy.into_iter().map(|(_, database)| database).collect()
}

/// Each rate covers the time since the previous point.
fn recent_mean(points: &[(i64, f64)]) -> Option<f64> {
    let start_ms = points.last()?.0 - MEAN_WINDOW_MS;
    let (mut rows, mut total_ms) = (0.0, 0.0);
    for ((from_ms, _), (to_ms, rate)) in points.iter().zip(points.iter().skip(1)) {
        if *to_ms > start_ms && !rate.is_nan() {
            let ms = (to_ms - start_ms.max(*from_ms)) as f64;
            (rows, total_ms) = (rows + rate * ms, total_ms + ms);
        }
    }
    (total_ms > 0.0).then(|| rows / total_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_figure_weighs_samples_by_their_time() {
        assert_eq!(recent_mean(&[(0, f64::NAN)]), None);
        assert_eq!(recent_mean(&[(0, f64::NAN), (2_000, 50.0)]), Some(50.0));
        assert_eq!(recent_mean(&[(0, 900.0), (30_000, 10.0), (32_000, 60.0)]), Some(20.0));
    }

    #[test]
    fn other_users_databases_do_not_count() {
        let rates = Some(BTreeMap::from([(DatabaseId(1), 5.0), (DatabaseId(2), 700.0)]));
        let samples = [(0, LoadSample::default()), (2_000, LoadSample { rates, ..LoadSample::default() })];
        let mut facts = Facts::default();
        facts.cluster.databases.push((DatabaseId(1), "own".to_owned()));
        let ingest = Ingest::new(&samples, &facts);
        assert_eq!((ingest.rate, ingest.series.len()), (Some(5.0), 1));
        facts.is_super = true;
        assert_eq!(Ingest::new(&samples, &facts).rate, Some(705.0));
    }
}
