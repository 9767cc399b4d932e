//! Recognizes the file format by content, never by the file name.

use model::{Code, Error, Result};

use super::{csv_layout, encoding};
use crate::cli::import::args::ImportArgs;
use crate::cli::import::read::lines::Lines;
use crate::cli::import::read::parquet::ParquetReader;
use crate::cli::import::read::source::Source;
use crate::cli::import::read::{Format, Input, json};

/// Detects format, encoding and column names.
pub fn open(source: Source, args: &ImportArgs, notes: &mut Vec<String>) -> Result<Input> {
    let head = source.head()?;
    let declared = encoding::of_head(&head, args.encoding);
    let mut encoding = declared.unwrap_or(encoding_rs::UTF_8);
    if is_parquet(&head) {
        let (names, types) = ParquetReader::open(&source)?.columns().into_iter().unzip();
        let format = Format::Parquet(types);
        return Ok(Input { source, format, encoding, names, time_parts: Vec::new(), exported: None });
    }
    let start = first_characters(&encoding.decode(&head).0);
    if let Some((what, hint)) = unsupported(&head, &start) {
        return Err(Error::text(Code::CsvCell, format!("file={} is {what}", source.name())).hint(hint));
    }
    let describe = |encoding| -> Result<_> {
        if args.delimiter.is_none() && matches!(start.as_str(), "{\"" | "{}") {
            return Ok((Format::JsonLines, json::keys(Lines::open(&source, encoding))?));
        }
        let layout = csv_layout::detect(&source, encoding, args)?;
        let names = csv_layout::names(&layout, args.raw_text);
        Ok((Format::Csv(layout), names))
    };
    // This comes before the encoding check, which reads the whole file, so that too many columns are refused at once.
    let (mut format, mut names) = describe(encoding)?;
    if declared.is_none()
        && let Some(legacy) = encoding::guess_legacy(&source, notes)?
    {
        encoding = legacy;
        (format, names) = describe(encoding)?;
    }
    Ok(Input { source, format, encoding, names, time_parts: Vec::new(), exported: None })
}

/// A CSV header can start with PAR1 too.
pub fn is_parquet(head: &[u8]) -> bool {
    matches!(head, [b'P', b'A', b'R', b'1', next, ..] if next.is_ascii_control() && *next != b'\t')
}

/// The first two characters outside comments and white space.
fn first_characters(text: &str) -> String {
    let lines = text.split(['\n', '\r']).filter(|line| !json::is_comment(line.as_bytes()));
    lines.flat_map(str::chars).filter(|c| !c.is_whitespace()).take(2).collect()
}

/// The name of a format that is not read, and how to convert it.
fn unsupported(head: &[u8], start: &str) -> Option<(&'static str, &'static str)> {
    const UNPACK: &str = "unpack it, or pipe its content into `tidemark import -`";
    Some(match head {
        [b'P', b'K', 3, 4, ..] => {
            ("a zip archive or an Excel workbook (xlsx)", "unpack it, or save the sheet as CSV")
        }
        [0xd0, 0xcf, 0x11, 0xe0, ..] => ("an Excel workbook (xls)", "save the sheet as CSV"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("compressed with zstd", UNPACK),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => ("compressed with xz", UNPACK),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => ("compressed with bzip2", UNPACK),
        [0x1f, 0x8b, ..] => ("compressed with gzip twice", UNPACK),
        _ if head.get(256..262) == Some(b"\0ustar") => ("a tar archive", UNPACK),
        _ if start == "[{" => ("a JSON array, not JSON Lines", "convert it with `jq -c '.[]'`"),
        _ if is_line_protocol(head) => (
            "InfluxDB line protocol",
            "write it with the SDK's Connection::write_lines (see docs/line-protocol.md)",
        ),
        _ => return None,
    })
}

/// `measurement,tag=a field=1 1700000000`
fn is_line_protocol(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(head);
    let line = text.lines().find(|line| !line.starts_with('#')).unwrap_or_default();
    let parts: Vec<_> = line.split(' ').collect();
    matches!(parts[..], [_, fields, time] if fields.contains('=') && time.len() >= 10 && time.parse::<i64>().is_ok())
}
