//! All reading through the engine. A measurement is a super table, and each of its child tables is a series of InfluxDB.
//!
//! A read first lists the tables that pass the conditions on tags, and groups and orders them. It then queries them by name.
//! The names and the time range are parameters of the engine's cached plans, and tag values are not.
//!
//! The functions that others call:
//!
//! - `async measurements(&Context, database: Option<&str>, from: &[ast::Measurement], Purpose) -> Result<Vec<Measurement>>`
//! - `async policies(&Context, database: &str) -> Result<BTreeSet<String>>`: the named policies that have series.
//! - `async tables(&Context, &Measurement, &Filter, tags: &[String]) -> Result<Tables>`: for SHOW. `Tables::list` is an
//!   unordered `Vec<Table>`, with `name: String` and `tags: Vec<Arc<str>>` (those asked for, `''` if missing).
//! - `async deletions(&Context, &Measurement, &Filter, TimeRange) -> Result<Vec<query::ast::Statement>>`: the DELETEs to run.
//! - `async points(&Context, Read, Points) -> Result<Stream>`
//! - `async aggregates(&Context, Read, Aggregates) -> Result<Option<Stream>>`: `None` if it cannot push them down.
//! - `async Stream::next_series(&mut self) -> Result<Option<Vec<Arc<str>>>>`: skips what is left of the current series, and
//!   returns the next one's values of the dimensions. Only series with rows are returned.
//! - `async Stream::next_batch(&mut self) -> Result<Option<Batch>>`: `None` at the end of the series. No batch is empty.
//!
//! `Stream<'a>` borrows the context and what the request borrows. Dropping it cancels its query.

mod measurement;
mod request;

pub(crate) use measurement::{Measurement, Purpose};
pub(crate) use request::{Aggregates, Batch, Points, Read};
