//! Recognizes the file format by content, never by the file name.

use encoding_rs::Encoding;
use model::{Code, Error, Result};

use super::header::is_time;
use super::names::TimeName;
use super::{csv_layout, header_names, json_wrapper};
use crate::options::{Delimiter, Options};
use crate::parse::number::is_number;
use crate::parse::time_format::TimeFormat;
use crate::read::block::Block;
use crate::read::csv_table::has_values;
use crate::read::lines::Lines;
use crate::read::parquet::ParquetFile;
use crate::read::source::Source;
use crate::read::{Format, Input, decoder, json, json_array, nem12, workbook};

/// A longer sheet is never taken for a cover.
const COVER_ROWS_MAX: usize = 100;

/// Detects the format and the column names.
pub fn open(source: Source, args: &Options, notes: &mut Vec<String>) -> Result<Input> {
    let head = source.head()?;
    if workbook::has_magic(&head) {
        let args = of_sheet(args);
        // A sheet with an error is chosen, so that the error is reported.
        let is_skipped = |sheet: &Source| is_cover(sheet, &args).is_ok_and(|is_cover| is_cover);
        let (csv, name) = workbook::to_csv(&source, args.sheet.as_deref(), &is_skipped, notes)?;
        return Ok(Input { sheet: Some(name), ..describe(csv, false, encoding_rs::UTF_8, &args)? });
    }
    if args.sheet.is_some() {
        let detail = format!("--sheet: file={} is not an Excel workbook (xlsx)", source.name());
        return Err(Error::with(Code::InvalidParameters, detail).hint("remove --sheet"));
    }
    if is_parquet(&head) {
        let (names, types) = ParquetFile::open(&source)?.columns().into_iter().unzip();
        return Ok(Input::new(source, Format::Parquet(types), encoding_rs::UTF_8, names));
    }
    if let Some((what, hint)) = unsupported(&head) {
        return Err(Error::text(Code::CsvCell, format!("file={} is {what}", source.name())).hint(hint));
    }
    let encoding = decoder::encoding_of(&source, args.encoding)?;
    if nem12::has_magic(&head) {
        let offset = if args.zone.is_some() { "" } else { nem12::MARKET_OFFSET };
        if !offset.is_empty() {
            notes.push(format!("times are read in the market's zone {offset}; --tz selects another zone"));
        }
        return describe(nem12::to_csv(&source, encoding, offset)?, false, encoding_rs::UTF_8, args);
    }
    let start = first_characters(&encoding.decode(&head).0);
    let starts_with =
        |starts: [&str; 2]| args.delimiter.is_none() && starts.iter().any(|text| start.starts_with(text));
    let (is_nested, is_object) = (starts_with(["[[{", "[[]"]), starts_with(["{\"", "{}"]));
    let array = if is_object {
        json_wrapper::rows(&source, encoding, args, notes)?
    } else {
        (is_nested || starts_with(["[{", "[]"])).then_some(0..u64::MAX)
    };
    let is_json = is_object || array.is_some();
    let (source, encoding) = match array {
        Some(range) => (json_array::to_lines(&source, encoding, range, is_nested)?, encoding_rs::UTF_8),
        None => (source, encoding),
    };
    describe(source, is_json, encoding, args)
}

/// Detects the layout and the column names of a text file.
fn describe(source: Source, is_json: bool, encoding: &'static Encoding, args: &Options) -> Result<Input> {
    if is_json {
        let names = json::keys(Lines::open(&source, encoding))?;
        return Ok(Input::new(source, Format::JsonLines, encoding, names));
    }
    let layout = csv_layout::detect(&source, encoding, args)?;
    let names = header_names::of(&layout, args.raw_text);
    Ok(Input::new(source, Format::Csv(layout), encoding, names))
}

/// If no line has a date but some have a month such as `March 2026`, the input and the flags that read those.
pub fn with_months(input: &Input, args: &Options) -> Option<(Input, Options)> {
    if args.time_format.is_some() || input.exported.is_some() || input.csv()?.time_column.is_some() {
        return None;
    }
    let args = Options { time_format: Some(TimeFormat::Month), ..args.clone() };
    let monthly = describe_again(input, &args).ok()?;
    let has_months = monthly.csv()?.time_column.is_some();
    has_months.then_some((monthly, args))
}

/// The names that the columns of `input` would have with other flags.
pub fn names_with(input: &Input, args: &Options) -> Result<Vec<String>> {
    let mut names = input.names.clone();
    if input.exported.is_none() && input.csv().is_some_and(|layout| layout.has_header) {
        names.iter_mut().zip(describe_again(input, args)?.names).for_each(|(name, other)| *name = other);
    }
    Ok(names)
}

/// Detects the layout of a CSV file or a sheet with other flags.
fn describe_again(input: &Input, args: &Options) -> Result<Input> {
    let args = if input.sheet.is_some() { of_sheet(args) } else { args.clone() };
    let other = describe(input.source.clone(), false, input.encoding, &args)?;
    Ok(Input { sheet: input.sheet.clone(), ..other })
}

/// The flags that read the CSV of a sheet.
fn of_sheet(args: &Options) -> Options {
    Options { delimiter: Some(Delimiter::Byte(b',')), raw_text: true, ..args.clone() }
}

/// Whether a sheet is short, has no header that names a time, and has times on few of its rows.
fn is_cover(sheet: &Source, args: &Options) -> Result<bool> {
    let input = describe(sheet.clone(), false, encoding_rs::UTF_8, args)?;
    let Some(layout) = input.csv() else { return Ok(false) };
    let names_time = |name: &String| TimeName::of(name) == TimeName::Exact || args.ts.contains(name);
    if layout.has_header && !has_values(&layout.first) && input.names.iter().any(names_time) {
        return Ok(false);
    }
    let mut block = Block::default();
    input.reader()?.next(&mut block)?;
    let has_time =
        |row: &usize| layout.time_column.is_some_and(|at| is_time(block.row(*row).cell(at).trimmed(), args));
    let (rows, dated) = (block.rows() + block.faults.len(), (0..block.rows()).filter(has_time).count());
    // `From,2026-01-01` and `To,2026-01-31` have times, but no readings.
    let has_number =
        |row: usize| (0..input.names.len()).any(|at| is_number(block.row(row).cell(at).trimmed()));
    let has_readings = (0..block.rows()).filter(has_time).any(has_number);
    Ok(rows <= COVER_ROWS_MAX && (dated * 2 <= rows || !has_readings))
}

/// A CSV header can start with PAR1 too.
pub fn is_parquet(head: &[u8]) -> bool {
    matches!(head, [b'P', b'A', b'R', b'1', next, ..] if next.is_ascii_control() && *next != b'\t')
}

/// The first three characters outside comments and white space.
fn first_characters(text: &str) -> String {
    let lines = text.split(['\n', '\r']).filter(|line| !json::is_comment(line.as_bytes()));
    lines.flat_map(str::chars).filter(|c| !c.is_whitespace()).take(3).collect()
}

/// Portals name such files `.xls` too.
fn is_markup(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(head).to_ascii_lowercase();
    let start = text.trim_start_matches('\u{feff}').trim_start();
    ["<?xml", "<!doctype", "<html", "<meta ", "<table"].iter().any(|tag| start.starts_with(tag))
}

/// The name of a format that is not read, and how to convert it.
fn unsupported(head: &[u8]) -> Option<(&'static str, &'static str)> {
    const UNPACK: &str = "unpack it, or pipe its content into `tidemark import -`";
    Some(match head {
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("compressed with zstd", UNPACK),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => ("compressed with xz", UNPACK),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => ("compressed with bzip2", UNPACK),
        [0x1f, 0x8b, ..] => ("compressed with gzip twice", UNPACK),
        _ if head.starts_with(b"100,NEM13") => (
            "NEM13 meter data, with several kinds of lines",
            "import its readings with `grep ^250, FILE | tidemark import - --into DB.TABLE --ts column_15 --tags column_2,column_5 --tz +10:00`",
        ),
        _ if is_markup(head) => {
            ("HTML or XML", "download the data as CSV, or open the file in a spreadsheet and save it as xlsx")
        }
        _ if head.get(256..262) == Some(b"\0ustar") => ("a tar archive", UNPACK),
        _ if is_line_protocol(head) => (
            "InfluxDB line protocol",
            "its measurements name the tables, so give only a database: tidemark import FILE --into DB",
        ),
        _ => return None,
    })
}

/// `measurement,tag=a field=1 1700000000`, or the comments of `influx_inspect export`.
fn is_line_protocol(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(head);
    let mut lines = text.lines().map(str::trim);
    let first = lines.find(|line| *line == "# DDL" || !(line.is_empty() || line.starts_with('#')));
    first.is_some_and(|line| {
        let timestamp =
            ingest::points::scan_line(line.as_bytes()).point.ok().and_then(|point| point.timestamp);
        line == "# DDL" || timestamp.is_some_and(|time| time >= 1_000_000_000)
    })
}
