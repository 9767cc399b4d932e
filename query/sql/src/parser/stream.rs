//! CREATE, DROP, PAUSE and RESUME STREAM.
//!
//! This file reads the form of TDengine up to 3.3.6, in which streams are stored. Its modules translate the trigger
//! syntax of later releases into that form.

mod draft;
mod options;
mod output;
mod select;
mod translation;
mod trigger;

use model::stream::Trigger;
use model::{Code, DurationLiteral, Error, Place, Result, SqlDialect};

use super::no_effect::NoEffect;
use super::types::TypePlace;
use super::{NameKind, Parser, parse_all};
use crate::ast::{CreateStream, Expr, Query, SetExpr, StreamStatement, StreamTag, any};
use crate::lexer::{Token, TokenKind};

pub(super) use draft::Draft;

const FORM: &str = "write CREATE STREAM name [TRIGGER AT_ONCE | WINDOW_CLOSE | MAX_DELAY 5s] [WATERMARK 10s] \
    [IGNORE EXPIRED 0|1] [IGNORE UPDATE 0|1] [FILL_HISTORY 0|1] INTO stable [TAGS (..)] [SUBTABLE(..)] \
    AS SELECT .. FROM table [PARTITION BY ..] [INTERVAL(1m)]";

const SQL_BYTES_MAX: usize = 48 << 10;
const MAX_DELAY_MIN_NS: i64 = 5_000_000_000;

/// Parses the stored statement of a stream.
pub fn parse_create_stream(sql: &str) -> Result<CreateStream> {
    parse_all(sql, SqlDialect::Tdengine, Parser::create_stream)
}

/// The options that were written.
#[derive(Default)]
struct Options {
    trigger: Option<Trigger>,
    watermark_ns: Option<i64>,
    delete_mark_ns: Option<i64>,
    ignore_expired: Option<bool>,
    ignore_update: Option<bool>,
    fill_history: Option<bool>,
}

impl Parser<'_> {
    /// A statement on a stream or a materialized view, if one begins here.
    pub(super) fn stream_statement(&mut self) -> Result<Option<StreamStatement>> {
        if !self.is_word(self.peek_at(1), "STREAM") {
            return self.materialized_view_statement();
        }
        let statement = if self.at_word("CREATE") {
            self.switch_to_dialect()?;
            StreamStatement::Create(Box::new(self.create_stream_in_any_form()?))
        } else if self.take_words(&["DROP", "STREAM"]) {
            StreamStatement::Drop { if_exists: self.if_exists()?, name: self.object_name(NameKind::Topic)? }
        } else if self.take_words(&["PAUSE", "STREAM"]) || self.take_words(&["STOP", "STREAM"]) {
            StreamStatement::Pause { if_exists: self.if_exists()?, name: self.object_name(NameKind::Topic)? }
        } else if self.take_words(&["RESUME", "STREAM"]) || self.take_words(&["START", "STREAM"]) {
            let if_exists = self.if_exists()?;
            let ignore_untreated = self.take_words(&["IGNORE", "UNTREATED"]);
            StreamStatement::Resume { if_exists, ignore_untreated, name: self.object_name(NameKind::Topic)? }
        } else {
            return Ok(None);
        };
        Ok(Some(statement))
    }

    /// A stream is defined in the TDengine dialect. In standard mode, the text must mean the same in both.
    fn switch_to_dialect(&mut self) -> Result<()> {
        if self.dialect == SqlDialect::Tdengine {
            return Ok(());
        }
        let differs = |token: &&Token| {
            let text = self.text_of(**token);
            text.starts_with('"') || (token.kind == TokenKind::Text && text.contains('\\'))
        };
        if let Some(token) = self.tokens.iter().find(differs) {
            return Err(self
                .unsupported_at("double quotes or backslashes in CREATE STREAM in standard mode", *token)
                .hint("streams use the TDengine dialect: run SET sql_dialect = 'tdengine' first"));
        }
        *self = Self::new(self.sql);
        Ok(())
    }

    fn create_stream_in_any_form(&mut self) -> Result<CreateStream> {
        let (first, start) = (self.peek(), self.next);
        self.next += 2;
        let if_not_exists = self.if_not_exists()?;
        let name = self.object_name(NameKind::Topic)?;
        if self.at_trigger() {
            return self.translate_stream(first, if_not_exists, name);
        }
        self.next = start;
        self.create_stream()
    }

    fn create_stream(&mut self) -> Result<CreateStream> {
        let start = self.peek().start;
        self.expect_word("CREATE")?;
        self.expect_word("STREAM")?;
        let if_not_exists = self.if_not_exists()?;
        if self.peek_at(1).kind == TokenKind::Dot {
            return Err(self
                .unsupported("a database in the name of a stream")
                .hint("in this form of the statement, write only the stream's name"));
        }
        let name = self.name(NameKind::Topic)?;
        self.refuse_notify()?;
        let options = self.stream_options()?;
        self.expect_word("INTO").map_err(|error| error.hint(FORM))?;
        let target = self.object_name(NameKind::Table)?;
        let (columns, has_composite_key) = self.target_columns()?;
        let tags = self.clause("TAGS", |p| p.comma_separated(Self::stream_tag))?.unwrap_or_default();
        let subtable = self.clause("SUBTABLE", Self::expr)?;
        self.expect_word("AS").map_err(|error| error.hint(FORM))?;
        let query = self.query()?;
        self.ignore_stream_options(&options, &query);
        let sql = self.source_from(start);
        check_stream_length(sql.len())?;
        Ok(CreateStream {
            if_not_exists,
            name,
            trigger: if has_window(&query) {
                options.trigger.unwrap_or(Trigger::WindowClose)
            } else {
                Trigger::AtOnce
            },
            watermark_ns: options.watermark_ns.unwrap_or(0),
            ignore_expired: options.ignore_expired.unwrap_or(false),
            ignore_update: options.ignore_update.unwrap_or(true),
            fill_history: options.fill_history.unwrap_or(false),
            target,
            columns,
            has_composite_key,
            tags,
            subtable,
            query,
            sql: sql.to_owned(),
            translation: None,
        })
    }

    /// Looks ahead for `NOTIFY('url'`, because the query would take the word for an alias.
    fn refuse_notify(&self) -> Result<()> {
        let found = self.tokens.windows(3).find_map(|tokens| match *tokens {
            [word, open, url] if open.kind == TokenKind::LeftParen && url.kind == TokenKind::Text => {
                self.is_word(word, "NOTIFY").then_some(word)
            }
            _ => None,
        });
        found.map_or(Ok(()), |word| {
            Err(self
                .unsupported_at("NOTIFY in CREATE STREAM", word)
                .hint("create a topic on the target, and an integration that forwards it"))
        })
    }

    fn stream_options(&mut self) -> Result<Options> {
        let mut options = Options::default();
        loop {
            let first = self.peek();
            let is_repeated = if self.take_word("TRIGGER") {
                options.trigger.replace(self.trigger()?).is_some()
            } else if self.take_word("WATERMARK") {
                options.watermark_ns.replace(self.stream_duration_ns()?).is_some()
            } else if self.take_word("DELETE_MARK") {
                options.delete_mark_ns.replace(self.stream_duration_ns()?).is_some()
            } else if self.take_words(&["IGNORE", "EXPIRED"]) {
                options.ignore_expired.replace(self.stream_flag()?).is_some()
            } else if self.take_words(&["IGNORE", "UPDATE"]) {
                options.ignore_update.replace(self.stream_flag()?).is_some()
            } else if self.take_word("FILL_HISTORY") {
                let fills = self.stream_flag()?;
                // History is always processed in the background.
                self.take_word("ASYNC");
                options.fill_history.replace(fills).is_some()
            } else {
                return Ok(options);
            };
            if is_repeated {
                let error = self.invalid_stream_option(first, "an option is given twice");
                return Err(error.hint("write each option once"));
            }
        }
    }

    fn ignore_stream_options(&mut self, options: &Options, query: &Query) {
        let is_windowed = has_window(query);
        if options.ignore_expired == Some(true) && has_counter(query) {
            self.ignore("IGNORE EXPIRED 1", NoEffect::StreamCounters);
        }
        if options.ignore_update == Some(true) {
            self.ignore("IGNORE UPDATE 1", NoEffect::StreamUpdates);
        }
        if options.delete_mark_ns.is_some_and(|ns| ns > 0) {
            self.ignore("DELETE_MARK", NoEffect::StreamState);
        }
        if !is_windowed && !matches!(options.trigger, None | Some(Trigger::AtOnce)) {
            self.ignore("TRIGGER", NoEffect::StreamWithoutWindow);
        }
        if !is_windowed && options.watermark_ns.is_some_and(|ns| ns > 0) {
            self.ignore("WATERMARK", NoEffect::StreamWithoutWindow);
        }
    }

    fn trigger(&mut self) -> Result<Trigger> {
        if self.take_word("AT_ONCE") {
            return Ok(Trigger::AtOnce);
        }
        if self.take_word("WINDOW_CLOSE") {
            return Ok(Trigger::WindowClose);
        }
        if self.take_word("MAX_DELAY") {
            let token = self.peek();
            let ns = self.stream_duration_ns()?;
            if ns < MAX_DELAY_MIN_NS {
                let error = self.invalid_stream_option(token, "MAX_DELAY must be at least 5s");
                return Err(error.hint("use TRIGGER AT_ONCE for earlier results"));
            }
            return Ok(Trigger::MaxDelay { ns });
        }
        match ["FORCE_WINDOW_CLOSE", "CONTINUOUS_WINDOW_CLOSE"].into_iter().find(|word| self.at_word(word)) {
            Some(word) => Err(self.unsupported(format_args!("TRIGGER {word}")).hint(FORM)),
            None => Err(self.unexpected().hint("the triggers are AT_ONCE, WINDOW_CLOSE and MAX_DELAY 5s")),
        }
    }

    fn stream_duration_ns(&mut self) -> Result<i64> {
        let token = self.peek();
        let text = self.text_of(token);
        let ns = match token.kind {
            TokenKind::Integer if text == "0" => Some(0),
            TokenKind::Duration => DurationLiteral::parse(text)
                .and_then(|duration| duration.count.checked_mul(duration.unit.fixed_ns()?)),
            _ => return Err(self.unexpected().hint("write a duration with its unit, such as 10s")),
        };
        self.bump();
        ns.ok_or_else(|| {
            self.invalid_stream_option(token, "the duration is too long or has no fixed length")
                .hint("use a unit up to weeks, and less than 292 years")
        })
    }

    fn stream_flag(&mut self) -> Result<bool> {
        const HINT: &str = "write 0 or 1";
        let token = self.peek();
        match self.integer().map_err(|error| error.hint(HINT))? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(self.invalid_stream_option(token, "the value is out of range").hint(HINT)),
        }
    }

    fn invalid_stream_option(&self, token: Token, detail: &str) -> Error {
        Error::with(Code::StreamOptionInvalid, detail).at(Place::of(self.sql, token.start))
    }

    /// `[(ts, key [COMPOSITE KEY], ..)]`. Also returns whether the key is marked.
    fn target_columns(&mut self) -> Result<(Vec<String>, bool)> {
        let (mut columns, mut has_key) = (Vec::new(), false);
        if !self.take(TokenKind::LeftParen) {
            return Ok((columns, has_key));
        }
        loop {
            columns.push(self.name(NameKind::Column)?);
            let mark = self.peek();
            if self.take_words(&["COMPOSITE", "KEY"]) || self.take_words(&["PRIMARY", "KEY"]) {
                if columns.len() != 2 {
                    return Err(Error::of(Code::KeyPosition).at(Place::of(self.sql, mark.start)));
                }
                has_key = true;
            }
            if !self.take(TokenKind::Comma) {
                break;
            }
        }
        self.expect(TokenKind::RightParen)
            .map_err(|error| error.hint("list only the names of the columns"))?;
        Ok((columns, has_key))
    }

    /// `name [type [COMMENT 'text']]`
    fn stream_tag(&mut self) -> Result<StreamTag> {
        let at = self.spot(self.peek());
        let name = self.name(NameKind::Column)?;
        let data_type =
            if self.at(TokenKind::Word) { Some(self.written_type(TypePlace::Tag)?) } else { None };
        self.stream_tag_comment()?;
        if self.at_word("AS") {
            return Err(self
                .unsupported("an expression in the TAGS of a stream")
                .hint("give the expression the tag's name in the query: PARTITION BY expression AS name"));
        }
        Ok(StreamTag { name, data_type, at })
    }

    fn stream_tag_comment(&mut self) -> Result<()> {
        if self.take_word("COMMENT") && !self.string()?.is_empty() {
            self.ignore("COMMENT", NoEffect::TagComment);
        }
        Ok(())
    }
}

fn check_stream_length(bytes: usize) -> Result<()> {
    if bytes > SQL_BYTES_MAX {
        let detail = format!("{bytes} bytes, at most {SQL_BYTES_MAX} are allowed for a stream");
        return Err(
            Error::with(Code::SqlTooLong, detail).hint("shorten it, or split it into several streams")
        );
    }
    Ok(())
}

fn has_counter(query: &Query) -> bool {
    let SetExpr::Select(select) = &query.body else { return false };
    let is_counter = |part: &Expr| match part {
        Expr::Function { name, .. } => {
            matches!(name.as_str(), "increase" | "rate" | "consumption" | "counter_event")
        }
        _ => false,
    };
    select.expressions().into_iter().any(|expr| any(expr, is_counter))
}

fn has_window(query: &Query) -> bool {
    match &query.body {
        SetExpr::Select(select) => select.window.is_some(),
        SetExpr::Nested(inner) => has_window(inner),
        SetExpr::Union { .. } | SetExpr::Standard(_) => false,
    }
}
