//! Random queries, each with exactly one right answer.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::fixture::{CHILDREN, HOURS, time};

const TIME_CONDITIONS: &[&str] = &[
    "ts >= $low",
    "ts > $low",
    "$high > ts",
    "ts <= $high",
    "ts = $low",
    "ts <> $low",
    "ts BETWEEN $low AND $high",
    "ts BETWEEN $high AND $low",
    "ts NOT BETWEEN $low AND $high",
    "ts IN ($low, $high, 1, 2)",
    "ts > now - 5d",
    "ts + 1h > $high",
    "_rowts < $high.5",
];
const NAME_CONDITIONS: &[&str] = &[
    "tbname = 'c1'",
    "tbname = 'n'",
    "tbname <> 'n'",
    "tbname IN ('c0', 'c2', 'c2', 'n', 'other')",
    "tbname NOT IN ('c0', 'n')",
    "tbname LIKE 'c%'",
    "tbname > 'c2'",
    "UPPER(tbname) = 'C3'",
    "CAST(tbname AS VARCHAR(1)) = 'c'",
    "tbname IS NULL",
];
const ROW_CONDITIONS: &[&str] = &[
    "v > 6",
    "v = 3",
    "v < 2.5",
    "v IS NULL",
    "v NOT IN (4, 5)",
    "v < 5000000000",
    "f >= 0",
    "f > v",
    "u > -1",
    "w = 'w1'",
    "w IS NOT NULL",
    "IFNULL(v, 9) = 9",
    "k = 1",
    "1 = 0",
];
const TAG_CONDITIONS: &[&str] = &[
    "g = 1",
    "g <> 2",
    "g IS NULL",
    "g IN (1, 3, NULL)",
    "p = 'x'",
    "p < 'y'",
    "IFNULL(g, 2) = 2",
    "LENGTH(p) < g",
    "v > g",
];

const ORDERS: &[&str] = &[
    "ORDER BY ts, k",
    "ORDER BY ts DESC, k",
    "ORDER BY v DESC, ts, k",
    "ORDER BY f DESC NULLS FIRST, ts, k",
    "ORDER BY w NULLS LAST, ts DESC, k",
    "ORDER BY tbname DESC, ts, k",
];

const LATEST: &[&str] =
    &["LAST(v)", "LAST(w)", "LAST_ROW(f)", "LAST_ROW(w)", "LAST(ts)", "LAST(*)", "LAST_ROW(v + f)"];
const SUMMED: &[&str] = &[
    "COUNT(*)",
    "COUNT(v)",
    "SUM(v)",
    "SUM(f)",
    "AVG(v)",
    "AVG(f)",
    "MIN(f)",
    "MAX(f)",
    "MAX(u)",
    "FIRST(v)",
    "LAST(f)",
    "LAST_ROW(v)",
    "SPREAD(u)",
];
const OTHER_AGGREGATES: &[&str] = &[
    "COUNT(*)",
    "COUNT(w)",
    "COUNT(tbname)",
    "SUM(1)",
    "SUM(u)",
    "MAX(w)",
    "MIN(tbname)",
    "SPREAD(ts)",
    "HYPERLOGLOG(f)",
    "LAST(v + f)",
    "FIRST(ts)",
];

/// A query with placeholders for what the plan cache treats as parameters.
pub(super) fn template(rng: &mut ChaCha8Rng) -> String {
    let table = pick(rng, &["s", "s", "s", "$child", "n"]);
    let has_tags = table != "n";
    let conditions: Vec<_> = (0..rng.random_range(0..3)).map(|_| condition(rng, has_tags)).collect();
    let filter = if conditions.is_empty() { "1 = 1".to_owned() } else { conditions.join(" AND ") };
    let from = format!("FROM {table} WHERE {filter}");
    let keys = ["tbname", "tbname", "w", "tbname, k", "g", "p, g % 2", "tbname, g"];
    let key = pick(rng, if has_tags { &keys } else { &keys[..4] });
    let family = *[LATEST, SUMMED, SUMMED, OTHER_AGGREGATES].choose(rng).unwrap();
    let calls = (0..rng.random_range(1..4)).map(|_| pick(rng, family)).collect::<Vec<_>>().join(", ");
    let limit = pick(rng, &["LIMIT 1", "LIMIT 7", "LIMIT 5 OFFSET 3", "LIMIT 100 OFFSET 40", "OFFSET 9"]);
    let order = pick(rng, ORDERS);
    let window =
        pick(rng, &["INTERVAL(1d)", "INTERVAL(50h, 1h)", "INTERVAL(2d) SLIDING(1d)", "INTERVAL(1d, AUTO)"]);
    let (bounded, outer) = (format!("{from} AND ts >= $low AND ts < $high"), pick(rng, ROW_CONDITIONS));
    match rng.random_range(0..27) {
        0 | 1 => format!("SELECT *, tbname {from}"),
        2 => format!("SELECT ts, v, w {from} {order} {limit}"),
        3 if table != "s" => format!("SELECT * {from} {limit}"),
        3 | 4 => format!("SELECT COUNT(*) FROM (SELECT v {from} {limit})"),
        5 => format!("SELECT ts, f {from} PARTITION BY {key} SLIMIT 2 {limit}"),
        6 => {
            format!("SELECT {calls} FROM (SELECT *, tbname {from} {order} {limit}) WHERE {outer} GROUP BY k")
        }
        7 => format!("SELECT DISTINCT {key} {from} ORDER BY {key} {limit}"),
        8..=10 => format!("SELECT {calls} {from}"),
        11 | 12 => format!("SELECT {key}, {calls} {from} GROUP BY {key}"),
        13 => format!("SELECT {key}, COUNT(*), {calls} {from} PARTITION BY {key}"),
        14 => format!("SELECT {key}, {calls} {from} GROUP BY {key} ORDER BY {key} {limit}"),
        15 => format!("SELECT _wstart, {calls} {from} {window} {limit}"),
        16 => format!("SELECT {key}, _wend, {calls} {from} PARTITION BY {key} {window}"),
        17 => format!("SELECT _wstart, {calls} {bounded} {window} FILL(PREV) ORDER BY 1 DESC {limit}"),
        18 => format!("SELECT {}(v), ts, f, tbname {from}", pick(rng, &["LAST", "LAST_ROW", "FIRST", "MAX"])),
        19 => format!("SELECT {calls} {bounded} GROUP BY {key} HAVING FIRST(ts) >= _qstart"),
        20 => format!("SELECT tbname, {calls} {from} GROUP BY tbname HAVING {}", pick(rng, NAME_CONDITIONS)),
        21 => {
            let join = pick(rng, &["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "LEFT ANTI JOIN"]);
            let clause = pick(rng, &["AND", "WHERE"]);
            let last =
                pick(rng, &["n.tbname = 'c0'", "n.tbname = 'n'", "n.v IS NULL", "n.ts > $low", "a.v > 4"]);
            format!("SELECT a.ts, n.v FROM (SELECT * {from}) a {join} n ON a.ts = n.ts {clause} {last}")
        }
        23 => {
            format!(
                "SELECT {}, ts {from}",
                pick(rng, &["TOP(v, 3)", "BOTTOM(f, 20)", "TOP(f, 5)", "TOP(u, 1)", "MIN(f)"])
            )
        }
        24 => format!("SELECT u {from} ORDER BY u {} {limit}", pick(rng, &["ASC", "DESC"])),
        25 => format!(
            "SELECT ts, v FROM (SELECT ts, v {from} UNION ALL SELECT ts, k FROM $child) ORDER BY v DESC, ts {limit}"
        ),
        22 => format!(
            "SELECT t, COUNT(*), MAX(v) FROM (SELECT tbname t, v {from} UNION ALL SELECT tbname, k FROM $child) GROUP BY t"
        ),
        _ => format!(
            "SELECT COUNT(*) FROM (SELECT v {from} UNION ALL SELECT MAX(v) FROM s GROUP BY tbname {limit})"
        ),
    }
}

/// Replaces the placeholders.
pub(super) fn bind(template: &str, rng: &mut ChaCha8Rng) -> String {
    let low = rng.random_range(0..HOURS);
    let high = rng.random_range(low..=HOURS);
    let [low, high] = [low, high].map(|hour| (time(hour) + rng.random_range(0..3)).to_string());
    template.replace("$child", pick(rng, &CHILDREN)).replace("$low", &low).replace("$high", &high)
}

fn condition(rng: &mut ChaCha8Rng, has_tags: bool) -> String {
    match rng.random_range(0..14) {
        0 => format!("NOT ({})", condition(rng, has_tags)),
        1 | 2 => {
            let operator = pick(rng, &["OR", "OR", "AND"]);
            format!("({} {operator} {})", condition(rng, has_tags), condition(rng, has_tags))
        }
        3..=5 => pick(rng, TIME_CONDITIONS).into(),
        6..=8 => pick(rng, ROW_CONDITIONS).into(),
        9..=11 if has_tags => pick(rng, TAG_CONDITIONS).into(),
        _ => pick(rng, NAME_CONDITIONS).into(),
    }
}

fn pick(rng: &mut ChaCha8Rng, choices: &[&'static str]) -> &'static str {
    choices.choose(rng).unwrap()
}
