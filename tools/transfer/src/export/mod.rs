//! `tidemark export`: writes a table, a database or a query's result to Parquet, CSV or xlsx files.

mod args;
mod destination;
mod encoder;
mod source;
mod workbook;

use std::path::Path;

use client::Connection;
use import::export_schema::{ExportIndex, INDEX_FILE, IndexEntry, sidecar_path};
use indicatif::{ProgressBar, ProgressStyle};
use model::{Code, DatabaseOptions, Error, Result, Zone};
use tool_common::{Signals, note, unix_time_ns};

pub use args::ExportArgs;
use args::FileFormat;
use destination::{Destination, file_name, prepare_directory};
use encoder::Encoder;
use source::{FileSchema, Selection};

use crate::query::{policies_note, stored_default_policy, use_server_zone};
use crate::table_keep::{ExportedKeeps, OwnKeeps};

/// Runs the command.
pub(super) async fn run(args: ExportArgs) -> Result<()> {
    let mut signals = Signals::new()?;
    tokio::select! {
        done = Box::pin(export(&args)) => done,
        // Dropping the export removes its temporary file.
        () = signals.next() => Err(Error::text(Code::Io, "the export was interrupted").hint("run it again")),
    }
}

async fn export(args: &ExportArgs) -> Result<()> {
    let database = args.database.as_deref().unwrap_or_default();
    let connection = args.connect.connect(database, args.zone.as_deref().unwrap_or("UTC")).await?;
    if args.zone.is_none() {
        use_server_zone(&connection).await?;
    }
    let (selection, table_keep) = match (&args.query, &args.source) {
        (Some(sql), _) => (Selection::of_query(sql, args.dialect)?, None),
        (None, Some(source)) => match &source.table {
            Some(table) => {
                let keep_days = source::keep_days(&connection, &source.database).await?;
                let selection = Selection::of_table(&connection, &source.database, table, keep_days).await?;
                (selection, OwnKeeps::fetch(&connection, &source.database).await?.exported(table, now_s()))
            }
            None => return export_database(&connection, &source.database, args).await,
        },
        (None, None) => return Err(Error::internal("nothing to export")),
    };
    let rows = write_file(&connection, &selection, table_keep, &args.to, args.file_format()?, args).await?;
    note(&format!("rows={rows} files=1"));
    Ok(())
}

async fn export_database(connection: &Connection, database: &str, args: &ExportArgs) -> Result<()> {
    let format = args.file_format().unwrap_or(FileFormat::Parquet);
    let keep_days = source::keep_days(connection, database).await?;
    let tables = source::tables(connection, database).await?;
    let own_keeps = OwnKeeps::fetch(connection, database).await?;
    let policy = stored_default_policy(connection, database).await?;
    let default_policy = policy.filter(|name| name.as_str() != DatabaseOptions::AUTOGEN);
    prepare_directory(&args.to, args.overwrite)?;
    let (mut index, mut rows) = (ExportIndex { tables: Vec::new(), default_policy }, 0);
    for (number, table) in tables.into_iter().enumerate() {
        let file = file_name(&table, number, format.extension());
        let selection = Selection::of_table(connection, database, &table, keep_days).await?;
        let table_keep = own_keeps.exported(&table, now_s());
        rows += write_file(connection, &selection, table_keep, &args.to.join(&file), format, args).await?;
        index.tables.push(IndexEntry { table, file });
    }
    Destination::create(&args.to.join(INDEX_FILE), args.overwrite)?.write_json(&index)?;
    policies_note(connection, database, "exported").await?.iter().for_each(|text| note(text));
    note(&format!("rows={rows} files={}", index.tables.len()));
    Ok(())
}

/// Returns the number of rows.
async fn write_file(
    connection: &Connection,
    selection: &Selection,
    table_keep: Option<ExportedKeeps>,
    path: &Path,
    format: FileFormat,
    args: &ExportArgs,
) -> Result<u64> {
    let mut destination = Destination::create(path, args.overwrite)?;
    let has_sidecar = format == FileFormat::Csv && destination.is_file();
    let sidecar =
        has_sidecar.then(|| Destination::create(&sidecar_path(path), args.overwrite)).transpose()?;
    let mut result = connection.sql_with_dialect(selection.dialect, &selection.sql).await?;
    let schema = selection.schema(result.columns(), args.raw_text && format == FileFormat::Csv)?;
    let schema = FileSchema { schema, table_keep };
    let (progress, mut rows) = (progress_bar(path), 0);
    let failed = destination.error_mapper();
    // Programs read CSV and expect UTC. People read a workbook, whose dates have no offset.
    let is_local = args.zone.is_some() || format == FileFormat::Xlsx;
    let zone = if is_local { session_zone(connection)? } else { Zone::UTC };
    let mut encoder =
        Encoder::new(format, &mut destination, &schema, result.columns(), zone).map_err(&failed)?;
    while let Some(batch) = result.next_batch().await? {
        encoder.write(&batch).map_err(&failed)?;
        rows += batch.num_rows() as u64;
        progress.set_position(rows);
    }
    let notes = encoder.finish().map_err(&failed)?;
    progress.finish_and_clear();
    if let Some(sidecar) = sidecar {
        sidecar.write_json(&schema)?;
    }
    destination.commit()?;
    notes.iter().for_each(|text| note(text));
    result.summary().iter().flat_map(|summary| summary.note.lines()).for_each(note);
    Ok(rows)
}

fn now_s() -> i64 {
    unix_time_ns() / 1_000_000_000
}

fn session_zone(connection: &Connection) -> Result<Zone> {
    let name = connection.zone();
    Zone::parse(&name).ok_or_else(|| {
        Error::with(Code::InvalidParameters, format!("this release does not know the server's zone {name}"))
            .hint("give --tz")
    })
}

/// Drawn only on a terminal.
fn progress_bar(path: &Path) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg}: {human_pos} rows");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
    ProgressBar::new_spinner().with_style(style).with_message(path.display().to_string())
}
