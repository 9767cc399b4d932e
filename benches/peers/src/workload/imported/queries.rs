//! The queries of a TOML file, as each system is sent them.
//!
//! `sql` runs on every system, and on Tidemark in standard mode. `dialect` replaces it for Tidemark, and `chdb` for chDB.
//! `$ten_minutes` is each system's expression for the start of a row's ten-minute window. Answers are compared as sets of
//! rows, so an ORDER BY with a LIMIT must leave no ties.

use model::SqlDialect;
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::peer::database::Kind;

const TEN_MINUTES: &str = "$ten_minutes";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    pub name: String,
    sql: String,
    dialect: Option<String>,
    chdb: Option<String>,
}

#[derive(Deserialize)]
struct File {
    query: Vec<Query>,
}

pub fn parse(text: &str) -> Result<Vec<Query>> {
    let file = toml::from_str::<File>(text);
    Ok(file.map_err(|error| Error::Odd(format!("cannot parse the queries: {error}")))?.query)
}

impl Query {
    pub fn for_tidemark(&self) -> (SqlDialect, String) {
        match &self.dialect {
            Some(sql) => (SqlDialect::Tdengine, sql.clone()),
            None => {
                (SqlDialect::Standard, self.sql.replace(TEN_MINUTES, "date_bin(INTERVAL '10 minutes', ts)"))
            }
        }
    }

    pub fn for_peer(&self, kind: Kind) -> String {
        match kind {
            Kind::Chdb => {
                let sql =
                    self.chdb.as_ref().unwrap_or(&self.sql).replace(TEN_MINUTES, "toStartOfTenMinutes(ts)");
                // That gives a DateTime, which chDB returns as a plain number of seconds.
                sql.replace("date_trunc('day', bucket)", "date_trunc('day', toDateTime64(bucket, 3))")
            }
            _ => self.sql.replace(TEN_MINUTES, "time_bucket(INTERVAL '10 minutes', ts)"),
        }
    }
}
