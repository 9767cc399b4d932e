//! Compares windows and ordered aggregates with plain loops over random rows.

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::oracle::rows;
use crate::store::{Layout, Store};

/// Time in milliseconds, and value.
type Row = (i64, Option<i64>);
type Answer = Vec<Vec<Option<f64>>>;

/// Start, end and rows.
type Window = (i64, i64, Range<usize>);

/// The children `t0`, `t1` and `t2` of `s`. No two rows have the same time.
fn random_store(seed: u64) -> (Store, Vec<Vec<Row>>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut random = |below: u64| i64::try_from(rng.next_u64() % below).unwrap();
    let mut store = Store::with("UTC", &["CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)"]);
    let mut tables = Vec::new();
    for child in 0..3 {
        let (mut time, mut value, mut table) = (1000 + child, None, Vec::new());
        for _ in 0..40 {
            time += 3 * (1 + random(4) * random(4));
            if random(2) == 0 {
                value = Some(random(4)).filter(|value| *value > 0);
            }
            table.push((time, value));
        }
        let text =
            |(time, value): &Row| format!("({time},{})", value.map_or("NULL".into(), |v| v.to_string()));
        let values: String = table.iter().map(text).collect();
        store.run(&format!("INSERT INTO t{child} USING s TAGS ({child}) VALUES {values}")).unwrap();
        tables.push(table);
    }
    store.set_batch_rows([1, 7, 100][usize::try_from(seed % 3).unwrap()]);
    store.distribute(if seed.is_multiple_of(2) { Layout::Local } else { Layout::Remote });
    (store, tables)
}

/// Checks `SELECT items FROM .. window` on a child, on the merged super table, and by table name.
fn check(items: &str, window: &str, expected: impl Fn(&[Row]) -> Answer) {
    for seed in 0..3 {
        let (store, tables) = random_store(seed);
        let mut merged = tables.concat();
        merged.sort_unstable();
        for (from, order, expected) in [
            ("t1", "", expected(&tables[1])),
            ("s", "", expected(&merged)),
            (
                "s PARTITION BY tbname",
                "ORDER BY tbname, 1, 2",
                tables.iter().flat_map(|t| expected(t)).collect(),
            ),
        ] {
            let sql = format!("SELECT {items} FROM {from} {window} {order}");
            let got = rows(&store.query_anew(&sql).unwrap_or_else(|error| panic!("{sql}: {error}")));
            assert_eq!(got.len(), expected.len(), "seed {seed}: {sql}");
            for (got, expected) in got.iter().zip(&expected) {
                let agrees = got.iter().zip(expected).all(|(got, expected)| match (got.as_f64(), expected) {
                    (Some(got), Some(expected)) => (got - expected).abs() < 1e-9,
                    (got, expected) => got == *expected,
                });
                assert!(agrees, "seed {seed}: {sql}: {got:?}, expected {expected:?}");
            }
        }
    }
}

fn check_windows(clause: &str, windows: impl Fn(&[Row]) -> Vec<Window>) {
    check("_wstart, _wend, COUNT(*), SUM(v), TWA(v), IRATE(v)", clause, |rows| {
        let aggregate = |(start, end, range): Window| {
            let points = points(&rows[range.clone()]);
            let sum = points.iter().map(|point| point.1).reduce(|a, b| a + b);
            let bounds = [start as f64, end as f64, range.len() as f64].map(Some);
            [bounds, [sum, twa(&points), Some(irate(&points))]].concat()
        };
        windows(rows).into_iter().map(aggregate).collect()
    });
}

fn points(rows: &[Row]) -> Vec<(f64, f64)> {
    rows.iter().filter_map(|(time, value)| Some((*time as f64, (*value)? as f64))).collect()
}

fn twa(points: &[(f64, f64)]) -> Option<f64> {
    let (first, last) = (points.first()?, points.last()?);
    let area: f64 = points.windows(2).map(|p| (p[0].1 + p[1].1) / 2.0 * (p[1].0 - p[0].0)).sum();
    Some(if first.0 == last.0 { first.1 } else { area / (last.0 - first.0) })
}

fn irate(points: &[(f64, f64)]) -> f64 {
    let [.., a, b] = points else { return 0.0 };
    (if b.1 < a.1 { b.1 } else { b.1 - a.1 }) * 1000.0 / (b.0 - a.0)
}

fn spanning(rows: &[Row], range: Range<usize>) -> Window {
    (rows[range.start].0, rows[range.end - 1].0, range)
}

#[test]
fn sessions() {
    check_windows("SESSION(ts, 6a)", |rows| {
        let mut starts: Vec<_> =
            (0..rows.len()).filter(|&i| i == 0 || rows[i].0 - rows[i - 1].0 > 6).collect();
        starts.push(rows.len());
        starts.windows(2).map(|pair| spanning(rows, pair[0]..pair[1])).collect()
    });
}

#[test]
fn states() {
    for extend in 0..3 {
        check_windows(&format!("STATE_WINDOW(v, {extend})"), |rows| {
            let with_state: Vec<_> = (0..rows.len()).filter(|&i| rows[i].1.is_some()).collect();
            let runs = with_state.chunk_by(|a, b| rows[*a].1 == rows[*b].1);
            let runs: Vec<_> = runs.map(|run| run[0]..run[run.len() - 1] + 1).collect();
            let window = |index: usize| {
                let (start, first) = match index.checked_sub(1).map(|index| runs[index].end) {
                    None => (rows[0].0, 0),
                    Some(after) if extend == 2 => (rows[after - 1].0 + 1, after),
                    Some(_) => (rows[runs[index].start].0, runs[index].start),
                };
                let (end, next) = match runs.get(index + 1) {
                    None => (rows[rows.len() - 1].0, rows.len()),
                    Some(run) if extend == 1 => (rows[run.start].0 - 1, run.start),
                    Some(_) => (rows[runs[index].end - 1].0, runs[index].end),
                };
                (start, end, first..next)
            };
            (0..runs.len()).map(window).collect()
        });
    }
}

#[test]
fn events() {
    check_windows("EVENT_WINDOW START WITH v >= 2 END WITH v <= 2", |rows| {
        let (mut windows, mut next) = (Vec::new(), 0);
        while let Some(first) = (next..rows.len()).find(|&i| rows[i].1 >= Some(2))
            && let Some(last) = (first..rows.len()).find(|&i| rows[i].1.is_some_and(|v| v <= 2))
        {
            next = last + 1;
            windows.push(spanning(rows, first..next));
        }
        windows
    });
}

#[test]
fn counts() {
    for (size, slide) in [(7, 7), (9, 2), (50, 1)] {
        check_windows(&format!("COUNT_WINDOW({size}, {slide})"), |rows| {
            (0..rows.len()).step_by(slide).map(|i| spanning(rows, i..rows.len().min(i + size))).collect()
        });
    }
}

#[test]
fn external_windows() {
    // Long and short windows alternate, so some contain others and some are empty.
    let query = "SELECT _wstart, CAST(_wstart + CAST(_wstart AS BIGINT) % 30 * 3 AS TIMESTAMP), COUNT(*) FROM s \
                 WHERE ts >= 1000 AND ts < 1500 INTERVAL(20a) FILL(NULL)";
    check_windows(&format!("EXTERNAL_WINDOW(({query}) w)"), |rows| {
        let windows = (1000..1500).step_by(20).map(|start| {
            let end = start + start % 30 * 3;
            (start, end, rows.partition_point(|row| row.0 < start)..rows.partition_point(|row| row.0 <= end))
        });
        windows.filter(|window| !window.2.is_empty()).collect()
    });
}

#[test]
fn intervals_extend_to_their_edges() {
    for slide in [20, 8] {
        check("_wstart, TWA(v), ELAPSED(ts)", &format!("INTERVAL(20a) SLIDING({slide}a)"), |rows| {
            let all = points(rows);
            let at = |time: f64| {
                let pair = all.windows(2).find(|p| p[0].0 <= time && time <= p[1].0)?;
                Some((
                    time,
                    pair[0].1 + (pair[1].1 - pair[0].1) * (time - pair[0].0) / (pair[1].0 - pair[0].0),
                ))
            };
            let window = |start: i64| {
                let inside: Vec<_> =
                    rows.iter().copied().filter(|r| (start..start + 20).contains(&r.0)).collect();
                inside.first()?;
                let mut points = points(&inside);
                if !points.is_empty() {
                    points.splice(..0, at(start as f64));
                    points.extend(at((start + 19) as f64));
                }
                let elapsed = rows[rows.len() - 1].0.min(start + 20) - rows[0].0.max(start);
                Some(vec![Some(start as f64), twa(&points), Some(elapsed as f64)])
            };
            (0..3000).step_by(slide).filter_map(window).collect()
        });
    }
}
