//! Tokens to statements: recursive descent, and for expressions precedence climbing.
//!
//! The queries of standard mode go to sqlparser instead; see `standard`.
//!
//! Nothing is looked up: whatever needs the catalogue is checked later. What the dialect has and Tidemark does not
//! answers [`model::Code::NotSupported`] with the construct's name; anything else is a syntax error with its place.

mod alert;
mod api_token;
mod call;
mod cluster;
mod dashboard;
mod database;
mod expr;
mod fill;
mod from;
mod grant;
mod grant_condition;
mod integration;
mod kafka;
pub mod keywords;
mod materialized_view;
mod minutes;
mod mode_hint;
mod mqtt;
mod no_effect;
mod options;
mod over;
mod parameter;
mod postgres_table;
mod query;
mod rejected;
mod rules;
mod script;
mod select_list;
mod set;
mod show;
mod source;
mod standard;
mod statement;
mod storage;
mod stream;
mod subquery;
mod table;
mod tags;
mod topic;
mod types;
mod unsupported;
mod user;
mod view;
mod window;
pub mod words;

use std::collections::BTreeSet;

use model::{Code, Error, Place, Result, SqlDialect};

use crate::ast::{At, Expr, ObjectName, Query, Statement};
use crate::lexer::{Lexer, Token, TokenKind, dialect_string, fold, unquote_name, unquote_text};

pub use minutes::misread_duration;
use no_effect::NoEffect;
pub use no_effect::ttl_note;
use parameter::Parameters;
pub use parameter::{count_parameters, count_parameters_in, parse_prepared, parse_prepared_in};
pub use postgres_table::{GUESSED_KEY_COMMENT, MAY_GET_KEY_COMMENT};
pub use script::split_statements_in;
pub use standard::{
    Inputs, Lexeme, LexemeKind, QueryTemplate, StandardLexer, StatementTemplate, bind_arguments,
    parameter_index, parse_tree, string_content, texts_compared_with,
};
pub use stream::parse_create_stream;
pub use table::create_table;

/// Longest statement in bytes where the caller does not say.
pub const SQL_BYTES_MAX_DEFAULT: usize = 1 << 20;
/// Longest statement that a caller may allow.
pub const SQL_BYTES_MAX_LIMIT: usize = model::limits::STATEMENT_BYTES_MAX;

/// Levels of nesting (parentheses, subqueries, chains of operators): bounds the stack of the parser and of everyone
/// who walks the tree.
const DEPTH_MAX: usize = 128;
/// UNIONs and joins on top of one another, through all subqueries: bounds the stack of the planner.
const COMBINED_HEIGHT_MAX: usize = 512;
/// Tokens that named windows and COLS may repeat in the tree: bounds its size.
const COPIED_TOKENS_MAX: usize = 100_000;
/// Bytes of the statement that an error shows.
const NEAR_BYTES_MAX: usize = 256;

/// What a caller may set.
#[derive(Clone, Copy, Debug)]
pub struct ParseOptions {
    /// Longer statements are refused; at most [`SQL_BYTES_MAX_LIMIT`].
    pub sql_bytes_max: usize,
    /// The session's mode.
    pub dialect: SqlDialect,
}

impl Default for ParseOptions {
    fn default() -> Self {
        Self { sql_bytes_max: SQL_BYTES_MAX_DEFAULT, dialect: SqlDialect::default() }
    }
}

/// Parses one statement (INSERT excepted: see [`is_insert`]) with default options.
pub fn parse(sql: &str) -> Result<Statement> {
    parse_with(sql, &ParseOptions::default())
}

/// Parses one statement, an optional `;` behind it.
pub fn parse_with(sql: &str, options: &ParseOptions) -> Result<Statement> {
    parse_with_notes(sql, options).map(|parsed| parsed.statement)
}

/// A statement and the notes on its text.
#[derive(Debug)]
pub struct Parsed {
    /// The statement.
    pub statement: Statement,
    /// One line for each option that has no effect, for each difference from PostgreSQL in a table definition, and for
    /// [`misread_duration`].
    pub notes: Vec<String>,
    /// Whether it defines a table with syntax that only standard mode has.
    pub has_postgres_syntax: bool,
}

/// As [`parse_with`], for a caller that runs the statement and can show notes.
pub fn parse_with_notes(sql: &str, options: &ParseOptions) -> Result<Parsed> {
    check_length(sql, options.sql_bytes_max)?;
    parse_all(sql, options.dialect, Parser::statement_with_notes)
        .map_err(|error| mode_hint::add(error, sql, options.dialect, false))
}

/// Parses a SELECT of the dialect.
pub fn parse_query(sql: &str) -> Result<Query> {
    parse_query_in(sql, SqlDialect::Tdengine)
}

/// Parses the stored text of a query in the mode that it was written in.
pub fn parse_query_in(sql: &str, dialect: SqlDialect) -> Result<Query> {
    // It was accepted once, whatever the limit was then.
    check_length(sql, SQL_BYTES_MAX_LIMIT)?;
    parse_all(sql, dialect, Parser::outermost_query)
}

/// Reads all of `sql` with `rule`.
fn parse_all<'a, T>(sql: &'a str, dialect: SqlDialect, rule: fn(&mut Parser<'a>) -> Result<T>) -> Result<T> {
    let parse = |mut parser: Parser<'a>| {
        let parsed = rule(&mut parser)?;
        parser.end().map(|()| parsed)
    };
    match parse(Parser::in_dialect(sql, dialect)) {
        // An unquoted alias may contain a non-ASCII blank, also in the stored text of a topic.
        Err(error) if dialect == SqlDialect::Tdengine && !sql.is_ascii() => {
            parse(Parser::with_lexer(sql, Lexer::with_ascii_blanks_only(sql))).map_err(|_| error)
        }
        parsed => parsed,
    }
}

/// Parses an expression by itself.
pub fn parse_expr(sql: &str) -> Result<Expr> {
    check_length(sql, SQL_BYTES_MAX_LIMIT)?;
    let mut parser = Parser::new(sql);
    let expr = parser.expr()?;
    parser.end()?;
    Ok(expr)
}

/// Whether `sql` is for [`crate::insert::parse_insert`]: its first word is INSERT or IMPORT.
#[must_use]
pub fn is_insert(sql: &str) -> bool {
    let token = Lexer::new(sql).next_token();
    let word = sql.get(token.start..token.end).unwrap_or_default();
    word.eq_ignore_ascii_case("insert") || word.eq_ignore_ascii_case("import")
}

/// Refuses a statement that is too long.
pub(crate) fn check_length(sql: &str, bytes_max: usize) -> Result<()> {
    let bytes_max = bytes_max.min(SQL_BYTES_MAX_LIMIT);
    if sql.len() > bytes_max {
        let detail = format!("{} bytes, at most {bytes_max} are allowed", sql.len());
        return Err(Error::with(Code::SqlTooLong, detail));
    }
    Ok(())
}

/// The start of `text` that fits `bytes_max`, cut between characters.
pub(crate) fn clip(text: &str, bytes_max: usize) -> &str {
    let mut end = text.len().min(bytes_max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.get(..end).unwrap_or_default()
}

/// Kinds of names, each with its greatest length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameKind {
    Database,
    Table,
    Topic,
    /// A column, a tag or an alias.
    Column,
    User,
    Token,
    Integration,
}

impl NameKind {
    const fn bytes_max(self) -> usize {
        match self {
            Self::Database => 64,
            Self::Table | Self::Column => model::limits::NAME_BYTES_MAX,
            Self::Topic => 192,
            Self::User => 23,
            Self::Token => 31,
            Self::Integration => 255,
        }
    }
}

/// Checks a name that was written with or without quotes.
pub(crate) fn check_name(name: &str, kind: NameKind) -> Result<()> {
    if name.is_empty() {
        return Err(Error::text(Code::InvalidIdentifier, "Invalid identifier name: empty name"));
    }
    if name.len() > kind.bytes_max() {
        if kind == NameKind::User {
            return Err(Error::of(Code::NameOrPasswordTooLong).hint("a user name has at most 23 bytes"));
        }
        return Err(Error::with(Code::InvalidIdentifier, clip(name, NEAR_BYTES_MAX))
            .hint(format!("at most {} bytes", kind.bytes_max())));
    }
    if kind == NameKind::Database && name.contains('.') {
        return Err(Error::text(Code::InvalidIdentifier, "The database name cannot contain '.'")
            .hint("use a name without dots, for example with _ in their place"));
    }
    Ok(())
}

/// Whether `name` is one of the databases that hold system tables.
pub fn is_system_database(name: &str) -> bool {
    matches!(name, "information_schema" | "performance_schema")
}

/// The parser's state: where it stands in the tokens.
#[derive(Debug)]
pub(crate) struct Parser<'a> {
    sql: &'a str,
    dialect: SqlDialect,
    tokens: Vec<Token>,
    next: usize,
    depth: usize,
    /// Reading the query of a topic.
    in_topic: bool,
    /// A byte of the text and its place: the next one asked for is counted from there.
    placed: (usize, Place),
    /// Set if the text is a translation. The places in the tree are then those of the typed statement.
    draft: Option<&'a stream::Draft<'a>>,
    parameters: Parameters,
    /// The first token after the keyword of the SELECT that is being read.
    select_start: usize,
    /// The height of the tallest expression so far; see [`Self::with_height`].
    tallest: usize,
    /// The height of the tallest tree of UNIONs and joins so far; see [`Self::combined`].
    combined_height: usize,
    usage: Usage,
    /// The options so far that have no effect.
    ignored: BTreeSet<(NoEffect, String)>,
    /// The other notes so far.
    remarks: BTreeSet<String>,
    /// Whether a table definition has used syntax that only standard mode has.
    has_postgres_syntax: bool,
}

/// What a statement has used of the resources that are limited per statement.
#[derive(Debug, Default)]
struct Usage {
    subqueries: usize,
    windows: usize,
    copied_tokens: usize,
}

impl<'a> Parser<'a> {
    fn new(sql: &'a str) -> Self {
        Self::with_lexer(sql, Lexer::new(sql))
    }

    fn in_dialect(sql: &'a str, dialect: SqlDialect) -> Self {
        Self { dialect, ..Self::with_lexer(sql, Lexer::in_dialect(sql, dialect)) }
    }

    fn with_lexer(sql: &'a str, lexer: Lexer<'a>) -> Self {
        let placed = (0, Place { line: 1, column: 1 });
        Self {
            sql,
            dialect: SqlDialect::Tdengine,
            tokens: lexer.tokens(),
            next: 0,
            depth: 0,
            in_topic: false,
            placed,
            draft: None,
            parameters: Parameters::Refused,
            select_start: 0,
            tallest: 0,
            combined_height: 0,
            usage: Usage::default(),
            ignored: BTreeSet::new(),
            remarks: BTreeSet::new(),
            has_postgres_syntax: false,
        }
    }

    // Looking.

    fn peek(&self) -> Token {
        self.peek_at(0)
    }

    fn peek_at(&self, ahead: usize) -> Token {
        let end = self.sql.len();
        self.tokens.get(self.next + ahead).copied().unwrap_or(Token { kind: TokenKind::End, start: end, end })
    }

    fn text_of(&self, token: Token) -> &'a str {
        self.sql.get(token.start..token.end).unwrap_or_default()
    }

    fn at(&self, kind: TokenKind) -> bool {
        self.peek().kind == kind
    }

    fn at_word(&self, word: &str) -> bool {
        self.is_word(self.peek(), word)
    }

    fn at_words(&self, words: &[&str]) -> bool {
        words.iter().enumerate().all(|(ahead, word)| self.is_word(self.peek_at(ahead), word))
    }

    fn is_word(&self, token: Token, word: &str) -> bool {
        token.kind == TokenKind::Word && self.text_of(token).eq_ignore_ascii_case(word)
    }

    /// Whether the token is a string in either mode, or an unfinished one.
    fn may_be_string(&self, token: Token) -> bool {
        matches!(token.kind, TokenKind::Text | TokenKind::Illegal) || self.text_of(token).starts_with('"')
    }

    /// Whether `word` and an opening parenthesis are next.
    fn at_call(&self, word: &str) -> bool {
        self.at_word(word) && self.peek_at(1).kind == TokenKind::LeftParen
    }

    /// The tokens from index `start` to the end of the enclosing parentheses or statement, with their indexes. Inner
    /// parentheses and their contents are skipped.
    fn tokens_outside_parentheses(&self, start: usize) -> impl Iterator<Item = (usize, Token)> {
        let tokens = self.tokens.get(start..).unwrap_or_default().iter().copied();
        let outside = (start..).zip(tokens).scan(0_usize, |depth, (index, token)| {
            match token.kind {
                TokenKind::LeftParen => *depth += 1,
                TokenKind::RightParen => *depth = depth.checked_sub(1)?,
                TokenKind::Semicolon | TokenKind::End => return None,
                _ => return Some((*depth == 0).then_some((index, token))),
            }
            Some(None)
        });
        outside.flatten()
    }

    /// Source from `start` to the last token taken.
    fn source_from(&self, start: usize) -> &'a str {
        let end = self.next.checked_sub(1).and_then(|i| self.tokens.get(i)).map_or(start, |t| t.end);
        self.sql.get(start..end).unwrap_or_default()
    }

    /// Where `token` stands. Names are met from left to right, so that a statement of many is looked through once.
    fn spot(&mut self, token: Token) -> At {
        let (known, place) = self.placed;
        let (sql, start) = self.draft.map_or((self.sql, token.start), |draft| draft.origin(token.start));
        let place = match sql.get(known..start) {
            Some(between) => Place::of(between, between.len()).in_whole(place),
            None => Place::of(sql, start),
        };
        self.placed = (start, place);
        At(Some(place))
    }

    // Taking.

    fn bump(&mut self) -> Token {
        let token = self.peek();
        if token.kind != TokenKind::End {
            self.next += 1;
        }
        token
    }

    fn take(&mut self, kind: TokenKind) -> bool {
        let found = self.at(kind);
        if found {
            self.bump();
        }
        found
    }

    fn expect(&mut self, kind: TokenKind) -> Result<Token> {
        if self.at(kind) { Ok(self.bump()) } else { Err(self.unexpected()) }
    }

    fn take_word(&mut self, word: &str) -> bool {
        let found = self.at_word(word);
        if found {
            self.bump();
        }
        found
    }

    /// Takes all of `words` or none.
    fn take_words(&mut self, words: &[&str]) -> bool {
        let found = self.at_words(words);
        if found {
            self.next += words.len();
        }
        found
    }

    fn expect_word(&mut self, word: &str) -> Result<()> {
        if self.take_word(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn if_exists(&mut self) -> Result<bool> {
        if !self.take_word("IF") {
            return Ok(false);
        }
        self.expect_word("EXISTS").map(|()| true)
    }

    fn if_not_exists(&mut self) -> Result<bool> {
        if !self.take_word("IF") {
            return Ok(false);
        }
        self.expect_word("NOT")?;
        self.expect_word("EXISTS").map(|()| true)
    }

    /// `one, two, three`.
    fn comma_separated<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(TokenKind::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// `[, item]`.
    fn after_comma<T>(&mut self, item: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.take(TokenKind::Comma) { item(self).map(Some) } else { Ok(None) }
    }

    /// `(inner)`.
    fn in_parentheses<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect(TokenKind::LeftParen)?;
        let parsed = inner(self)?;
        self.expect(TokenKind::RightParen)?;
        Ok(parsed)
    }

    /// `[word(inner)]`.
    fn clause<T>(&mut self, word: &str, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.take_word(word) { self.in_parentheses(inner).map(Some) } else { Ok(None) }
    }

    /// An optional semicolon, and nothing behind it.
    fn end(&mut self) -> Result<()> {
        while self.take(TokenKind::Semicolon) {}
        if self.at(TokenKind::End) { Ok(()) } else { Err(self.superfluous()) }
    }

    // Names and simple values.

    fn at_name(&self) -> bool {
        let token = self.peek();
        match token.kind {
            TokenKind::Word => !words::is_reserved(self.text_of(token)),
            TokenKind::Quoted => true,
            _ => false,
        }
    }

    /// Whether a name comes where nothing but a name may stand.
    fn at_any_name(&self) -> bool {
        let token = self.peek();
        self.at_name() || (token.kind == TokenKind::Word && words::is_name(self.text_of(token)))
    }

    fn name(&mut self, kind: NameKind) -> Result<String> {
        if !self.at_any_name() {
            return Err(self.unexpected_name());
        }
        let token = self.bump();
        let name = self.name_of(token);
        if name.is_empty() {
            // Clients know the text that begins with the second of the two backticks.
            let rest = match self.redacted_error(token) {
                Some(_) => "empty name",
                None => clip(self.sql.get(token.start + 1..).unwrap_or_default(), NEAR_BYTES_MAX),
            };
            return Err(Error::with(Code::InvalidIdentifier, rest).at(Place::of(self.sql, token.start)));
        }
        check_name(&name, kind)?;
        Ok(name)
    }

    fn name_of(&self, token: Token) -> String {
        let text = self.text_of(token);
        if token.kind == TokenKind::Quoted { unquote_name(text) } else { text.to_ascii_lowercase() }
    }

    /// `[db.]name`.
    fn object_name(&mut self, kind: NameKind) -> Result<ObjectName> {
        let at = self.spot(self.peek());
        if self.peek_at(1).kind == TokenKind::Dot {
            let database = self.name(NameKind::Database)?;
            self.bump();
            return Ok(ObjectName { database: Some(database), name: self.name(kind)?, at });
        }
        Ok(ObjectName { database: None, name: self.name(kind)?, at })
    }

    fn string(&mut self) -> Result<String> {
        let token = self.expect(TokenKind::Text)?;
        Ok(unquote_text(&dialect_string(self.text_of(token), self.dialect)).into_owned())
    }

    fn integer(&mut self) -> Result<u64> {
        let token = self.expect(TokenKind::Integer)?;
        // Digits only, so what does not parse is too large.
        Ok(self.text_of(token).parse().unwrap_or(u64::MAX))
    }

    // Failing.

    /// The statement does not go on like this.
    fn unexpected(&self) -> Error {
        self.unexpected_at(self.peek())
    }

    /// The syntax error at `token` without the statement's text, if that may hold a secret.
    fn redacted_error(&self, token: Token) -> Option<Error> {
        self.redacted_device_error(token).or_else(|| self.redacted_syntax_error(token))
    }

    fn unexpected_at(&self, token: Token) -> Error {
        let at_end = token.kind == TokenKind::End
            || (token.kind == TokenKind::Semicolon && self.peek_at(1).kind == TokenKind::End);
        let place = Place::of(self.sql, token.start);
        if at_end {
            return Error::of(Code::IncompleteSql).at(place).hint("the statement ends too early");
        }
        if token.kind == TokenKind::Quoted && self.text_of(token).starts_with('"') {
            // It may be meant as a password, so it is not shown.
            return Error::text(Code::Syntax, "syntax error at a name in double quotes")
                .at(place)
                .hint("in standard mode, write a string in single quotes");
        }
        if let Some(error) = self.redacted_error(token) {
            return error.at(place);
        }
        if self.is_redirection(token) {
            return self
                .unsupported_at("writing a result to a file with >>", token)
                .hint("use `tidemark export`, or redirect the output of `tidemark sql --output csv`");
        }
        if token.kind == TokenKind::Illegal {
            let text = clip(self.text_of(token), NEAR_BYTES_MAX);
            return Error::text(Code::Syntax, format!("unrecognized token: \"{text}\"")).at(place);
        }
        let rest = clip(self.sql.get(token.start..).unwrap_or_default(), NEAR_BYTES_MAX);
        Error::text(Code::Syntax, format!("syntax error near \"{}\"", fold(rest).trim_end())).at(place)
    }

    /// Whether `token` is one half of `>>`, and a path follows. `a >> 2` and `a >> b` are standard SQL.
    fn is_redirection(&self, token: Token) -> bool {
        let is_in = |start: usize| {
            let path = self.sql.get(start..).and_then(|rest| rest.strip_prefix(">>"));
            let word = path.and_then(|path| path.split_whitespace().next());
            word.is_some_and(|word| word.contains(['\'', '"', '/', '.']))
        };
        token.kind == TokenKind::Gt && (is_in(token.start) || is_in(token.start.saturating_sub(1)))
    }

    /// As [`Self::unexpected`], where a name is expected: a reserved word, or one beyond ASCII, may be meant as one.
    fn unexpected_name(&self) -> Error {
        let (error, token) = (self.unexpected(), self.peek());
        let word = self.text_of(token);
        let before =
            self.next.checked_sub(1).and_then(|before| self.tokens.get(before)).map(|token| token.kind);
        if word.eq_ignore_ascii_case("INTERVAL") && matches!(before, Some(TokenKind::Plus | TokenKind::Minus))
        {
            return error.hint("durations are written 1s, 10m, 1d, as in now - 1d");
        }
        if token.kind == TokenKind::WideWord
            && word.starts_with(char::is_alphanumeric)
            && self.redacted_error(token).is_none()
        {
            let name = self.dialect.quote_name(clip(word, NEAR_BYTES_MAX));
            return error.hint(format!("a name with characters beyond ASCII must be quoted: write {name}"));
        }
        if token.kind == TokenKind::Word && !words::is_name(word) {
            let name = word.to_ascii_lowercase();
            return error
                .hint(format!("{word} is a reserved word: if it is meant as a name, write `{name}`"));
        }
        error
    }

    /// As [`Self::unexpected`], where the statement could end: a clause in the wrong place, or a reserved word that is
    /// meant as an alias.
    fn superfluous(&self) -> Error {
        let (error, token) = (self.unexpected(), self.peek());
        let word = self.text_of(token);
        let before = self.next.checked_sub(1).and_then(|before| self.tokens.get(before));
        if before.is_some_and(|token| token.kind == TokenKind::Semicolon) {
            return error.hint("one statement at a time");
        }
        if token.kind != TokenKind::Word || !words::is_reserved(word) {
            return error;
        }
        let is_query = self.tokens.first().is_some_and(|first| self.is_word(*first, "SELECT"));
        if words::begins_clause(word) {
            return if is_query { error.hint(words::CLAUSE_ORDER) } else { error };
        }
        let name = word.to_ascii_lowercase();
        error.hint(format!("{word} is a reserved word: if it is meant as an alias, write AS `{name}`"))
    }

    /// Fails if `construct`, which starts at `token`, is part of a topic.
    fn refuse_in_topic(&self, construct: &str, token: Token) -> Result<()> {
        if self.in_topic {
            return Err(Error::with(Code::InvalidTopicQuery, format_args!("{construct} is not allowed"))
                .at(Place::of(self.sql, token.start)));
        }
        Ok(())
    }

    /// The dialect has it, Tidemark does not.
    fn unsupported(&self, construct: impl std::fmt::Display) -> Error {
        self.unsupported_at(construct, self.peek())
    }

    fn unsupported_at(&self, construct: impl std::fmt::Display, token: Token) -> Error {
        Error::not_supported(construct).at(Place::of(self.sql, token.start))
    }

    /// Runs `parse` one level deeper.
    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= DEPTH_MAX {
            return Err(self.too_deep());
        }
        self.depth += 1;
        let result = parse(self);
        self.depth -= 1;
        result
    }

    /// Runs `parse`, and also returns the height of the tallest expression that it read.
    fn with_height<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, usize)> {
        let outer = std::mem::take(&mut self.tallest);
        let parsed = parse(self)?;
        let height = self.tallest;
        self.tallest = outer.max(height);
        Ok((parsed, height))
    }

    /// Runs `parse`, which reads a chain of UNIONs or joins and calls [`Self::count_combination`] after each.
    fn combined<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let outer = std::mem::take(&mut self.combined_height);
        let parsed = parse(self)?;
        self.combined_height = self.combined_height.max(outer);
        Ok(parsed)
    }

    fn count_combination(&mut self) -> Result<()> {
        self.combined_height += 1;
        if self.combined_height > COMBINED_HEIGHT_MAX {
            let what = format_args!("more than {COMBINED_HEIGHT_MAX} levels of UNIONs and joins");
            return Err(self.unsupported(what).hint("divide the query"));
        }
        Ok(())
    }

    /// Accounts for `tokens` that appear in the tree once more.
    fn count_copied(&mut self, tokens: usize) -> Result<()> {
        self.usage.copied_tokens += tokens;
        if self.usage.copied_tokens > COPIED_TOKENS_MAX {
            let what =
                format_args!("named windows or COLS that expand to more than {COPIED_TOKENS_MAX} tokens");
            return Err(self.unsupported(what));
        }
        Ok(())
    }

    fn too_deep(&self) -> Error {
        Error::text(Code::Syntax, format!("statement is nested more than {DEPTH_MAX} levels deep"))
            .at(Place::of(self.sql, self.peek().start))
    }
}

#[cfg(test)]
mod tests;
