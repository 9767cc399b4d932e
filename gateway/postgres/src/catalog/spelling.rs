//! Finds PostgreSQL's own spellings in the text of a statement, and replaces them with those of standard mode.

use std::ops::Range;

use query::parser::{LexemeKind, StandardLexer};

use super::definitions::{Definition, INFORMATION_SCHEMA, PG_CATALOG};
use super::functions::Function;
use super::names::quoted;
use super::snapshot::PUBLIC;

/// The parser refuses longer queries.
const TOKENS_MAX: usize = 1_000_000;
/// A longer call is left to standard mode.
const CALL_TOKENS_MAX: usize = 64;
/// No name that matters here is longer.
const WORD_BYTES_MAX: usize = 40;
/// The functions that are called without parentheses, except `user`, which is also the name of many columns.
const SESSION_WORDS: [&str; 5] =
    ["current_user", "session_user", "current_role", "current_catalog", "current_schema"];
const ALIAS_TYPES: [&str; 5] = ["regclass", "regtype", "regnamespace", "regrole", "regproc"];
/// The collations that order text by its bytes, as standard mode does.
const BYTE_COLLATIONS: [&str; 4] = ["default", "C", "POSIX", "ucs_basic"];
/// The words after which a name with parentheses is that of a table.
const BEFORE_TABLES: [&str; 7] = ["into", "table", "stable", "exists", "using", "copy", "view"];
/// The tables of `information_schema` that standard mode has too.
const ENGINE_TABLES: [&str; 3] = ["schemata", "tables", "columns"];

/// Whether the statement may need this module. It reads each token once and allocates nothing.
pub(super) fn is_of_interest(sql: &str) -> bool {
    let mut buffers = [[0; WORD_BYTES_MAX]; 2];
    let (mut previous, mut before_previous, mut is_insert) = ("", "", false);
    for lexeme in StandardLexer::new(sql, 0) {
        let text = sql.get(lexeme.start..lexeme.end).unwrap_or_default();
        let [buffer, previous_buffer] = &mut buffers;
        let is_name = matches!(lexeme.kind, LexemeKind::Word | LexemeKind::QuotedName);
        let found = match if is_name { lowered(text, buffer) } else { text } {
            "insert" if previous.is_empty() => {
                is_insert = true;
                false
            }
            // The rest is data.
            "values" if is_insert => return false,
            "(" => Function::is_system(lowered(previous, previous_buffer)),
            "from" => before_previous == "(" && previous.eq_ignore_ascii_case("select"),
            "." => before_previous == ".",
            "collate" | "operator" | "user" | PUBLIC | INFORMATION_SCHEMA => true,
            "name" | "oid" | "char" => previous == "::",
            word => word.starts_with("pg_") || SESSION_WORDS.contains(&word) || ALIAS_TYPES.contains(&word),
        };
        if found {
            return true;
        }
        (before_previous, previous) = (previous, text);
    }
    false
}

/// A word without quotes and in lower case, or nothing if it is long.
fn lowered<'a>(text: &str, buffer: &'a mut [u8]) -> &'a str {
    let text = text.trim_matches('"');
    let Some(word) = buffer.get_mut(..text.len()) else { return "" };
    word.copy_from_slice(text.as_bytes());
    word.make_ascii_lowercase();
    str::from_utf8(word).unwrap_or_default()
}

struct Token {
    /// A name as PostgreSQL compares it, or a symbol. Empty for a literal.
    text: String,
    kind: LexemeKind,
    range: Range<usize>,
}

/// What a query uses of the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    Nothing,
    /// Functions, or a name that may be that of a system table.
    Optional,
    /// A table that standard mode has too.
    Shared,
    /// A table that only this module has.
    Required,
}

/// A call of a system function.
pub(super) struct SystemCall {
    pub range: Range<usize>,
    pub name: String,
    /// Whether it is a whole item of a select list, without an alias.
    pub names_column: bool,
}

/// The tokens of a statement, up to the rows of an INSERT.
pub(super) struct Tokens<'a> {
    sql: &'a str,
    tokens: Vec<Token>,
}

impl<'a> Tokens<'a> {
    pub fn new(sql: &'a str) -> Self {
        Self::read(sql, false)
    }

    /// With the rows of an INSERT too, if `with_rows` is set.
    pub fn read(sql: &'a str, with_rows: bool) -> Self {
        let mut tokens = Vec::<Token>::new();
        for lexeme in StandardLexer::new(sql, 0).take(TOKENS_MAX) {
            let range = lexeme.start..lexeme.end;
            let written = sql.get(range.clone()).unwrap_or_default();
            let text = match lexeme.kind {
                LexemeKind::Word => written.to_ascii_lowercase(),
                LexemeKind::QuotedName => written.trim_matches('"').to_owned(),
                LexemeKind::Symbol(_) | LexemeKind::Semicolon => written.to_owned(),
                _ => String::new(),
            };
            if !with_rows && text == "values" && tokens.first().is_some_and(|first| first.text == "insert") {
                break;
            }
            tokens.push(Token { text, kind: lexeme.kind, range });
        }
        Self { sql, tokens }
    }

    /// The name or symbol at `index`.
    fn text(&self, index: usize) -> &str {
        self.tokens.get(index).map_or("", |token| token.text.as_str())
    }

    /// The keyword or symbol at `index`.
    fn word(&self, index: usize) -> &str {
        let token = self.tokens.get(index).filter(|token| token.kind != LexemeKind::QuotedName);
        token.map_or("", |token| token.text.as_str())
    }

    fn before(&self, index: usize) -> &str {
        self.word(index.wrapping_sub(1))
    }

    fn is_name(&self, index: usize) -> bool {
        self.tokens
            .get(index)
            .is_some_and(|token| matches!(token.kind, LexemeKind::Word | LexemeKind::QuotedName))
    }

    /// Whether the token qualifies the name that follows it.
    fn qualifies(&self, index: usize) -> bool {
        self.is_name(index) && self.word(index + 1) == "." && self.is_name(index + 2)
    }

    /// The bytes from the token `first` to the token `last`.
    fn range(&self, first: usize, last: usize) -> Range<usize> {
        let start = self.tokens.get(first).map_or(self.sql.len(), |token| token.range.start);
        start..self.tokens.get(last).map_or(self.sql.len(), |token| token.range.end)
    }

    pub fn first_word(&self) -> &str {
        self.word(0)
    }

    /// The statement without PostgreSQL's spellings. `public` becomes `public_schema`, and `catalog` is the name that
    /// may precede a schema.
    pub fn normalized(&self, public_schema: Option<&str>, catalog: &str) -> String {
        // A table or alias can be called `public` too.
        let has_public_table = (0..self.tokens.len()).any(|index| {
            self.text(index) == PUBLIC
                && self.word(index + 1) != "."
                && matches!(self.before(index), "from" | "join")
        });
        let (mut edits, mut index) = (Vec::new(), 0);
        while index < self.tokens.len() {
            let edit = match self.text(index) {
                PUBLIC if self.qualifies(index) && !has_public_table => match public_schema {
                    // Extensions such as TimescaleDB put their functions there.
                    Some(schema) if !self.is_call(index) => Some((index, quoted(schema))),
                    _ => Some((index + 1, String::new())),
                },
                // A new database of that name would take `public` away from every connection.
                PUBLIC if self.word(0) == "create" && self.word(1) == "schema" => {
                    public_schema.map(|schema| (index, quoted(schema)))
                }
                // `plant.public.meters`, also while another database is current.
                name if public_schema == Some(name) && self.text(index + 2) == PUBLIC => {
                    self.replacement(index, name)
                }
                _ => self.replacement(index, catalog),
            };
            if let Some((last, replacement)) = edit {
                edits.push((self.range(index, last), replacement));
                index = last;
            }
            index += 1;
        }
        edited(self.sql, edits)
    }

    /// Whether the qualified name at `index` is that of a function.
    fn is_call(&self, index: usize) -> bool {
        self.word(index + 3) == "(" && !BEFORE_TABLES.contains(&self.before(index))
    }

    /// The last token of a spelling that starts at `index`, and what replaces it.
    fn replacement(&self, index: usize, catalog: &str) -> Option<(usize, String)> {
        let past_schema = |index: usize| if self.text(index) == PG_CATALOG { index + 2 } else { index };
        match self.text(index) {
            PG_CATALOG if self.qualifies(index) => Some((index + 1, String::new())),
            "collate" if self.word(index) == "collate" => {
                let name = past_schema(index + 1);
                BYTE_COLLATIONS.contains(&self.text(name)).then(|| (name, String::new()))
            }
            // The parser needs a select list, which EXISTS ignores.
            "select" if self.word(index + 1) == "from" && self.word(index.wrapping_sub(2)) == "exists" => {
                Some((index, "SELECT 1".to_owned()))
            }
            "operator" if self.word(index + 1) == "(" => {
                let operator = past_schema(index + 2);
                let is_symbol = matches!(self.tokens.get(operator)?.kind, LexemeKind::Symbol(_));
                (is_symbol && self.word(operator + 1) == ")")
                    .then(|| (operator + 1, format!(" {} ", self.text(operator))))
            }
            name if name == catalog && self.qualifies(index) && self.qualifies(index + 2) => {
                matches!(self.before(index), "from" | "join" | "into").then(|| (index + 1, String::new()))
            }
            _ => None,
        }
    }

    pub fn usage(&self) -> Usage {
        let has_from = (0..self.tokens.len()).any(|index| self.word(index) == "from");
        let usages = (0..self.tokens.len()).map(|index| {
            let is_qualified = self.before(index) == ".";
            let schema = is_qualified.then(|| self.text(index.wrapping_sub(2)));
            let name = self.text(index);
            match Definition::find(schema, name) {
                Some(_) if ENGINE_TABLES.contains(&name) => Usage::Shared,
                Some(_) if is_qualified || matches!(self.before(index), "from" | "join") => Usage::Required,
                Some(_) => Usage::Optional,
                None if self.system_call(index).is_some() || ALIAS_TYPES.contains(&name) => Usage::Optional,
                None if !has_from && (self.word(index) == "user" || self.before(index) == "::") => {
                    Usage::Optional
                }
                None => Usage::Nothing,
            }
        });
        usages.max().unwrap_or(Usage::Nothing)
    }

    /// The last token of the call of a system function that starts at `index`.
    fn system_call(&self, index: usize) -> Option<usize> {
        if matches!(self.before(index), "." | "as") || !Function::is_system(self.text(index)) {
            return None;
        }
        if self.word(index + 1) != "(" {
            return SESSION_WORDS.contains(&self.word(index)).then_some(index);
        }
        let mut depth = 0_usize;
        (index + 1..self.tokens.len()).take(CALL_TOKENS_MAX).find(|&last| {
            match self.word(last) {
                "(" => depth += 1,
                ")" => depth = depth.saturating_sub(1),
                _ => {}
            }
            depth == 0
        })
    }

    /// The calls of system functions that are inside no other one.
    pub fn system_calls(&self) -> Vec<SystemCall> {
        let (mut calls, mut index) = (Vec::new(), 0);
        // For the current parentheses and those around them: whether they are in a select list.
        let (mut in_list, mut outer) = (false, Vec::new());
        while index < self.tokens.len() {
            match self.word(index) {
                "(" | "[" => outer.push(std::mem::take(&mut in_list)),
                ")" | "]" => in_list = outer.pop().unwrap_or_default(),
                "select" => in_list = true,
                "from" if self.before(index) == "distinct" => {}
                "from" | "where" | "group" | "order" => in_list = false,
                _ => {}
            }
            if let Some(last) = self.system_call(index) {
                let starts_item = matches!(self.before(index), "select" | "distinct" | ",");
                let ends_item = last + 1 == self.tokens.len()
                    || matches!(self.word(last + 1), "," | ")" | ";" | "from" | "where" | "union" | "limit");
                let (range, name) = (self.range(index, last), self.text(index).to_owned());
                calls.push(SystemCall { range, name, names_column: in_list && starts_item && ends_item });
                index = last;
            }
            index += 1;
        }
        calls
    }
}

/// `sql` with each range replaced. Shorter text is padded, so that errors point at the same places.
pub(super) fn edited(sql: &str, edits: Vec<(Range<usize>, String)>) -> String {
    let (mut text, mut copied) = (String::with_capacity(sql.len()), 0);
    for (range, replacement) in edits {
        text.push_str(sql.get(copied..range.start).unwrap_or_default());
        text.extend(std::iter::repeat_n(' ', range.len().saturating_sub(replacement.len())));
        text.push_str(&replacement);
        copied = range.end;
    }
    text + sql.get(copied..).unwrap_or_default()
}
