//! Reads the statements of a script one at a time, so that a script may have any length.

use std::fs::File;
use std::io::{self, Read, Seek as _};

use encoding_rs::Encoding;
use model::{Code, Error, Result, SqlDialect};
use tokio::sync::mpsc;
use tool_common::text_reader::TextReader;

use super::split::{Splitter, Statement};

/// A script whose statements run as soon as they are complete.
pub(super) struct Script(mpsc::Receiver<Result<Statement>>);

impl Script {
    pub(super) fn of(text: &str, dialect: SqlDialect) -> Result<Self> {
        Self::spawn(io::Cursor::new(text.to_owned()), "-s".to_owned(), None, dialect)
    }

    pub(super) fn of_stdin(encoding: Option<&'static Encoding>, dialect: SqlDialect) -> Result<Self> {
        Self::spawn(io::stdin(), "stdin".to_owned(), encoding, dialect)
    }

    /// A regular file is checked first: none of it runs if it has invalid bytes or an overlong statement.
    pub(super) fn of_file(
        path: &str,
        encoding: Option<&'static Encoding>,
        dialect: SqlDialect,
    ) -> Result<Self> {
        let unreadable = |e: io::Error| {
            Error::text(Code::Io, format!("cannot read the script: path={path} cause={e}")).caused_by(e)
        };
        let mut file = File::open(path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            return Err(unreadable(io::ErrorKind::IsADirectory.into()));
        }
        if metadata.is_file() {
            read(&file, path, encoding, dialect, |_| Ok(()))?;
            file.rewind().map_err(unreadable)?;
        }
        Self::spawn(file, path.to_owned(), encoding, dialect)
    }

    /// Reads on a detached thread, so that a blocked read delays neither Ctrl-C nor the exit.
    fn spawn(
        input: impl Read + Send + 'static,
        name: String,
        encoding: Option<&'static Encoding>,
        dialect: SqlDialect,
    ) -> Result<Self> {
        let (sender, receiver) = mpsc::channel(1);
        let reader = std::thread::Builder::new().name("script".into()).spawn(move || {
            let send =
                |statement| sender.blocking_send(Ok(statement)).map_err(|_| Error::of(Code::Terminated));
            if let Err(error) = read(input, &name, encoding, dialect, send) {
                // Fails only if the script has already stopped.
                let _ = sender.blocking_send(Err(error));
            }
        });
        reader.map_err(|e| Error::internal("cannot start the script reader").caused_by(e))?;
        Ok(Self(receiver))
    }

    /// The next statement; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Statement>> {
        self.0.recv().await.transpose()
    }
}

fn read(
    input: impl Read,
    name: &str,
    encoding: Option<&'static Encoding>,
    dialect: SqlDialect,
    mut each: impl FnMut(Statement) -> Result<()>,
) -> Result<()> {
    let with_hint = |error: Error, has_mark: bool| match error.code() {
        Code::InvalidEncoding if !has_mark => {
            error.hint("save it as UTF-8, or name its encoding, as in --encoding windows-1252")
        }
        _ => error,
    };
    let mut reader = TextReader::new(input, name, encoding);
    let mut splitter = Splitter::new(dialect);
    while let Some(chunk) = reader.next_chunk().map_err(|error| with_hint(error, reader.has_mark()))? {
        splitter.add(&chunk).into_iter().try_for_each(&mut each)?;
        if let Some(start) = splitter.overlong() {
            return Err(
                model::limits::statement_too_long().located(format!("in the statement at {name}, {start}"))
            );
        }
    }
    splitter.rest().map_or(Ok(()), each)
}
