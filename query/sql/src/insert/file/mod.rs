//! `INSERT .. FILE`, as `INSERT .. VALUES` statements of bounded length. The caller reads the files and runs the statements.

mod csv;

use model::{Code, Error, Place, Result};

pub use self::csv::{Row, RowParser};
use crate::lexer::{Lexer, Token, TokenKind, unquote_text};
use crate::parser::is_insert;

/// An INSERT with at least one FILE clause.
#[derive(Debug)]
pub struct InsertFile<'a> {
    /// Its tables, in order.
    pub blocks: Vec<Block<'a>>,
}

/// One table of the statement.
#[derive(Debug)]
pub struct Block<'a> {
    /// Up to the keyword FILE, or with all of its VALUES.
    text: &'a str,
    start: Place,
    /// The file, unless the block has VALUES.
    pub path: Option<String>,
}

/// The statements that write one chunk of a file. Usually there is one.
#[derive(Debug)]
pub struct Statements<'a> {
    block: &'a Block<'a>,
    current: &'a [Row],
    pending: Vec<&'a [Row]>,
}

impl<'a> InsertFile<'a> {
    /// Takes `sql` with the dialect's quotes. `None` if it has no FILE clause, or is malformed around one.
    #[must_use]
    pub fn of(sql: &'a str) -> Option<Self> {
        let text = |token: Token| sql.get(token.start..token.end).unwrap_or_default();
        let is_word = |token: Token, word: &str| text(token).eq_ignore_ascii_case(word);
        let mut lexer = Lexer::new(without_terminator(sql));
        lexer.next_token();
        if !is_insert(sql) || !is_word(lexer.next_token(), "into") {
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
        // Counting from the start for each block would take quadratic time.
        let (mut offset, mut start) = (0, Place::of(sql, 0));
        let blocks = spans.into_iter().map(|(span, path)| {
            let passed = sql.get(std::mem::replace(&mut offset, span.start)..span.start)?;
            start = Place::of(passed, passed.len()).in_whole(start);
            Some(Block { start, text: sql.get(span)?, path })
        });
        Some(Self { blocks: blocks.collect::<Option<_>>()? })
    }
}

/// `sql` without the semicolons at its end.
fn without_terminator(sql: &str) -> &str {
    let (mut lexer, mut end) = (Lexer::new(sql), 0);
    loop {
        let token = lexer.next_token();
        match token.kind {
            TokenKind::End => return sql.get(..end).unwrap_or(sql),
            TokenKind::Semicolon => {}
            _ => end = token.end,
        }
    }
}

impl Block<'_> {
    /// The INSERT of a block with VALUES. The block begins on its second line.
    #[must_use]
    pub fn statement(&self) -> String {
        format!("INSERT INTO\n{}", self.text)
    }

    /// The statements for some rows of the block's file.
    #[must_use]
    pub fn statements<'a>(&'a self, rows: &'a [Row]) -> Statements<'a> {
        Statements {
            block: self,
            current: &[],
            pending: if rows.is_empty() { Vec::new() } else { vec![rows] },
        }
    }

    /// Moves an error in the block's own text to its place in the user's statement.
    #[must_use]
    pub fn locate(&self, error: Error) -> Error {
        match error.place() {
            Some(Place { line, column }) => {
                error.at(Place { line: line.saturating_sub(1).max(1), column }.in_whole(self.start))
            }
            None => error,
        }
    }

    fn row_error(&self, error: &Error, rows: &[Row]) -> Error {
        let path = self.path.as_deref().unwrap_or_default();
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

impl Statements<'_> {
    /// The next statement to run.
    pub fn next_statement(&mut self) -> Option<String> {
        self.current = self.pending.pop()?;
        let mut sql = self.block.statement() + " VALUES";
        sql.extend(self.current.iter().flat_map(|row| ["\n", row.sql.as_str()]));
        Some(sql)
    }

    /// Takes the error of the last statement. If this succeeds, its rows come again in smaller statements.
    ///
    /// # Errors
    /// `error`, with the file and the line.
    pub fn failed(&mut self, error: Error) -> Result<()> {
        let (block, rows) = (self.block, self.current);
        // Each row has its own line, so the line of an error identifies the row.
        let first_row_line = Place::of(block.text, block.text.len()).line.saturating_add(2);
        let row = match error.place() {
            Some(place) => match place.line.checked_sub(first_row_line) {
                Some(index) => usize::try_from(index).ok().and_then(|index| rows.get(index)),
                None => return Err(block.locate(error)),
            },
            // These errors have no place and write nothing. Halving the rows finds the one that causes them.
            None if rows.len() > 1 && is_caused_by_rows(error.code()) => {
                let (front, back) = rows.split_at(rows.len() / 2);
                self.pending.extend([back, front]);
                return Ok(());
            }
            None => None,
        };
        Err(block.row_error(&error, row.map_or(rows, std::slice::from_ref)))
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
