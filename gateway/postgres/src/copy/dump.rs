//! `COPY .. TO STDOUT`. Each row is one CopyData message.

use std::mem::take;

use arrow::array::RecordBatch;
use bytes::{BufMut as _, BytesMut};
use engine::{Engine, Session, StatementContext};
use model::ALL_POLICIES;

use super::options::{Header, Layout, Options};
use super::statement::{CopyTo, Source};
use super::table::{TBNAME, all_targets};
use super::tuples::{HEADER, TRAILER};
use crate::errors::PgResult;
use crate::values::{Cells, Column, Encoder, Format, Rows, Style, write_fields, write_rows};

const COPY_DATA: u8 = b'd';

impl CopyTo {
    /// The query whose rows are copied. For a table, it has the columns that COPY FROM takes.
    pub async fn query(&self, engine: &Engine, session: &Session, cx: &StatementContext) -> PgResult<String> {
        let table = match &self.source {
            Source::Query(sql) => return Ok(sql.clone()),
            Source::Table(table) => table,
        };
        let (mut columns, mut filter) = (table.columns.clone(), String::new());
        // The query reports a table that is missing or hidden.
        if let Ok(database) = cx.database_of(&table.name)
            && engine.read_scope(session, database).is_ok()
            && !query::parser::is_system_database(database)
            && let Some(found) = engine.describe_table(session, database, &table.name.name).await?
        {
            columns
                .get_or_insert_with(|| all_targets(&found).into_iter().map(|target| target.name).collect());
            if found.schema.policy_tag().is_some() {
                filter = format!(" WHERE {ALL_POLICIES}");
            }
        }
        let quoted = |name: &String| if name == TBNAME { name.clone() } else { cx.dialect.quote_name(name) };
        let list =
            columns.map_or("*".to_owned(), |names| Vec::from_iter(names.iter().map(quoted)).join(", "));
        let path = Vec::from_iter(table.name.database.iter().chain([&table.name.name]).map(quoted));
        Ok(format!("SELECT {list} FROM {}{filter}", path.join(".")))
    }
}

/// The rows of a COPY TO, and how they are written.
pub(crate) struct CopyOut {
    pub rows: Rows,
    pub format: Format,
    /// Writes CopyData messages.
    pub encoder: Box<dyn Encoder>,
    /// The content of a CopyData message that precedes the rows, unless it is empty.
    pub header: Vec<u8>,
}

impl CopyOut {
    /// `rows` are those of [`CopyTo::query`].
    pub fn new(copy: &CopyTo, rows: Rows, style: &Style) -> PgResult<Self> {
        let (options, format) = (&copy.options, copy.options.format());
        let names = Vec::from_iter(rows.columns.iter().map(|column| column.name.as_str()));
        let mut lines = (format == Format::Text).then(|| LineWriter::new(options, &names)).transpose()?;
        let header =
            lines.as_mut().filter(|_| options.header == Header::Present).map(|lines| lines.header(&names));
        let columns = rows.columns.iter().map(|column| (column.clone(), format)).collect();
        let encoder = Box::new(CopyRows { columns, style: style.clone(), lines, needs_signature: true });
        Ok(Self { rows, format, encoder, header: header.unwrap_or_default() })
    }
}

struct CopyRows {
    columns: Vec<(Column, Format)>,
    style: Style,
    /// `None` in the binary format.
    lines: Option<LineWriter>,
    /// Drivers expect the binary header in the message of the first row, or else of the trailer.
    needs_signature: bool,
}

impl Encoder for CopyRows {
    fn write(&mut self, batch: &RecordBatch, out: &mut BytesMut, bytes_max: usize) -> PgResult<usize> {
        let Self { columns, style, lines, needs_signature } = self;
        write_rows(COPY_DATA, columns, style, batch, out, bytes_max, &mut |cells, row, out| match lines {
            Some(lines) => lines.write_row(cells, row, out),
            None => {
                if take(needs_signature) {
                    out.extend_from_slice(HEADER);
                }
                write_fields(cells, row, out);
            }
        })
    }

    fn finish(&mut self, out: &mut BytesMut) {
        if self.lines.is_none() {
            let header: &[u8] = if take(&mut self.needs_signature) { HEADER } else { &[] };
            out.put_u8(COPY_DATA);
            out.put_uint((size_of::<i32>() + header.len() + TRAILER.len()) as u64, size_of::<i32>());
            out.extend_from_slice(header);
            out.extend_from_slice(&TRAILER);
        }
    }
}

/// Writes rows of the text format or of CSV.
struct LineWriter {
    options: Options,
    /// For each byte, whether it needs an escape or quotes.
    is_special: [bool; 256],
    /// For each column, whether it always has quotes.
    is_quoted: Vec<bool>,
    /// A value while it is rewritten.
    value: Vec<u8>,
}

impl LineWriter {
    fn new(options: &Options, names: &[&str]) -> PgResult<Self> {
        let mut is_special = [false; 256];
        let own: &[u8] = if options.layout == Layout::Csv { &[options.quote] } else { b"\\\x08\t\x0b\x0c" };
        for byte in own.iter().chain(&[options.delimiter, b'\n', b'\r']) {
            is_special[usize::from(*byte)] = true;
        }
        let is_quoted = options.force_quote.flags(names)?;
        Ok(Self { options: options.clone(), is_special, is_quoted, value: Vec::new() })
    }

    fn header(&mut self, names: &[&str]) -> Vec<u8> {
        let mut out = BytesMut::new();
        for (index, name) in names.iter().enumerate() {
            if index > 0 {
                out.extend_from_slice(&[self.options.delimiter]);
            }
            let start = out.len();
            out.extend_from_slice(name.as_bytes());
            self.protect(&mut out, start, false);
        }
        out.extend_from_slice(b"\n");
        out.into()
    }

    fn write_row(&mut self, cells: &mut [Cells], row: usize, out: &mut BytesMut) {
        for (index, column) in cells.iter_mut().enumerate() {
            if index > 0 {
                out.extend_from_slice(&[self.options.delimiter]);
            }
            if column.is_null(row) {
                out.extend_from_slice(self.options.null.as_bytes());
            } else {
                let start = out.len();
                column.write(row, out);
                self.protect(out, start, self.is_quoted.get(index) == Some(&true));
            }
        }
        out.extend_from_slice(b"\n");
    }

    /// Adds the escapes or quotes that the value from `start` to the end of `out` needs.
    fn protect(&mut self, out: &mut BytesMut, start: usize, is_quoted: bool) {
        let Options { layout, null, quote, escape, .. } = &self.options;
        let value = out.get(start..).unwrap_or_default();
        let is_ambiguous = || value == null.as_bytes() || (self.is_quoted.len() == 1 && value == br"\.");
        let has_special = value.iter().any(|byte| self.is_special[usize::from(*byte)]);
        if !(has_special || is_quoted || (*layout == Layout::Csv && is_ambiguous())) {
            return;
        }
        self.value.clear();
        self.value.extend_from_slice(value);
        out.truncate(start);
        if *layout == Layout::Csv {
            out.extend_from_slice(&[*quote]);
            for &byte in &self.value {
                if byte == *quote || byte == *escape {
                    out.extend_from_slice(&[*escape]);
                }
                out.extend_from_slice(&[byte]);
            }
            return out.extend_from_slice(&[*quote]);
        }
        for &byte in &self.value {
            // The control characters from 8 to 13 have letters.
            match b"btnvfr".get(usize::from(byte.wrapping_sub(8))) {
                Some(letter) => out.extend_from_slice(&[b'\\', *letter]),
                None if self.is_special[usize::from(byte)] => out.extend_from_slice(&[b'\\', byte]),
                None => out.extend_from_slice(&[byte]),
            }
        }
    }
}
