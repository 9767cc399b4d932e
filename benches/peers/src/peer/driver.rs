//! A Python program that drives a database through the client that its users have, and takes the times itself. What it is
//! asked and answers is a JSON object a line (`python/driver.py`).

use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::debian::fetched;
use crate::error::{Error, Result};
use crate::process::Process;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python");

/// What it is asked to do.
#[derive(Debug, Serialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub enum Call<'a> {
    /// Makes the table anew.
    Create {
        /// Its name.
        table: &'a str,
        /// Names and SQL types.
        columns: Vec<(&'a str, &'a str)>,
    },
    /// Writes the rows of an Arrow file.
    Ingest {
        /// Where it is.
        file: &'a Path,
    },
    /// Leaves what was written as it stays on disk.
    Settle {},
    /// Writes the rows into a Parquet file.
    Parquet {
        /// Where to.
        file: &'a Path,
    },
    /// Runs a query once with each of the parameters.
    Ask {
        /// Its name.
        query: &'a str,
        /// Its parameters.
        params: &'a [Params],
    },
    /// Generates a CSV file.
    WriteCsv {
        /// The name of its generator in `python/csv_data.py`.
        data: &'a str,
        /// Where to.
        file: &'a Path,
        /// Rows per series.
        steps: u64,
    },
    /// Replaces the table `readings` with the rows of such a file.
    LoadCsv {
        /// Where it is.
        file: &'a Path,
    },
    /// Generates the files of `python/history_data.py`, unless they are there.
    WriteHistory {
        /// Where to.
        folder: &'a Path,
        /// Rows per series in the Parquet file.
        steps: u64,
        /// Rows per series in the CSV file that follows it.
        later_steps: u64,
    },
    /// Generates the file of `python/vehicle_data.py`, unless it is there.
    WriteVehicles {
        /// Where to.
        file: &'a Path,
        /// Of all vehicles together.
        rows: u64,
    },
    /// Replaces the table `readings` with the rows of a Parquet file, and flushes them.
    LoadParquet {
        /// The name of its workload.
        data: &'a str,
        /// Where it is.
        file: &'a Path,
    },
    /// Adds the rows of a CSV file to `readings`.
    AppendCsv {
        /// Where it is.
        file: &'a Path,
    },
    /// Replaces a small table with the rows of a CSV file.
    LoadLookup {
        /// Its name.
        table: &'a str,
        /// Where it is.
        file: &'a Path,
    },
    /// Sends the samples of `python/remote_write.py`.
    RemoteWrite {
        /// The receiver, if it is not the driver's own Prometheus.
        url: Option<&'a str>,
        /// Samples per series.
        steps: u64,
    },
    /// Lets Prometheus write all samples into blocks, and measures them.
    Snapshot {},
    /// Writes `readings` into a sorted Parquet file, with the truck's name but no other tag.
    FleetParquet {
        /// Where to.
        file: &'a Path,
    },
    /// Closes and opens the database, which empties its caches.
    Reopen {},
    /// Runs a query once.
    Sql {
        /// The query.
        text: &'a str,
        /// Whether to return its cells.
        with_rows: bool,
    },
}

/// A value of an answer. Timestamps are milliseconds.
#[derive(Clone, Debug, PartialEq, PartialOrd, Deserialize)]
#[serde(from = "serde_json::Value")]
pub enum Cell {
    /// NULL.
    Null,
    /// Any number.
    Number(f64),
    /// Any text.
    Text(String),
}

/// An untagged enum cannot read floats once a dependency enables serde_json's `arbitrary_precision`.
impl From<serde_json::Value> for Cell {
    fn from(value: serde_json::Value) -> Self {
        match value {
            serde_json::Value::Null => Self::Null,
            serde_json::Value::String(text) => Self::Text(text),
            other => other.as_f64().map_or_else(|| Self::Text(other.to_string()), Self::Number),
        }
    }
}

/// What a query is about.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Params {
    /// One device.
    pub device: String,
    /// Several.
    pub devices: Vec<String>,
    /// First instant, in milliseconds.
    pub begin: i64,
    /// The instant behind the last.
    pub end: i64,
}

/// What it answers: that part which the call is about.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Answer {
    error: Option<String>,
    /// How long writing, or the query of [`Call::Sql`], took.
    pub seconds: f64,
    /// The program's CPU seconds meanwhile.
    pub cpu_s: f64,
    /// Bytes on disk.
    pub bytes: u64,
    /// The number of files that hold them.
    pub files: u64,
    /// How long each query or scrape took.
    pub ms: Vec<f64>,
    /// Rows of all answers, or the samples that were sent.
    pub rows: u64,
    /// The sum of their numbers.
    pub sum: f64,
    /// The rows of [`Call::Sql`].
    pub cells: Vec<Vec<Cell>>,
}

/// The program, and the connection over which it is asked.
#[derive(Debug)]
pub struct Driver {
    name: &'static str,
    lines: BufReader<TcpStream>,
    /// Ends with this; some databases run in it.
    pub(super) process: Process,
}

impl Driver {
    /// Starts it for the database called `name`, whose `place` is a folder, and a port where it is a server.
    pub async fn start(name: &'static str, place: &[String]) -> Result<Self> {
        // The last link is there only when the rest is.
        let make = format!(
            "python3 -m venv python && python/bin/pip install -q -r '{FOLDER}/requirements.txt' && \
             ln -s python3 python/bin/driver"
        );
        let python = fetched("python/bin/driver", &make)?;
        let mut command = Command::new(python);
        command.args(["-B", &format!("{FOLDER}/driver.py"), name]).args(place);
        let (process, port) = Process::spawn_until_line(&mut command)?;
        let port: u16 = port.parse().map_err(Error::peer(name))?;
        let stream = TcpStream::connect(("127.0.0.1", port)).await.map_err(Error::peer(name))?;
        stream.set_nodelay(true).map_err(Error::peer(name))?;
        Ok(Self { name, lines: BufReader::new(stream), process })
    }

    /// Asks, and waits for the answer.
    pub async fn call(&mut self, call: &Call<'_>) -> Result<Answer> {
        let mut line = serde_json::to_vec(call).map_err(Error::peer(self.name))?;
        line.push(b'\n');
        self.lines.write_all(&line).await.map_err(Error::peer(self.name))?;
        let mut answer = String::new();
        self.lines.read_line(&mut answer).await.map_err(Error::peer(self.name))?;
        let answer: Answer = serde_json::from_str(&answer).map_err(Error::peer(self.name))?;
        match answer.error {
            Some(error) => Err(Error::peer(self.name)(error)),
            None => Ok(answer),
        }
    }
}
