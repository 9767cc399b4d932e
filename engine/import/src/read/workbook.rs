//! Rewrites a sheet of an Excel workbook as CSV, so that titles, units and totals are recognized as they are there.
//!
//! Only numbers are written without quotes. Each row of the sheet becomes a line.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::ops::RangeInclusive;

use calamine::{Data, DataRef, ExcelDateTime, Reader as _, SheetType, SheetVisible, Xls, XlsOptions, Xlsx};
use hashbrown::{HashMap, HashSet};
use model::{Code, Error, Result};
use zip::ZipArchive;

use super::block::LineCount;
use super::parquet::catch_silently;
use super::record::{CELLS_MAX, LINE_BYTES_MAX, line_too_long, too_many_cells};
use super::source::{self, Conversion, Source};
use crate::message::{excerpt, list};

/// All sheets unpacked, and also the text of the one that is read.
const SHEETS_BYTES_MAX: u64 = 2 << 30;
/// The other XML parts unpacked. The shared strings and the styles among them are held in memory.
const PARTS_BYTES_MAX: u64 = 256 << 20;
/// Excel's own limits.
const ROWS_MAX: u32 = 1 << 20;
const SERIAL_DAYS_MAX: f64 = 2_958_466.0;
/// Of all sheets in the old format together, which are held in memory.
const XLS_CELLS_MAX: usize = 1 << 24;

const XLSX_MAGIC: &[u8] = b"PK\x03\x04";
const XLS_MAGIC: &[u8] = b"\xd0\xcf\x11\xe0";

enum Workbook {
    Xlsx(Box<Xlsx<BufReader<File>>>),
    Xls(Box<Xls<BufReader<File>>>),
}

/// Whether a file starts like a workbook.
pub fn has_magic(head: &[u8]) -> bool {
    head.starts_with(XLSX_MAGIC) || head.starts_with(XLS_MAGIC)
}

/// Reads the sheet `wanted`, else the first visible one that has cells. If that `is_cover`, a later one is preferred.
/// Also returns its name.
pub fn to_csv(
    source: &Source,
    wanted: Option<&str>,
    is_cover: &dyn Fn(&Source) -> bool,
    notes: &mut Vec<String>,
) -> Result<(Source, String)> {
    let mut workbook = open(source)?;
    let mut sheets = match &workbook {
        Workbook::Xlsx(book) => book.sheets_metadata().to_vec(),
        Workbook::Xls(book) => book.sheets_metadata().to_vec(),
    };
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    let names = || list(sheets.iter().map(|sheet| &sheet.name), ", ");
    let mut cover = None;
    for sheet in &sheets {
        let is_wanted = |wanted: &str| sheet.name.to_lowercase() == wanted.to_lowercase();
        if !wanted.map_or(sheet.visible == SheetVisible::Visible, is_wanted) {
            continue;
        }
        let mut reader =
            SheetReader { source, workbook: &mut workbook, name: &sheet.name, unsaved: LineCount::default() };
        let Some(columns) = reader.columns()? else { continue };
        let (has_choice, mut found) = (wanted.is_none() && sheets.len() > 1, Vec::new());
        if has_choice {
            found.push(format!("only one sheet is read; --sheet selects another of {}", names()));
        }
        if let LineCount { count: count @ 1.., first } = reader.unsaved {
            found.push(format!(
                "formulas without a saved result are NULL: {count}, first on line {first}; open and save the workbook to compute them"
            ));
        }
        let merged = reader.merged_down()?;
        if let Some((row, _)) = merged.keys().min() {
            let (count, first) = (merged.len(), u64::from(*row) + 1);
            found.push(format!(
                "cells merged over several rows apply to each: {count}, first on line {first}"
            ));
        }
        let csv = reader.write(&columns, &merged)?;
        if !(has_choice && is_cover(&csv)) {
            notes.append(&mut found);
            return Ok((csv, sheet.name.clone()));
        }
        cover.get_or_insert(((csv, sheet.name.clone()), found));
    }
    if let Some((csv, mut found)) = cover {
        notes.append(&mut found);
        return Ok(csv);
    }
    let what = wanted.map_or("no visible sheet".to_owned(), |name| format!("no sheet {}", excerpt(name)));
    Err(Error::text(Code::CsvCell, format!("file={} has {what} with cells", source.name()))
        .hint(format!("select one of {} with --sheet", names())))
}

fn open(source: &Source) -> Result<Workbook> {
    let (name, file, bytes_max) = (source.name(), source.to_file()?, source.limits().unpacked_bytes_max);
    if !source.head()?.starts_with(XLS_MAGIC) {
        check_archive(name, &file, bytes_max)?;
        let book = Xlsx::new(BufReader::new(file)).map_err(|cause| damaged(name, &cause))?;
        return Ok(Workbook::Xlsx(Box::new(book)));
    }
    // Each cell gets a copy of its shared string, so the size of the file does not limit the memory.
    if bytes_max.is_some() {
        let text = format!("file={name} is an Excel workbook in the old format (xls) or with a password");
        return Err(Error::text(Code::CsvCell, text)
            .hint("save it as xlsx without a password, or use `tidemark import`"));
    }
    let mut options = XlsOptions::default();
    options.max_cells = XLS_CELLS_MAX;
    let read = || Xls::new_with_options(BufReader::new(file), options).map_err(|cause| cause.to_string());
    match catch_silently(read) {
        Ok(Ok(book)) => Ok(Workbook::Xls(Box::new(book))),
        Ok(Err(cause)) => Err(unreadable_xls(name, &cause)),
        Err(_) => Err(unreadable_xls(name, "invalid data")),
    }
}

fn unreadable_xls(name: &str, cause: &str) -> Error {
    let text =
        format!("file={name} has a password, or is not a readable Excel workbook (xls): {}", excerpt(cause));
    Error::text(Code::CsvCell, text).hint("save it as xlsx without a password, or as CSV")
}

/// Unpacks the XML parts once. That checks their checksums, and their sizes before any of them is held in memory.
fn check_archive(name: &str, file: &File, bytes_max: Option<u64>) -> Result<()> {
    let mut archive = ZipArchive::new(BufReader::new(file)).map_err(|cause| damaged(name, &cause))?;
    let (mut sheets_left, mut parts_left, mut is_workbook) = (SHEETS_BYTES_MAX, PARTS_BYTES_MAX, false);
    let mut unpacked = 0;
    let paths: Vec<_> = archive.file_names_raw().map(<[u8]>::to_ascii_lowercase).collect();
    for (index, path) in paths.iter().enumerate() {
        if !path.ends_with(b".xml") && !path.ends_with(b".rels") {
            continue;
        }
        is_workbook |= path.ends_with(b"workbook.xml");
        let is_sheet = memchr::memmem::find(path, b"worksheets").is_some();
        let left = if is_sheet { &mut sheets_left } else { &mut parts_left };
        let part = archive.by_index(index).map_err(|cause| damaged(name, &cause))?;
        let bytes = io::copy(&mut part.take(bytes_max.unwrap_or(u64::MAX).min(*left) + 1), &mut io::sink());
        let bytes = bytes.map_err(|cause| damaged(name, &cause))?;
        *left = left.checked_sub(bytes).ok_or_else(|| too_large(name))?;
        unpacked += bytes;
        if let Some(bytes_max) = bytes_max.filter(|bytes_max| unpacked > *bytes_max) {
            return Err(source::too_large(name, bytes_max));
        }
    }
    if is_workbook {
        return Ok(());
    }
    Err(Error::text(Code::CsvCell, format!("file={name} is a zip archive, but no Excel workbook (xlsx)"))
        .hint("unpack it, or save the sheet as xlsx or CSV"))
}

fn damaged(name: &str, cause: &dyn std::fmt::Display) -> Error {
    let cause = excerpt(&cause.to_string());
    Error::text(
        Code::CsvCell,
        format!("file={name} is a damaged zip archive or Excel workbook (xlsx): {cause}"),
    )
    .hint("copy the file again, or save the sheet as CSV")
}

fn too_large(name: &str) -> Error {
    Error::with(Code::RequestTooLarge, format!("file={name} is too large when unpacked"))
        .hint("a workbook may have 2 GiB of sheets and 256 MiB of strings and styles; save the sheet as CSV")
}

/// The columns from the first to the last that has a value.
struct Columns {
    first: u32,
    /// For each, whether one of its dates has a time of day. If not, another column may hold that.
    has_times: Vec<bool>,
}

struct SheetReader<'a> {
    source: &'a Source,
    workbook: &'a mut Workbook,
    name: &'a str,
    /// Formulas without a result, as programs other than spreadsheets write them.
    unsaved: LineCount,
}

impl SheetReader<'_> {
    /// Visits the cells that have a value, with their row and column from 0.
    fn for_each_cell(&mut self, mut visit: impl FnMut(u32, u32, &DataRef<'_>) -> Result<()>) -> Result<()> {
        let file = self.source.name();
        let book = match &mut *self.workbook {
            Workbook::Xlsx(book) => book,
            Workbook::Xls(book) => {
                let range = book
                    .worksheet_range(self.name)
                    .map_err(|cause| unreadable_xls(file, &cause.to_string()))?;
                let (top, left) = range.start().unwrap_or_default();
                for (cells, row) in range.rows().zip(top..) {
                    for (cell, column) in cells.iter().zip(left..) {
                        if let Some(value) = xls_value(cell) {
                            visit(row, column, &value)?;
                        }
                    }
                }
                return Ok(());
            }
        };
        let mut cells = book.worksheet_cells_reader(self.name).map_err(|cause| damaged(file, &cause))?;
        let mut previous = None;
        while let Some(cell) =
            cells.next_cell_with_formula_metadata().map_err(|cause| damaged(file, &cause))?
        {
            self.source.limits().check_stop(file)?;
            let (row, column) = cell.pos;
            if row >= ROWS_MAX || previous.replace((row, column)) >= Some((row, column)) {
                return Err(damaged(
                    file,
                    &format_args!("a cell of row {} is out of place", u64::from(row) + 1),
                ));
            }
            match &cell.value {
                DataRef::Empty if cell.formula.is_some() => self.unsaved.add(u64::from(row) + 1),
                DataRef::Empty | DataRef::SharedString("") => {}
                DataRef::String(text) if text.is_empty() => {}
                value => visit(row, column, value)?,
            }
        }
        Ok(())
    }

    /// `None` if the sheet is empty. The dimensions that a sheet states can be wrong.
    fn columns(&mut self) -> Result<Option<Columns>> {
        let (file, mut range, mut with_times) = (self.source.name(), None, HashSet::new());
        self.for_each_cell(|row, column, value| {
            let (first, last) =
                range.map_or((column, column), |(first, last)| (column.min(first), column.max(last)));
            if (last - first) as usize >= CELLS_MAX {
                return Err(too_many_cells(file, u64::from(row) + 1));
            }
            range = Some((first, last));
            if matches!(value, DataRef::DateTime(date) if date.as_f64().fract() != 0.0) {
                with_times.insert(column);
            }
            Ok(())
        })?;
        Ok(range.map(|(first, last)| Columns {
            first,
            has_times: (first..=last).map(|column| with_times.contains(&column)).collect(),
        }))
    }

    /// The last row of each cell that is merged with those below it, by its position.
    fn merged_down(&mut self) -> Result<HashMap<(u32, u32), u32>> {
        let (file, sheet) = (self.source.name(), self.name);
        let merged = match &mut *self.workbook {
            Workbook::Xlsx(book) => {
                book.merge_cells_by_sheet_name(sheet).map_err(|cause| damaged(file, &cause))?
            }
            Workbook::Xls(book) => book
                .merge_cells_by_sheet_name(sheet)
                .map_err(|cause| unreadable_xls(file, &cause.to_string()))?,
        };
        Ok(merged
            .iter()
            .filter(|area| area.end.0 > area.start.0)
            .map(|area| (area.start, area.end.0))
            .collect())
    }

    fn write(mut self, columns: &Columns, merged: &HashMap<(u32, u32), u32>) -> Result<Source> {
        let (file, width) = (self.source.name(), columns.has_times.len());
        let cells = vec![(String::new(), 0..=0); width];
        let mut rows = RowWriter { file, out: self.source.convert()?, cells, row: 0, bytes: 0 };
        self.for_each_cell(|row, column, value| {
            if row > rows.row {
                rows.end_row(row)?;
            }
            let index = column.saturating_sub(columns.first) as usize;
            if let Some(((text, span), has_times)) =
                rows.cells.get_mut(index).zip(columns.has_times.get(index))
            {
                text.clear();
                push_cell(text, value, *has_times);
                *span = row..=merged.get(&(row, column)).copied().unwrap_or(row);
            }
            Ok(())
        })?;
        rows.end_row(rows.row + 1)?;
        rows.out.finish(format!("Excel workbook, sheet {}", excerpt(self.name)))
    }
}

struct RowWriter<'a> {
    file: &'a str,
    out: Conversion,
    /// The text of each column, and the rows that it is for.
    cells: Vec<(String, RangeInclusive<u32>)>,
    row: u32,
    bytes: u64,
}

impl RowWriter<'_> {
    /// Writes the current row, and empty lines up to the row `next`.
    fn end_row(&mut self, next: u32) -> Result<()> {
        let is_current = |(_, rows): &&(String, RangeInclusive<u32>)| *rows.start() == self.row;
        let is_number =
            |text: &str| text.trim_start_matches(['"', '-']).starts_with(|c: char| c.is_ascii_digit());
        // A name that is merged into a row of units would make that row look like the header.
        let is_data = self.cells.iter().filter(is_current).any(|(text, _)| is_number(text));
        let mut line = String::new();
        for (text, rows) in &self.cells {
            let applies = *rows.start() == self.row || (is_data && rows.contains(&self.row));
            line.extend([if applies { text.as_str() } else { "" }, ","]);
            if line.len() > LINE_BYTES_MAX {
                return Err(line_too_long(self.file, u64::from(self.row) + 1));
            }
        }
        line.pop();
        line.extend((self.row..next).map(|_| '\n'));
        (self.row, self.bytes) = (next, self.bytes + line.len() as u64);
        if self.bytes > SHEETS_BYTES_MAX {
            Err(too_large(self.file))
        } else {
            self.out.write(line.as_bytes())
        }
    }
}

/// `None` for an empty cell.
fn xls_value(cell: &Data) -> Option<DataRef<'_>> {
    match cell {
        Data::String(text) | Data::DateTimeIso(text) | Data::DurationIso(text) => {
            (!text.is_empty()).then_some(DataRef::SharedString(text.as_str()))
        }
        Data::Int(number) => Some(DataRef::Int(*number)),
        Data::Float(number) => Some(DataRef::Float(*number)),
        Data::Bool(value) => Some(DataRef::Bool(*value)),
        Data::DateTime(date) => Some(DataRef::DateTime(*date)),
        Data::Error(error) => Some(DataRef::Error(error.clone())),
        Data::Empty => None,
    }
}

fn push_cell(line: &mut String, value: &DataRef<'_>, has_times: bool) {
    let mut quote = |text: &str| write!(line, "\"{}\"", text.replace('"', "\"\""));
    // Writing to a string cannot fail.
    let _ = match value {
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => quote(text),
        DataRef::SharedString(text) => quote(text),
        DataRef::Bool(value) => quote(if *value { "true" } else { "false" }),
        DataRef::Error(error) => quote(&error.to_string()),
        DataRef::DateTime(date) if (0.0..SERIAL_DAYS_MAX).contains(&date.as_f64()) => {
            quote(&date_text(date, has_times))
        }
        DataRef::DateTime(date) => write!(line, "{}", date.as_f64()),
        DataRef::Float(number) if *number == 0.0 || (1e-9..1e19).contains(&number.abs()) => {
            write!(line, "{number}")
        }
        DataRef::Float(number) => write!(line, "{number:e}"),
        DataRef::Int(number) => write!(line, "{number}"),
        DataRef::Empty => Ok(()),
    };
}

/// A date, a time of day or both, to the millisecond. A duration has any number of hours.
fn date_text(date: &ExcelDateTime, has_times: bool) -> String {
    let (year, month, day, hour, minute, second, ms) = date.to_ymd_hms_milli();
    let fraction = if ms == 0 { String::new() } else { format!(".{ms:03}") };
    if date.is_duration() || date.as_f64() < 1.0 {
        let hours = ((date.as_f64() * 86_400_000.0).round() / 3_600_000.0).floor();
        format!("{hours:02}:{minute:02}:{second:02}{fraction}")
    } else if has_times {
        format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{fraction}")
    } else {
        format!("{year:04}-{month:02}-{day:02}")
    }
}
