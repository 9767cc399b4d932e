//! Results as one MessagePack document, or as one document for each chunk.
//!
//! An array or map begins with its length. A document is therefore held until it ends, and its lengths are filled in as they
//! become known.

use model::invariant::Invariant as _;
use model::{Code, Error, Result, Zone};
use rmp::Marker;
use rmp::encode::{self, ByteBuf};

use super::encoder::{Encoder, Format, JOINED_CHUNK_ROWS, Series, check_row_size};
use crate::scalar::Value;

/// The extension type of InfluxDB's times: seconds in 8 bytes, and nanoseconds in 4.
const TIME_EXTENSION: i8 = 5;
const NS_PER_S: i64 = 1_000_000_000;
/// Lengths have 32 bits.
const DOCUMENT_BYTES_MAX: usize = 2 << 30;

pub(super) const TOO_LARGE_HINT: &str = "a result in MessagePack is held in memory until it is complete: send the header \
    Accept: application/json to have it streamed, or select fewer rows";

/// The body of a response with an error status.
pub(crate) fn error_document(message: &str) -> Vec<u8> {
    let mut document = Buffer::default();
    document.error(message);
    document.0.into_vec()
}

#[derive(Default)]
pub(super) struct MessagePack {
    format: Format,
    statement_id: usize,
    document: Buffer,
    /// The open arrays of the document, from the outermost one. Each but the first belongs to a map.
    results: Option<List>,
    series: Option<Member>,
    rows: Option<Member>,
    /// The current series from its first key to the key `values`, and the number of those keys.
    header: Buffer,
    header_keys: u8,
    is_new_series: bool,
    /// Whether the open rows are those of a SELECT.
    has_times: bool,
}

/// An array whose length is not known yet.
#[derive(Clone, Copy)]
struct List {
    start: usize,
    items: usize,
}

/// An open array, and the map that has it as its last value so far.
#[derive(Clone, Copy)]
struct Member {
    map_start: usize,
    keys: u8,
    list: List,
}

impl MessagePack {
    pub fn new(format: Format) -> Self {
        Self { format, ..Self::default() }
    }

    fn is_chunked(&self) -> bool {
        self.format.chunk_rows.is_some()
    }

    fn open_document(&mut self) -> &mut List {
        self.results.get_or_insert_with(|| {
            self.document.map(1);
            self.document.string("results");
            self.document.open_list()
        })
    }

    fn open_result(&mut self) -> &mut Member {
        self.open_document();
        self.series.get_or_insert_with(|| {
            let map_start = self.document.map(2);
            self.document.string("statement_id");
            self.document.integer(i64::try_from(self.statement_id).unwrap_or(i64::MAX));
            self.document.string("series");
            Member { map_start, keys: 2, list: self.document.open_list() }
        })
    }

    fn open_rows(&mut self, out: &mut Vec<u8>) {
        if self.rows.is_some() && self.is_chunked() {
            self.close_rows(!self.is_new_series);
            self.close_result(&[], true, out);
        }
        self.close_rows(false);
        self.open_result().list.items += 1;
        let map_start = self.document.map(self.header_keys.into());
        self.document.bytes().extend_from_slice(self.header.0.as_slice());
        self.rows = Some(Member { map_start, keys: self.header_keys, list: self.document.open_list() });
        self.is_new_series = false;
    }

    fn close_rows(&mut self, continues: bool) {
        let Some(rows) = self.rows.take() else { return };
        let is_joined = self.has_times && !self.is_chunked() && rows.list.items > JOINED_CHUNK_ROWS;
        self.document.close_member(rows, continues || is_joined);
    }

    fn close_result(&mut self, warnings: &[String], continues: bool, out: &mut Vec<u8>) {
        let mut series = *self.open_result();
        if !warnings.is_empty() {
            series.keys += 1;
            self.document.string("messages");
            self.document.array(warnings.len());
            for warning in warnings {
                self.document.map(2);
                for text in ["level", "warning", "text", warning] {
                    self.document.string(text);
                }
            }
        }
        self.document.close_member(series, continues);
        self.series = None;
        self.count_result(out);
    }

    fn count_result(&mut self, out: &mut Vec<u8>) {
        self.open_document().items += 1;
        if self.is_chunked() {
            self.close_document(out);
        }
    }

    fn close_document(&mut self, out: &mut Vec<u8>) {
        let results = *self.open_document();
        self.document.close_list(results);
        self.results = None;
        // A large document is not copied.
        if out.len() < self.document.len() {
            self.document.bytes().splice(..0, out.drain(..));
            *out = std::mem::take(self.document.bytes());
        } else {
            out.append(self.document.bytes());
        }
    }

    fn write_row(&mut self, time_ns: Option<i64>, values: &[Value]) -> Result<()> {
        let document = &mut self.document;
        let start = document.len();
        document.array(usize::from(time_ns.is_some()) + values.len());
        match (time_ns, self.format.epoch_ns) {
            (Some(time_ns), Some(unit_ns)) => document.integer(time_ns / unit_ns),
            (Some(time_ns), None) => document.time(time_ns)?,
            (None, _) => {}
        }
        for value in values {
            if let Value::String(text) = value {
                check_row_size(text, start, document.0.as_slice())?;
            }
            document.value(value);
        }
        Ok(())
    }
}

impl Encoder for MessagePack {
    fn begin_statement(&mut self, id: usize) {
        self.statement_id = id;
    }

    /// Times have no zone.
    fn set_zone(&mut self, _: Zone) {}

    fn series(&mut self, Series { name, tags, columns }: Series<'_>) {
        self.is_new_series = true;
        self.header_keys = 2 + u8::from(!name.is_empty()) + u8::from(!tags.is_empty());
        let header = &mut self.header;
        header.bytes().clear();
        if !name.is_empty() {
            header.string("name");
            header.string(name);
        }
        if !tags.is_empty() {
            header.string("tags");
            header.map(tags.len());
            for (key, value) in tags {
                header.string(key);
                header.string(value);
            }
        }
        header.string("columns");
        header.array(columns.len());
        columns.iter().for_each(|column| header.string(column));
        header.string("values");
    }

    fn no_rows(&mut self, out: &mut Vec<u8>) {
        self.open_rows(out);
    }

    fn row(&mut self, time_ns: Option<i64>, values: &[Value], out: &mut Vec<u8>) -> Result<()> {
        if self.is_new_series || self.rows.is_none_or(|rows| Some(rows.list.items) == self.format.chunk_rows)
        {
            self.open_rows(out);
        }
        let start = self.document.len();
        if start > DOCUMENT_BYTES_MAX {
            let detail = format!("a result in MessagePack exceeds {DOCUMENT_BYTES_MAX} bytes");
            return Err(Error::with(Code::RequestTooLarge, detail).hint(TOO_LARGE_HINT));
        }
        // A chunk stays well-formed, so that the error can follow it.
        self.write_row(time_ns, values).inspect_err(|_| self.document.bytes().truncate(start))?;
        self.rows.as_mut().invariant("the rows are open")?.list.items += 1;
        self.has_times = time_ns.is_some();
        Ok(())
    }

    fn end_statement(&mut self, warnings: &[String], out: &mut Vec<u8>) {
        self.close_rows(false);
        self.close_result(warnings, false, out);
    }

    /// Earlier chunks of the statement are not in the document, and earlier statements stay there.
    fn restart_statement(&mut self) {
        self.rows = None;
        if let Some(series) = self.series.take() {
            self.document.bytes().truncate(series.map_start);
        }
    }

    fn fail_statement(&mut self, message: &str, out: &mut Vec<u8>) -> bool {
        if self.rows.is_some() && self.is_chunked() {
            self.close_rows(!self.is_new_series);
            self.close_result(&[], true, out);
        }
        self.restart_statement();
        self.open_document();
        self.document.error(message);
        self.count_result(out);
        true
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        if !self.is_chunked() {
            self.close_document(out);
        }
    }

    fn held_bytes(&self) -> usize {
        self.document.len()
    }
}

/// Writing to memory cannot fail.
#[derive(Default)]
struct Buffer(ByteBuf);

impl Buffer {
    fn bytes(&mut self) -> &mut Vec<u8> {
        self.0.as_mut_vec()
    }

    fn len(&self) -> usize {
        self.0.as_slice().len()
    }

    /// Returns where the map starts.
    fn map(&mut self, keys: usize) -> usize {
        let start = self.len();
        let Ok(_) = encode::write_map_len(&mut self.0, length(keys));
        start
    }

    fn array(&mut self, items: usize) {
        let Ok(_) = encode::write_array_len(&mut self.0, length(items));
    }

    /// Leaves room for any length.
    fn open_list(&mut self) -> List {
        let start = self.len();
        let Ok(_) = encode::write_array_len(&mut self.0, u32::MAX);
        List { start, items: 0 }
    }

    fn close_list(&mut self, list: List) {
        self.overwrite(list.start + 1, &length(list.items).to_be_bytes());
    }

    fn close_member(&mut self, member: Member, is_partial: bool) {
        if is_partial {
            self.string("partial");
            self.value(&Value::Boolean(true));
        }
        self.close_list(member.list);
        self.overwrite(member.map_start, &[Marker::FixMap(member.keys + u8::from(is_partial)).to_u8()]);
    }

    fn overwrite(&mut self, start: usize, bytes: &[u8]) {
        debug_assert!(start + bytes.len() <= self.len());
        self.bytes().iter_mut().skip(start).zip(bytes).for_each(|(old, new)| *old = *new);
    }

    fn error(&mut self, message: &str) {
        self.map(1);
        self.string("error");
        self.string(message);
    }

    fn string(&mut self, text: &str) {
        let Ok(()) = encode::write_str(&mut self.0, text);
    }

    /// The shortest signed form. Some decoders take the type from the form.
    fn integer(&mut self, value: i64) {
        let Ok(()) = match (i16::try_from(value), i32::try_from(value)) {
            _ if value <= i64::from(i8::MAX) => encode::write_sint(&mut self.0, value).map(drop),
            (Ok(value), _) => encode::write_i16(&mut self.0, value),
            (_, Ok(value)) => encode::write_i32(&mut self.0, value),
            _ => encode::write_i64(&mut self.0, value),
        };
    }

    fn time(&mut self, time_ns: i64) -> Result<()> {
        let fraction_ns = u32::try_from(time_ns.rem_euclid(NS_PER_S)).map_err(Error::internal)?;
        let Ok(_) = encode::write_ext_meta(&mut self.0, 12, TIME_EXTENSION);
        self.bytes().extend_from_slice(&time_ns.div_euclid(NS_PER_S).to_be_bytes());
        self.bytes().extend_from_slice(&fraction_ns.to_be_bytes());
        Ok(())
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Float(value) if !value.is_nan() => {
                let Ok(()) = encode::write_f64(&mut self.0, *value);
            }
            Value::Float(_) | Value::Null => {
                let Ok(()) = encode::write_nil(&mut self.0);
            }
            Value::Integer(value) => self.integer(*value),
            Value::Unsigned(value) => {
                let Ok(_) = encode::write_uint(&mut self.0, *value);
            }
            Value::String(value) => self.string(value),
            Value::Boolean(value) => {
                let Ok(()) = encode::write_bool(&mut self.0, *value);
            }
        }
    }
}

/// Each item takes at least a byte, so [`DOCUMENT_BYTES_MAX`] keeps the count in range.
fn length(items: usize) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}
