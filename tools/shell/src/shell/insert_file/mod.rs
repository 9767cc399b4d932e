//! `INSERT .. FILE`: the shell reads the file, and sends its rows in `INSERT .. VALUES` statements of bounded length.

mod csv;

use std::fs::File;
use std::io;

use client::Connection;
use model::{Code, Error, Place, Result, SqlDialect};
use sql::lexer::{Lexer, Token, TokenKind, unquote_text};
use tokio::sync::mpsc;
use tool_common::text_reader::TextReader;

use csv::{Row, RowParser};

/// The rows of one statement. It is divided further if the server's limit is lower.
const CHUNK_BYTES: usize = 256 << 10;

/// An INSERT with at least one FILE clause.
pub(super) struct InsertFile<'a> {
    blocks: Vec<Block<'a>>,
}

/// One table of the statement.
struct Block<'a> {
    /// Up to the keyword FILE, or with all of its VALUES.
    text: &'a str,
    start: Place,
    path: Option<String>,
}

impl<'a> InsertFile<'a> {
    /// Takes `sql` with the dialect's quotes. `None` if it has no FILE clause, or is malformed around one. It then goes to the server as it is.
    pub(super) fn of(sql: &'a str) -> Option<Self> {
        let text = |token: Token| sql.get(token.start..token.end).unwrap_or_default();
        let is_word = |token: Token, word: &str| text(token).eq_ignore_ascii_case(word);
        let mut lexer = Lexer::new(sql);
        lexer.next_token();
        if !sql::parser::is_insert(sql) || !is_word(lexer.next_token(), "into") {
            return None;
        }
        let mut spans = Vec::new();
        let mut token = lexer.next_token();
        while token.kind != TokenKind::End {
            let (start, mut end) = (token.start, token.start);
            let (mut depth, mut has_values, mut path) = (0_usize, false, None);
            loop {
                match token.kind {
                    TokenKind::End if has_values => break,
                    TokenKind::End | TokenKind::Illegal => return None,
                    TokenKind::LeftParen => depth += 1,
                    TokenKind::RightParen => depth = depth.checked_sub(1)?,
                    _ if depth > 0 => {}
                    TokenKind::Word | TokenKind::Quoted if has_values => break,
                    _ if is_word(token, "select") => return None,
                    _ if is_word(token, "values") => has_values = true,
                    _ if is_word(token, "file") && lexer.clone().next_token().kind == TokenKind::Text => {
                        path = Some(unquote_text(text(lexer.next_token())).into_owned());
                        token = lexer.next_token();
                        break;
                    }
                    _ => {}
                }
                if token.kind != TokenKind::Comma {
                    end = token.end;
                }
                token = lexer.next_token();
            }
            spans.push((start..end, path));
            if token.kind == TokenKind::Comma {
                token = lexer.next_token();
            }
        }
        if spans.iter().all(|(_, path)| path.is_none()) {
            return None;
        }
        let blocks = spans.into_iter().map(|(span, path)| {
            Some(Block { start: Place::of(sql, span.start), text: sql.get(span)?, path })
        });
        Some(Self { blocks: blocks.collect::<Option<_>>()? })
    }

    /// Writes the blocks in order. `affected` counts the rows, also after an error.
    pub(super) async fn run(&self, connection: &Connection, affected: &mut u64) -> Result<()> {
        for path in self.blocks.iter().filter_map(|block| block.path.as_deref()) {
            if std::fs::metadata(path).map_err(|cause| unreadable(path, cause))?.is_dir() {
                return Err(unreadable(path, io::ErrorKind::IsADirectory.into()));
            }
        }
        for block in &self.blocks {
            let Some(path) = &block.path else {
                *affected += block.send("", connection).await.map_err(|error| block.locate(error))?;
                continue;
            };
            let mut chunks = spawn_reader(path.clone())?;
            while let Some(rows) = chunks.recv().await {
                block.send_rows(path, &rows?, connection, affected).await?;
            }
        }
        Ok(())
    }
}

impl Block<'_> {
    /// The block begins on line 2 of the statement that is sent.
    async fn send(&self, values: &str, connection: &Connection) -> Result<u64> {
        let sql = format!("INSERT INTO\n{}{values}", self.text);
        Ok(connection.sql_with_dialect(SqlDialect::Tdengine, &sql).await?.affected_rows())
    }

    /// Moves an error in the block's own text to its place in the user's statement.
    fn locate(&self, error: Error) -> Error {
        match error.place() {
            Some(Place { line, column }) => {
                error.at(Place { line: line.saturating_sub(1).max(1), column }.in_whole(self.start))
            }
            None => error,
        }
    }

    async fn send_rows(
        &self,
        path: &str,
        rows: &[Row],
        connection: &Connection,
        affected: &mut u64,
    ) -> Result<()> {
        // Each row has its own line, so the line of an error identifies the row.
        let first_row_line = Place::of(self.text, self.text.len()).line.saturating_add(2);
        let mut pending = vec![rows];
        while let Some(rows) = pending.pop() {
            let mut values = String::from(" VALUES");
            values.extend(rows.iter().flat_map(|row| ["\n", row.sql.as_str()]));
            let error = match self.send(&values, connection).await {
                Ok(count) => {
                    *affected += count;
                    continue;
                }
                Err(error) => error,
            };
            let row = match error.place() {
                Some(place) => match place.line.checked_sub(first_row_line) {
                    Some(index) => usize::try_from(index).ok().and_then(|index| rows.get(index)),
                    None => return Err(self.locate(error)),
                },
                // These errors have no place and write nothing. Halving the rows finds the one that causes them.
                None if rows.len() > 1 && is_caused_by_rows(error.code()) => {
                    let (front, back) = rows.split_at(rows.len() / 2);
                    pending.extend([back, front]);
                    continue;
                }
                None => None,
            };
            return Err(self.row_error(&error, path, row.map_or(rows, std::slice::from_ref)));
        }
        Ok(())
    }

    fn row_error(&self, error: &Error, path: &str, rows: &[Row]) -> Error {
        let line = |row: Option<&Row>| row.map_or(0, |row| row.line);
        let (first, last) = (line(rows.first()), line(rows.last()));
        let lines = if first == last { format!("line={first}") } else { format!("lines={first}-{last}") };
        // The server's text can quote the rows that follow.
        let message = error.message().replace('\n', " ");
        let hint = match error.code() {
            Code::InsertSyntax if last == 1 => {
                format!("{}; if this line is a header, remove it or use `tidemark import`", error.help())
            }
            _ => error.help().to_owned(),
        };
        Error::relayed(error.code(), &message)
            .about(format_args!("file={path} {lines}"))
            .hint(hint)
            .at(self.start)
    }
}

fn is_caused_by_rows(code: Code) -> bool {
    matches!(
        code,
        Code::SqlTooLong
            | Code::TimestampOutOfRange
            | Code::InvalidOperation
            | Code::InvalidIdentifier
            | Code::OtherStable
    )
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
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while let Some(text) = reader.next_chunk().map_err(|error| parser.at_current_line(error))? {
        for c in text.chars() {
            let Some(row) = parser.push(c)? else { continue };
            bytes += row.sql.len() + 1;
            rows.push(row);
            if bytes >= CHUNK_BYTES {
                send(std::mem::take(&mut rows))?;
                bytes = 0;
            }
        }
    }
    rows.extend(parser.finish()?);
    if rows.is_empty() { Ok(()) } else { send(rows) }
}

fn unreadable(path: &str, cause: io::Error) -> Error {
    Error::text(Code::Io, format!("cannot read the file: path={path} cause={cause}"))
        .hint("the path is on this machine, relative to the current directory")
        .caused_by(cause)
}
