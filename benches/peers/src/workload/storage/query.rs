//! What is asked: Tidemark's text of each query, and its parameters. The peers' texts stand in
//! `python/on_*.py` under the same names.

use crate::data::{Amount, Kind};
use crate::peer::driver::Params;

/// A query of the table.
#[derive(Clone, Copy, Debug)]
pub struct Query {
    /// As the drivers have it.
    pub name: &'static str,
    /// As the table has it.
    pub title: &'static str,
    /// Tidemark's text.
    pub sql: fn(&Params) -> String,
    /// Which part of the data one asks about, if not all of it.
    pub about: About,
    /// Whether the database has a last cache. Those that do stand behind the others, as it is there from then on.
    pub last_cache: bool,
}

/// Which part of the data a query is about: another one each time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum About {
    /// All of it, each time.
    All,
    /// So many devices and hours.
    Part {
        /// How many of the devices.
        devices: u64,
        /// Length of the time.
        hours: u32,
    },
}

const HOUR_MS: i64 = 3_600_000;

impl About {
    /// The parameters of the `turn`th time.
    pub fn params(self, amount: &Amount, turn: u64) -> Params {
        let whole = Params { begin: amount.kind.instant(0), end: amount.end(), ..Params::default() };
        let Self::Part { devices, hours } = self else { return whole };
        // Numbers without a factor in common with the counts come by all of them.
        let device = |n: u64| amount.kind.device((turn * 7_919 + n * 13) % amount.devices);
        let hours = i64::from(hours);
        let room = ((whole.end - whole.begin) / HOUR_MS - hours).max(0) + 1;
        let begin = whole.begin + i64::try_from(turn * 17).unwrap_or(0) % room * HOUR_MS;
        let end = (begin + hours * HOUR_MS).min(whole.end);
        Params { device: device(0), devices: (0..devices).map(device).collect(), begin, end }
    }
}

/// The queries of a kind of data.
pub const fn queries(kind: Kind) -> &'static [Query] {
    match kind {
        Kind::Meters => &METERS,
        Kind::Cpu => &CPU,
    }
}

/// All values of a table, each within a call.
fn each(call: &str, kind: Kind) -> String {
    let calls: Vec<String> = kind.values().iter().map(|(name, _)| format!("{call}({name})")).collect();
    calls.join(", ")
}

/// The last row of each child.
fn last(kind: Kind) -> String {
    format!(
        "SELECT tbname, LAST_ROW(ts), {} FROM {} PARTITION BY tbname",
        each("LAST_ROW", kind),
        kind.table()
    )
}

const ALL: Query =
    Query { name: "", title: "", sql: |_| String::new(), about: About::All, last_cache: false };

const METERS: [Query; 7] = [
    Query {
        name: "count_avg_max",
        title: "q1: count, average and maximum of all rows",
        sql: |_| "SELECT COUNT(*), AVG(current), MAX(voltage) FROM meters".into(),
        ..ALL
    },
    Query {
        name: "count_avg_max_scan",
        title: "q1 by scan: of rows with `voltage > 200`",
        sql: |_| "SELECT COUNT(*), AVG(current), MAX(voltage) FROM meters WHERE voltage > 200".into(),
        ..ALL
    },
    Query {
        name: "hourly_of_one",
        title: "q2: hourly average of one device",
        sql: |p| format!("SELECT _wstart, AVG(current) FROM {} INTERVAL(1h)", p.device),
        about: About::Part { devices: 1, hours: u32::MAX },
        ..ALL
    },
    Query {
        name: "avg_by_tag",
        title: "q4: average by tag, 10 groups",
        sql: |_| "SELECT groupid, AVG(current) FROM meters GROUP BY groupid".into(),
        ..ALL
    },
    Query {
        name: "avg_by_tag_scan",
        title: "q4 by scan: of rows with `voltage > 200`",
        sql: |_| "SELECT groupid, AVG(current) FROM meters WHERE voltage > 200 GROUP BY groupid".into(),
        ..ALL
    },
    Query { name: "last_of_each", title: "q3: last row of each device", sql: |_| last(Kind::Meters), ..ALL },
    Query {
        name: "last_of_each",
        title: "q3 with the last cache",
        sql: |_| last(Kind::Meters),
        last_cache: true,
        ..ALL
    },
];

const CPU: [Query; 6] = [
    Query {
        name: "single_groupby",
        title: "TSBS single-groupby-1-1-1",
        sql: |p| {
            let Params { device, begin, end, .. } = p;
            format!(
                "SELECT _wstart, MAX(usage_user) FROM {device} WHERE ts >= {begin} AND ts < {end} INTERVAL(1m)"
            )
        },
        about: About::Part { devices: 1, hours: 1 },
        ..ALL
    },
    Query {
        name: "double_groupby",
        title: "TSBS double-groupby-1",
        sql: |Params { begin, end, .. }| {
            format!(
                "SELECT tbname, _wstart, AVG(usage_user) FROM cpu WHERE ts >= {begin} AND ts < {end} \
                 PARTITION BY tbname INTERVAL(1h)"
            )
        },
        about: About::Part { devices: 1, hours: 12 },
        ..ALL
    },
    Query {
        name: "max_all",
        title: "TSBS cpu-max-all-8",
        sql: |Params { devices, begin, end, .. }| {
            format!(
                "SELECT _wstart, {} FROM cpu WHERE tbname IN ('{}') AND ts >= {begin} AND ts < {end} INTERVAL(1h)",
                each("MAX", Kind::Cpu),
                devices.join("', '")
            )
        },
        about: About::Part { devices: 8, hours: 8 },
        ..ALL
    },
    Query {
        name: "high_cpu",
        title: "TSBS high-cpu-1",
        sql: |Params { device, begin, end, .. }| {
            format!("SELECT * FROM {device} WHERE ts >= {begin} AND ts < {end} AND usage_user > 90")
        },
        about: About::Part { devices: 1, hours: 12 },
        ..ALL
    },
    Query { name: "lastpoint", title: "TSBS lastpoint", sql: |_| last(Kind::Cpu), ..ALL },
    Query {
        name: "lastpoint",
        title: "TSBS lastpoint with the last cache",
        sql: |_| last(Kind::Cpu),
        last_cache: true,
        ..ALL
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_turn_asks_about_another_part_within_the_data() {
        let amount = Amount { kind: Kind::Cpu, devices: 100, first: 0, rows: 8_640 };
        let about = About::Part { devices: 8, hours: 8 };
        let params: Vec<_> = (0..50).map(|turn| about.params(&amount, turn)).collect();
        let asked: std::collections::BTreeSet<_> = params.iter().map(|p| (&p.device, p.begin)).collect();
        assert_eq!(asked.len(), 50);
        for Params { devices, begin, end, .. } in &params {
            assert_eq!(end - begin, 8 * HOUR_MS);
            assert!(*begin >= amount.kind.instant(0) && *end <= amount.end());
            assert_eq!(devices.iter().collect::<std::collections::BTreeSet<_>>().len(), 8);
        }
    }
}
