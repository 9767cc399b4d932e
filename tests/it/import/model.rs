//! Histories of files, points and dropped tables, against "Child tables" and "Repeated times" in `docs/import.md`.
//!
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one. A failed test prints its history.

use std::collections::BTreeMap;

use client::Connection;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::Fixture;
use crate::cluster::http::{post, status};
use crate::support::{connect, query, seeds};

const SEEDS: u64 = 2;
const START_MS: i64 = 1_769_328_000_000;
const TAGS: [&str; 4] = ["site", "room", "version", "slot"];
/// Each file has one of these spellings of the integer tag.
const SLOTS: [&str; 2] = ["17", "17.0"];

/// The tags `site`, `room` and `version`, as files spell them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Device(&'static str, &'static str, &'static str);

/// Some have one joined name, some have versions that are the same DOUBLE, and some have both.
const DEVICES: [Device; 10] = [
    Device("a.b", "c", "1.1"),
    Device("a_b", "c", "1.1"),
    Device("a", "b_c", "1.1"),
    Device("a.b", "c", "1.10"),
    Device("a_b", "c", "1.10"),
    Device("n", "c", "1.1"),
    Device("n", "c", "1.10"),
    Device("n", "c", "1.100"),
    Device("s", "c", "2.5"),
    Device("s", "c", "2.50"),
];

impl Device {
    /// The device that has the same stored tags, and whose version is spelled as programs print it.
    fn plain(self) -> Self {
        Self(self.0, self.1, self.2.trim_end_matches('0'))
    }
}

#[derive(Clone, Copy)]
enum Operation {
    File,
    Point,
    DropTable,
}

/// Each operation, and how often a history has it.
const DECK: [(Operation, usize); 3] =
    [(Operation::File, 8), (Operation::Point, 14), (Operation::DropTable, 4)];

/// The child and the tags of each row, by the row's value.
type Stored = BTreeMap<i64, (String, String)>;

struct Run<'a> {
    fixture: &'a Fixture,
    connection: &'a Connection,
    rng: StdRng,
    table: String,
    /// `_ts` makes the super table a measurement.
    time: &'static str,
    /// The device for which each child was created.
    children: BTreeMap<String, Device>,
    rows: Stored,
    /// Each row has a time and a value of its own, so no row replaces another.
    last_value: i64,
}

impl Run<'_> {
    fn device(&mut self) -> Device {
        DEVICES[self.rng.random_range(0..DEVICES.len())]
    }

    /// Checks that a new row is in a child for whose device `fits` holds, or in a new child if there is none.
    fn add_row(&mut self, stored: &Stored, value: i64, device: Device, fits: &dyn Fn(Device) -> bool) {
        let (child, _) = stored.get(&value).unwrap_or_else(|| panic!("the row v={value} is lost"));
        match self.children.get(child) {
            Some(owner) => assert!(fits(*owner), "v={value} of {device:?} is in the child of {owner:?}"),
            None => {
                let first = self.children.iter().find(|(_, owner)| fits(**owner));
                assert_eq!(first, None, "v={value} has started the second child {child}");
                self.children.insert(child.clone(), device);
            }
        }
        let Device(site, room, version) = device.plain();
        self.rows.insert(value, (child.clone(), format!("{site} {room} {version} 17")));
    }

    async fn import(&mut self) {
        let slot = SLOTS[self.rng.random_range(0..SLOTS.len())];
        let mut order = [0_usize, 1, 2, 3];
        order.shuffle(&mut self.rng);
        let tags = order.map(|tag| TAGS[tag]).join(",");
        let (mut lines, mut rows) = (vec![format!("{},{tags},v", self.time)], Vec::new());
        for _ in 0..self.rng.random_range(1..5_u8) {
            self.last_value += 1;
            let (device, value) = (self.device(), self.last_value);
            let cells = order.map(|tag| [device.0, device.1, device.2, slot][tag]).join(",");
            lines.push(format!("{},{cells},{value}", START_MS + value));
            rows.push((value, device));
        }
        let file = lines.join("\n") + "\n";
        // `1.100` alone does not show the decimal mark.
        let mut args = vec!["--decimal", "."];
        if self.rng.random_bool(0.5) {
            args.extend(["--tags", tags.as_str()]);
        }
        eprintln!("import {args:?}\n{file}");
        let imported = self.fixture.load_into(&format!("d.{}", self.table), file, &args);
        assert_eq!(imported.status, 0, "{}", imported.stderr);

        let stored = self.stored().await;
        for (value, device) in rows {
            self.add_row(&stored, value, device, &|owner| owner == device);
        }
        assert_eq!(stored, self.rows);
    }

    async fn write_point(&mut self) {
        self.last_value += 1;
        let (device, value) = (self.device().plain(), self.last_value);
        let (table, Device(site, room, version), time) = (&self.table, device, START_MS + value);
        let line = format!("{table},site={site},room={room},version={version},slot=17 v={value}i {time}");
        eprintln!("{line}");
        let response = post(&self.fixture.server, "/write?db=d&precision=ms", &line);
        assert_eq!(status(&response), 204, "{response}");

        // A point has no spelling, so any child with its tags may get it.
        let stored = self.stored().await;
        self.add_row(&stored, value, device, &|owner| owner.plain() == device);
        assert_eq!(stored, self.rows);
    }

    async fn drop_table(&mut self) {
        let index = self.rng.random_range(0..self.children.len().max(1));
        let Some(name) = self.children.keys().nth(index).cloned() else { return };
        let sql = format!("DROP TABLE d.`{name}`");
        eprintln!("{sql}");
        query(self.connection, &sql).await;
        self.children.remove(&name);
        self.rows.retain(|_, (child, _)| *child != name);
    }

    async fn stored(&self) -> Stored {
        let sql = format!("SELECT v, tbname, site, room, `version`, slot FROM d.{}", self.table);
        let (rows, mut stored) = (query(self.connection, &sql).await, Stored::new());
        for row in &rows {
            let text = |column: usize| row.get::<String>(column).unwrap();
            let (version, slot) = (row.get::<f64>(4).unwrap(), row.get::<i64>(5).unwrap());
            let tags = format!("{} {} {version} {slot}", text(2), text(3));
            let earlier = stored.insert(row.get::<i64>(0).unwrap(), (text(1), tags));
            assert_eq!(earlier, None, "a row is stored twice");
        }
        stored
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_device_keeps_one_child_of_its_own_through_files_and_points() {
    let fixture = Fixture::new();
    let connection = connect(&fixture.server).await;
    for seed in seeds(SEEDS) {
        for (prefix, time, hidden) in [("files", "ts", ""), ("points", "_ts", "`_rp` NCHAR(8), ")] {
            let table = format!("{prefix}{seed}x");
            let create = format!(
                "CREATE STABLE d.{table} ({time} TIMESTAMP, v BIGINT) \
                 TAGS (site VARCHAR(8), {hidden}room VARCHAR(8), `version` DOUBLE, slot INT)"
            );
            eprintln!("SEED={seed}\n{create}");
            query(&connection, &create).await;
            let mut run = Run {
                fixture: &fixture,
                connection: &connection,
                rng: StdRng::seed_from_u64(seed),
                table,
                time,
                children: BTreeMap::new(),
                rows: Stored::new(),
                last_value: 0,
            };
            let mut operations =
                Vec::from_iter(DECK.into_iter().flat_map(|(operation, count)| vec![operation; count]));
            operations.shuffle(&mut run.rng);
            for operation in operations {
                match operation {
                    Operation::File => run.import().await,
                    Operation::Point => run.write_point().await,
                    Operation::DropTable => run.drop_table().await,
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_silently_replaces_the_rows_of_another_device() {
    let fixture = Fixture::new();
    let connection = connect(&fixture.server).await;
    for seed in seeds(SEEDS) {
        let mut rng = StdRng::seed_from_u64(seed);
        let column = ["device VARCHAR(8)", "meter_id INT"][usize::from(seed % 2 == 1)];
        let (name, _) = column.split_once(' ').unwrap();
        let table = fixture.create(&format!("(ts TIMESTAMP, {column}, v INT)"));
        eprintln!("SEED={seed}");
        // The device and the reading, by time.
        let mut model = BTreeMap::<i64, (i64, i64)>::new();
        for _ in 0..8 {
            let (device, start) = (rng.random_range(1..4_i64), rng.random_range(0..4_i64));
            // Most readings are 0, as with solar meters at night.
            let rows = Vec::from_iter(
                (start..start + 3)
                    .map(|hour| (START_MS + hour * 3_600_000, i64::from(rng.random_bool(0.25)))),
            );
            let lines = rows.iter().map(|(time, v)| format!("{time},{device},{v}\n"));
            let file = format!("ts,{name},v\n{}", String::from_iter(lines));
            let allows = rng.random_bool(0.15);
            let args = Vec::from_iter(allows.then_some("--allow-repeats"));
            eprintln!("import {args:?}\n{file}");
            let imported = fixture.load_into(&table, file, &args);

            // For each row of another device that the file would replace, whether the reading differs.
            let replaced = Vec::from_iter(rows.iter().filter_map(|(time, v)| {
                model.get(time).filter(|(owner, _)| *owner != device).map(|(_, old)| old != v)
            }));
            let (is_noted, is_refused) =
                (!allows && !replaced.is_empty(), !allows && replaced.contains(&true));
            let outcome = (imported.stderr.contains("replace stored rows"), imported.status);
            assert_eq!(outcome, (is_noted, i32::from(is_refused)), "{}", imported.stderr);
            if !is_refused {
                model.extend(rows.iter().map(|&(time, v)| (time, (device, v))));
            }
            let stored =
                query(&connection, &format!("SELECT ts, CAST({name} AS BIGINT), v FROM {table}")).await;
            let stored = BTreeMap::from_iter(stored.iter().map(|row| {
                let number = |column: usize| row.get::<i64>(column).unwrap();
                (number(0), (number(1), number(2)))
            }));
            assert_eq!(stored, model);
        }
    }
}
