//! The text of a translated statement.
//!
//! It consists of fixed words, quoted names and whole tokens of the typed statement, so a string or a name is never
//! read as anything else.

use model::Result;

use super::Parser;
use super::translation::Span;
use super::trigger::Key;
use crate::lexer::{Token, TokenKind, is_word_byte};

/// The placeholders of a window, each with its replacement.
const OF_WINDOW: &[(&str, &str)] =
    &[("_twstart", "_wstart"), ("_twend", "_wend"), ("_twduration", "_wduration"), ("_twrownum", "COUNT(*)")];

const USE_BOUNDS: &str = "use _twstart or _twend";

/// The placeholders without a translation, each with its remedy.
const REFUSED: &[(&str, &str)] = &[
    ("_tcurrent_ts", USE_BOUNDS),
    ("_tgrpid", "use the keys of PARTITION BY, such as %%1"),
    ("_tidleend", USE_BOUNDS),
    ("_tidlestart", USE_BOUNDS),
    ("_tlocaltime", USE_BOUNDS),
    ("_tnext_localtime", USE_BOUNDS),
    ("_tnext_ts", USE_BOUNDS),
    ("_tprev_localtime", USE_BOUNDS),
    ("_tprev_ts", USE_BOUNDS),
];

/// A translated statement that knows where its parts were typed.
#[derive(Debug)]
pub(in crate::parser) struct Draft<'a> {
    typed: &'a str,
    text: String,
    /// Offsets in `text`, ascending, each with its offset in `typed`.
    origins: Vec<(usize, usize)>,
}

impl<'a> Draft<'a> {
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// The typed statement, and the offset in it of the token that led to the text at `offset`.
    pub(in crate::parser) fn origin(&self, offset: usize) -> (&'a str, usize) {
        let after = self.origins.partition_point(|(start, _)| *start <= offset);
        let origin = after.checked_sub(1).and_then(|index| self.origins.get(index));
        (self.typed, origin.map_or(0, |(_, typed)| *typed))
    }
}

/// Appends to a [`Draft`].
pub(super) struct Writer<'p, 'a> {
    parser: &'p Parser<'a>,
    keys: &'p [Key],
    draft: Draft<'a>,
}

impl<'p, 'a> Writer<'p, 'a> {
    pub(super) fn new(parser: &'p Parser<'a>, keys: &'p [Key]) -> Self {
        Self { parser, keys, draft: Draft { typed: parser.sql, text: String::new(), origins: Vec::new() } }
    }

    pub(super) fn finish(self) -> Draft<'a> {
        self.draft
    }

    /// Appends text that was not typed.
    pub(super) fn text(&mut self, text: &str) {
        if !text.starts_with([',', ')']) {
            self.separate();
        }
        self.draft.text.push_str(text);
    }

    /// Appends `text` in place of `token`.
    pub(super) fn text_for(&mut self, token: Token, text: &str) {
        self.separate();
        self.push(token, text);
    }

    /// Appends tokens as they were typed.
    pub(super) fn copy(&mut self, span: &Span) {
        let (parser, mut before) = (self.parser, None);
        for token in parser.tokens_in(span) {
            self.push_after(before.replace(*token), *token, parser.text_of(*token));
        }
    }

    /// Appends tokens that may refer to the keys of PARTITION BY.
    pub(super) fn row_expression(&mut self, span: &Span) -> Result<()> {
        self.expression(span, false)
    }

    /// Appends tokens that may also refer to the window.
    pub(super) fn window_expression(&mut self, span: &Span) -> Result<()> {
        self.expression(span, true)
    }

    fn expression(&mut self, span: &Span, has_window: bool) -> Result<()> {
        let parser = self.parser;
        let mut before: Option<Token> = None;
        for token in parser.tokens_in(span) {
            let is_qualified = before.is_some_and(|before| before.kind == TokenKind::Dot);
            let text =
                if is_qualified { parser.text_of(*token) } else { self.translate(*token, has_window)? };
            self.push_after(before.replace(*token), *token, text);
        }
        Ok(())
    }

    fn translate(&self, token: Token, has_window: bool) -> Result<&'a str> {
        let parser = self.parser;
        let text = parser.text_of(token);
        if text.starts_with("%%") {
            return parser.placeholder_key(token, self.keys).map(|key| parser.text_of(key.token));
        }
        if let Some((name, hint)) = REFUSED.iter().find(|(name, _)| parser.is_word(token, name)) {
            return Err(parser.unsupported_at(format_args!("the placeholder {name}"), token).hint(*hint));
        }
        match OF_WINDOW.iter().find(|(name, _)| parser.is_word(token, name)) {
            Some((_, replacement)) if has_window => Ok(*replacement),
            Some((name, _)) => Err(parser
                .unsupported_at(format_args!("{name} outside the query"), token)
                .hint(format!("if it is meant as a column, write `{name}`"))),
            None => Ok(text),
        }
    }

    /// Keeps the blanks after `before`, because a result without an alias is named by its text.
    fn push_after(&mut self, before: Option<Token>, token: Token, text: &str) {
        let joins = |c: char| c == '`' || u8::try_from(c).is_ok_and(is_word_byte);
        match before.and_then(|before| self.draft.typed.get(before.end..token.start)) {
            None => self.separate(),
            Some("") if self.draft.text.ends_with(joins) && text.starts_with(joins) => self.separate(),
            Some(gap) if gap.bytes().all(|byte| byte.is_ascii_whitespace()) => self.draft.text.push_str(gap),
            Some(_) => self.draft.text.push(' '),
        }
        self.push(token, text);
    }

    fn push(&mut self, token: Token, text: &str) {
        self.draft.origins.push((self.draft.text.len(), token.start));
        self.draft.text.push_str(text);
    }

    fn separate(&mut self) {
        if !self.draft.text.is_empty() && !self.draft.text.ends_with('(') {
            self.draft.text.push(' ');
        }
    }
}

impl Parser<'_> {
    /// Whether the translation replaces `token`.
    pub(super) fn is_stream_placeholder(&self, token: Token) -> bool {
        self.text_of(token).starts_with("%%") || OF_WINDOW.iter().any(|(name, _)| self.is_word(token, name))
    }

    /// The key that `%%tbname` or `%%1` at `token` stands for.
    pub(super) fn placeholder_key<'k>(&self, token: Token, keys: &'k [Key]) -> Result<&'k Key> {
        let word = self.text_of(token).to_ascii_lowercase();
        Key::of_placeholder(keys, &word).ok_or_else(|| {
            self.unsupported_at(format_args!("{word} in this place"), token).hint(
                "%%trows follows FROM, %%tbname needs PARTITION BY tbname, and %%1 is the first key of PARTITION BY",
            )
        })
    }
}
