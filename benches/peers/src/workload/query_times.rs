//! The time of a query's first run, and of its later ones.

use client::Connection;

use crate::error::{Error, Result};
use crate::figures::{median, now};

/// Runs of a query after its first.
const LATER_RUNS: u64 = 10;

/// The times of one query.
#[derive(Clone, Copy, Debug)]
pub struct QueryTimes {
    /// The first run.
    pub first_ms: f64,
    /// The median of the later runs.
    pub later_ms: f64,
}

impl QueryTimes {
    /// Times the query that `sql` gives for the number of each run.
    pub async fn measure(connection: &Connection, sql: &dyn Fn(u64) -> String) -> Result<Self> {
        let mut ms = Vec::new();
        for run in 0..=LATER_RUNS {
            let (sql, started) = (sql(run), now());
            let rows = connection.sql(&sql).await?.rows().await?;
            ms.push(started.elapsed().as_secs_f64() * 1e3);
            if rows.is_empty() {
                return Err(Error::Odd(format!("no rows: {sql}")));
            }
        }
        let mut ms = ms.into_iter();
        Ok(Self { first_ms: ms.next().unwrap_or(f64::NAN), later_ms: median(ms) })
    }
}
