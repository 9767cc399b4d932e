//! What the formats of results have in common.

use model::{Code, Error, Result, Zone};

use crate::scalar::Value;

/// A statement can repeat a long string in any number of columns.
const ROW_BYTES_MAX: usize = 32 << 20;
/// InfluxDB joins chunks of this size into a response without chunks, and a series keeps the `partial` of its first one.
pub(super) const JOINED_CHUNK_ROWS: usize = 10_000;

/// A format of results. Its methods append to `out`.
pub(super) trait Encoder: Send + Sync {
    fn begin_statement(&mut self, id: usize);
    fn set_zone(&mut self, zone: Zone);
    /// Only remembers the header.
    fn series(&mut self, series: Series<'_>);
    /// Writes the remembered header without rows.
    fn no_rows(&mut self, out: &mut Vec<u8>);
    fn row(&mut self, time_ns: Option<i64>, values: &[Value], out: &mut Vec<u8>) -> Result<()>;
    fn end_statement(&mut self, warnings: &[String], out: &mut Vec<u8>);
    /// Forgets the statement's rows, because their text was discarded.
    fn restart_statement(&mut self);
    /// Ends the statement with an error. Returns false if the format cannot do that after the rows written so far.
    fn fail_statement(&mut self, message: &str, out: &mut Vec<u8>) -> bool;
    fn finish(&mut self, out: &mut Vec<u8>);
    /// The size of what is encoded, but cannot be appended yet.
    fn held_bytes(&self) -> usize {
        0
    }
}

/// The header of a series.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Series<'a> {
    /// Omitted if it is empty.
    pub name: &'a str,
    /// Sorted by key. An absent tag has the empty value.
    pub tags: &'a [(String, String)],
    /// With the name of the time column, if the rows have a time.
    pub columns: &'a [String],
}

/// How the client wants its results.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Format {
    pub encoding: Encoding,
    pub is_pretty: bool,
    pub accepts_gzip: bool,
    /// Times are integers in a unit of this many nanoseconds, instead of RFC 3339.
    pub epoch_ns: Option<i64>,
    /// JSON and MessagePack are sent as documents with at most this many rows.
    pub chunk_rows: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    #[default]
    Json,
    Csv,
    MessagePack,
}

/// Checks a string before it is appended to the row that begins at `start`.
pub(super) fn check_row_size(string: &str, start: usize, out: &[u8]) -> Result<()> {
    if out.len() - start + string.len() <= ROW_BYTES_MAX {
        return Ok(());
    }
    Err(Error::with(Code::RequestTooLarge, format!("a row of the result exceeds {ROW_BYTES_MAX} bytes"))
        .hint("select fewer strings"))
}
