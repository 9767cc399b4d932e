//! Sensor data for tests. Each public data set has a generated stand-in with the same columns and quirks, which is always
//! tested. The real file is tested too if it is in the directory that `TIDEMARK_TEST_DATA` names.

use chrono::{NaiveDateTime, TimeDelta};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::repository;

#[derive(Clone, Copy, Debug)]
pub enum Dataset {
    MachineTemperature,
    Ec2Cpu,
    Transformer,
    BeijingAir,
}

impl Dataset {
    /// The generated file, then the real one if it is present.
    pub fn files(self) -> impl Iterator<Item = Csv> {
        let rng = &mut StdRng::seed_from_u64(1);
        let (name, lines) = match self {
            Self::MachineTemperature => ("machine_temperature.csv", machine_temperature(rng)),
            Self::Ec2Cpu => ("ec2_cpu_multi_host.csv", ec2_cpu(rng)),
            Self::Transformer => ("ETTh1.csv", transformer(rng)),
            Self::BeijingAir => ("beijing_air_4_stations_2014.csv", beijing_air(rng)),
        };
        let path = std::env::var_os("TIDEMARK_TEST_DATA").map(|dir| repository().join(dir).join(name));
        let real = path
            .filter(|path| path.exists())
            .map(|path| ("real", std::fs::read_to_string(path).expect("a text file")));
        std::iter::once(("generated", lines.join("\n") + "\n")).chain(real).map(move |(source, text)| {
            eprintln!("testing the {source} {name}");
            Csv::parse(text)
        })
    }
}

/// A CSV file without quoted cells.
pub struct Csv {
    pub text: String,
    pub header: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl Csv {
    fn parse(text: String) -> Self {
        let mut lines = text.lines().map(|line| line.split(',').map(str::to_owned).collect::<Vec<_>>());
        let (header, rows) = (lines.next().expect("a header"), lines.collect());
        Self { text, header, rows }
    }

    pub fn column(&self, name: &str) -> usize {
        self.header.iter().position(|h| h == name).expect("the column")
    }
}

/// A time without a zone, `minutes` after `start`.
fn time(start: &str, minutes: i64) -> NaiveDateTime {
    start.parse::<NaiveDateTime>().expect("a time") + TimeDelta::minutes(minutes)
}

/// The clock is set back an hour once, so twelve timestamps repeat with other values. Values have up to 17 digits.
fn machine_temperature(rng: &mut StdRng) -> Vec<String> {
    let mut lines = vec!["timestamp,value".to_owned()];
    for step in (0..10_000).chain(9_988..22_000) {
        lines.push(format!("{},{}", time("2013-12-02T21:15:00", 5 * step), rng.random_range(2.0..110.0)));
    }
    lines
}

/// Eight interleaved hosts with a hyphen in their names. They cover different fortnights, are out of phase and have gaps.
fn ec2_cpu(rng: &mut StdRng) -> Vec<String> {
    let mut lines = Vec::new();
    for host in 0..8 {
        let id = rng.random_range(0..1 << 24);
        let mut minutes = host / 3 * 25 * 24 * 60 + host % 2 * 3;
        for _ in 0..4_032 {
            let percent = f64::from(rng.random_range(0..50_000)) * 0.002;
            lines.push(format!("{},ec2-{id:06x},{percent:?}", time("2014-02-14T14:27:00", minutes)));
            minutes += if rng.random_ratio(1, 2_000) { 20 } else { 5 };
        }
    }
    lines.sort();
    lines.insert(0, "ts,host,cpu_util".to_owned());
    lines
}

/// Two years by the hour, with upper-case column names. Values are 32-bit floats printed as 64-bit, some of them negative.
fn transformer(rng: &mut StdRng) -> Vec<String> {
    let mut lines = vec!["date,HUFL,HULL,MUFL,MULL,LUFL,LULL,OT".to_owned()];
    for hour in 0..17_420 {
        let cells = [(); 7].map(|()| format!("{:?}", f64::from(rng.random_range(-5.0_f32..45.0))));
        lines.push(format!("{},{}", time("2016-07-01T00:00:00", 60 * hour), cells.join(",")));
    }
    lines
}

/// Four stations with capitalized names. `NA` occurs in numbers and text, and fills the first rows of two columns. The
/// pollutants look like integers for more than 13,000 lines before the first fraction.
fn beijing_air(rng: &mut StdRng) -> Vec<String> {
    let mut lines = vec!["ts,station,pm25,pm10,so2,no2,co,o3,temp,pres,dewp,rain,wd,wspm".to_owned()];
    for hour in 0..8_760 {
        for station in ["Airport", "Hill", "OldTown", "Park"] {
            let mut cells = vec![time("2014-01-01T00:00:00", 60 * hour).to_string(), station.to_owned()];
            for pollutant in ["pm25", "pm10", "so2", "no2", "co", "o3"] {
                let is_missing = (hour < 24 && matches!(pollutant, "co" | "o3")) || rng.random_ratio(1, 25);
                let has_fraction = hour > 3_360 && pollutant != "co" && rng.random_ratio(1, 10);
                let value = f64::from(rng.random_range(1..400)) * if has_fraction { 0.2142 } else { 1.0 };
                cells.push(if is_missing { "NA".to_owned() } else { value.to_string() });
            }
            let rain = if hour > 890 && rng.random_ratio(1, 25) { 1..200 } else { 0..1 };
            let wind =
                if hour % 2_000 == 1_999 { "NA" } else { ["N", "NE", "SSE", "E"][rng.random_range(0..4)] };
            let mut tenths =
                |range: std::ops::Range<i32>| (f64::from(rng.random_range(range)) / 10.0).to_string();
            cells.extend([-130..400, 9_850..10_400, -300..260, rain].map(&mut tenths));
            cells.extend([wind.to_owned(), tenths(0..100)]);
            lines.push(cells.join(","));
        }
    }
    lines
}
