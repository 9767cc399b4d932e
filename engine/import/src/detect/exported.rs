//! Opens a file of `tidemark export`, whose stored schema replaces detection.

use model::{Code, DataType, Error, Result};
use text::csv::Dialect;
use text::formula;

use super::format::is_parquet;
use crate::export_schema::{ExportSchema, Role};
use crate::message::{excerpt, list};
use crate::options::Options;
use crate::read::csv::CsvReader;
use crate::read::csv_table::CsvLayout;
use crate::read::lines::Lines;
use crate::read::parquet::ParquetFile;
use crate::read::record::{Next, Record};
use crate::read::source::Source;
use crate::read::{Format, Input};

/// The file in which an export stored the schema of a CSV file.
pub struct Sidecar {
    /// Where it is, for messages.
    pub path: String,
    /// Its content, or the reason why it cannot be read.
    pub schema: Result<ExportSchema, String>,
}

/// `None` if the file has no schema, or was changed so that the schema no longer fits. Otherwise the flags that the user
/// left out are filled in.
pub fn open(
    source: &Source,
    sidecar: Option<Sidecar>,
    args: &mut Options,
    notes: &mut Vec<String>,
) -> Result<Option<Input>> {
    let found = match sidecar {
        _ if is_parquet(&source.head()?) => of_parquet(source)?,
        Some(sidecar) => of_csv(source, sidecar, args, notes)?,
        None => None,
    };
    let Some((format, schema)) = found else { return Ok(None) };
    if args.ts.is_empty() {
        args.ts = schema.names(Role::Time);
    }
    if !args.states_tags() {
        args.tags = schema.names(Role::Tag);
    }
    args.raw_text |= schema.raw_text;
    args.zone = Some("UTC".to_owned());
    let names = schema.columns.iter().map(|column| column.name.clone()).collect();
    Ok(Some(Input {
        exported: Some(schema),
        ..Input::new(source.clone(), format, encoding_rs::UTF_8, names)
    }))
}

fn of_parquet(source: &Source) -> Result<Option<(Format, ExportSchema)>> {
    let file = ParquetFile::open(source)?;
    let types = file.columns().into_iter().map(|(_, data_type)| data_type).collect();
    Ok(file.exported.map(|schema| (Format::Parquet(types), schema)))
}

fn of_csv(
    source: &Source,
    Sidecar { path, schema }: Sidecar,
    args: &Options,
    notes: &mut Vec<String>,
) -> Result<Option<(Format, ExportSchema)>> {
    let is_described = args.delimiter.is_some()
        || args.header_line.is_some()
        || args.encoding.is_some()
        || args.decimal.is_some()
        || args.time_format.is_some();
    if is_described {
        notes.extend(schema.map(|schema| ignored_note(&path, &schema, args, "flags describe the file")));
        return Ok(None);
    }
    let mut schema = schema.map_err(|cause| {
        let cause = excerpt(&cause);
        Error::text(Code::Io, format!("cannot read the export's schema: path={path} cause={cause}"))
            .hint("export the table again, or delete that file to detect the types")
    })?;
    let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
    let mut first = Record::default();
    let mut reader = CsvReader::new(Lines::open(source, encoding_rs::UTF_8), dialect);
    let next = reader.next(&mut first)?;
    let header =
        first.cells().map(|cell| if schema.raw_text { cell.text } else { formula::unescape(cell.text) });
    // The first name may start with a byte order mark, which the reader removes.
    let names = schema.columns.iter().map(|column| column.name.trim_start_matches('\u{feff}'));
    if !matches!(next, Next::Row) || !header.map(|name| name.trim_start_matches('\u{feff}')).eq(names) {
        notes.push(ignored_note(&path, &schema, args, "the file has other columns or another layout"));
        return Ok(None);
    }
    // The time of a query's result is detected from its rows. Without rows, only the types can tell.
    if args.ts.is_empty()
        && schema.names(Role::Time).is_empty()
        && matches!(reader.next(&mut Record::default()), Ok(Next::End))
        && let Some(time) = schema.columns.iter_mut().find(|column| column.data_type == DataType::Timestamp)
    {
        time.role = Role::Time;
    }
    let (width, time_column) =
        (first.len(), schema.columns.iter().position(|column| column.role == Role::Time));
    let layout = CsvLayout::plain(dialect, first, width, time_column);
    Ok(Some((Format::Csv(layout), schema)))
}

/// Without its tags, the rows of all child tables would go to one table.
fn ignored_note(path: &str, schema: &ExportSchema, args: &Options, reason: &str) -> String {
    let (note, tags) = (format!("ignored {path}: {reason}"), schema.names(Role::Tag));
    if tags.is_empty() || !args.tags.is_empty() {
        return note;
    }
    format!("{note}; to keep the child tables, pass --tags {}", list(&tags, ","))
}
