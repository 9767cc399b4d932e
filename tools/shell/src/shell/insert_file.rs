//! `INSERT .. FILE`: the shell reads the file, and sends its rows in `INSERT .. VALUES` statements of bounded length.

use std::fs::File;
use std::io;

use client::Connection;
use model::{Code, Error, Result, SqlDialect};
use sql::insert::file::{InsertFile, Row, RowParser};
use tokio::sync::mpsc;
use tool_common::note;
use tool_common::text_reader::TextReader;

/// Writes the blocks in order. `affected` counts the rows, also after an error.
pub(super) async fn run(insert: &InsertFile<'_>, connection: &Connection, affected: &mut u64) -> Result<()> {
    for path in insert.blocks.iter().filter_map(|block| block.path.as_deref()) {
        if std::fs::metadata(path).map_err(|cause| unreadable(path, cause))?.is_dir() {
            return Err(unreadable(path, io::ErrorKind::IsADirectory.into()));
        }
    }
    let mut has_warned = false;
    for block in &insert.blocks {
        let Some(path) = &block.path else {
            *affected += execute(&block.statement(), connection, &mut has_warned)
                .await
                .map_err(|error| block.locate(error))?;
            continue;
        };
        let mut chunks = spawn_reader(path.clone())?;
        while let Some(rows) = chunks.recv().await {
            let rows = rows?;
            let mut statements = block.statements(&rows);
            while let Some(sql) = statements.next_statement() {
                match execute(&sql, connection, &mut has_warned).await {
                    Ok(count) => *affected += count,
                    Err(error) => statements.failed(error)?,
                }
            }
        }
    }
    Ok(())
}

/// Prints only the first warning, because the other statements of a file would repeat it.
async fn execute(sql: &str, connection: &Connection, has_warned: &mut bool) -> Result<u64> {
    let result = connection.sql_with_dialect(SqlDialect::Tdengine, sql).await?;
    if let Some(summary) = result.summary()
        && !summary.note.is_empty()
        && !std::mem::replace(has_warned, true)
    {
        note(&format!("note: {}", summary.note));
    }
    Ok(result.affected_rows())
}

/// Reads on a detached thread, so that a blocked read delays neither Ctrl-C nor the exit.
fn spawn_reader(path: String) -> Result<mpsc::Receiver<Result<Vec<Row>>>> {
    let (sender, receiver) = mpsc::channel(1);
    let reader = std::thread::Builder::new().name("insert-file".into()).spawn(move || {
        let send = |rows| sender.blocking_send(Ok(rows)).map_err(|_| Error::of(Code::Terminated));
        if let Err(error) = read(&path, send) {
            // Fails only if the statement has already stopped.
            let _ = sender.blocking_send(Err(error));
        }
    });
    reader.map_err(|cause| Error::internal("cannot start the file reader").caused_by(cause))?;
    Ok(receiver)
}

fn read(path: &str, mut send: impl FnMut(Vec<Row>) -> Result<()>) -> Result<()> {
    let file = File::open(path).map_err(|cause| unreadable(path, cause))?;
    let mut reader = TextReader::new(file, path, None);
    let mut parser = RowParser::new(path);
    while let Some(text) = reader.next_chunk().map_err(|error| parser.at_current_line(error))? {
        if let Some(rows) = parser.read(&text)? {
            send(rows)?;
        }
    }
    send(parser.finish()?)
}

fn unreadable(path: &str, cause: io::Error) -> Error {
    Error::text(Code::Io, format!("cannot read the file: path={path} cause={cause}"))
        .hint("the path is on this machine, relative to the current directory")
        .caused_by(cause)
}
