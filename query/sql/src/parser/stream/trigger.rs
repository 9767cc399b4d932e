//! The trigger of a stream: its window, its table and PARTITION BY.

use model::Result;

use super::translation::{Span, TRIGGER_FORM};
use super::{NameKind, Parser};
use crate::ast::{Expr, ObjectName, Window};
use crate::lexer::{Token, TokenKind};

/// Words that follow the name of a stream only in the trigger syntax.
#[rustfmt::skip]
const FIRST_WORDS: &[&str] = &[
    "ANOMALY_WINDOW", "COUNT_WINDOW", "EVENT_WINDOW", "FROM", "INTERVAL", "PARTITION", "PERIOD", "SESSION",
    "SLIDING", "STATE_WINDOW", "STREAM_OPTIONS", "WINDOW",
];

const USE_INTERVAL: &str = "use a window, such as INTERVAL(1h) SLIDING(1h) FROM table";

pub(super) struct WindowTrigger {
    pub(super) window: Window,
    /// The tokens that make up the window's clause in a query.
    pub(super) window_spans: Vec<Span>,
    pub(super) source: ObjectName,
    pub(super) source_span: Span,
    pub(super) keys: Vec<Key>,
}

/// A key of PARTITION BY.
pub(super) struct Key {
    pub(super) token: Token,
    pub(super) span: Span,
    pub(super) name: String,
    pub(super) is_tbname: bool,
}

impl Key {
    /// The key that the word `%%tbname` or `%%1` stands for.
    pub(super) fn of_placeholder<'k>(keys: &'k [Self], word: &str) -> Option<&'k Self> {
        match word.strip_prefix("%%")? {
            "tbname" => keys.iter().find(|key| key.is_tbname),
            number => keys.get(number.parse::<usize>().ok()?.checked_sub(1)?),
        }
    }

    /// The key that `expr` is, by its name or as a placeholder.
    pub(super) fn of_expr<'k>(keys: &'k [Self], expr: &Expr) -> Option<&'k Self> {
        match expr {
            Expr::Column { name, quoted: false, .. } if name.starts_with("%%") => {
                Self::of_placeholder(keys, name)
            }
            Expr::Column { name, .. } => keys.iter().find(|key| key.name == *name),
            _ => None,
        }
    }
}

impl Parser<'_> {
    pub(super) fn at_trigger(&self) -> bool {
        FIRST_WORDS.iter().any(|word| self.at_word(word))
    }

    pub(super) fn window_trigger(&mut self) -> Result<WindowTrigger> {
        let (window, window_spans) = self.trigger_window()?;
        self.expect_word("FROM").map_err(|error| error.hint(TRIGGER_FORM))?;
        let (source, source_span) = self.with_span(|p| p.object_name(NameKind::Table))?;
        let keys = if self.take_words(&["PARTITION", "BY"]) {
            self.comma_separated(Self::trigger_key)?
        } else {
            Vec::new()
        };
        Ok(WindowTrigger { window, window_spans, source, source_span, keys })
    }

    fn trigger_window(&mut self) -> Result<(Window, Vec<Span>)> {
        self.refuse_word("PERIOD", "the trigger PERIOD", USE_INTERVAL)?;
        self.refuse_word("SLIDING", "the trigger SLIDING without INTERVAL", USE_INTERVAL)?;
        self.refuse_word("WINDOW", "a trigger of nested windows", "create a stream for each window")?;
        if self.at_word("INTERVAL") {
            return self.interval_trigger();
        }
        if self.at_word("EVENT_WINDOW") {
            return self.event_trigger();
        }
        let first = self.peek();
        match self.with_span(Self::window)? {
            (Some(Window::Count { size: 1, .. }), _) => {
                Err(self.unsupported_at("COUNT_WINDOW(1)", first).hint(
                    "for a result of each row, write CREATE STREAM name INTO stable AS SELECT .. FROM table",
                ))
            }
            (Some(window), span) => Ok((window, vec![span])),
            (None, _) => Err(self.unexpected().hint(TRIGGER_FORM)),
        }
    }

    fn interval_trigger(&mut self) -> Result<(Window, Vec<Span>)> {
        let ((interval, offset), span) = self.with_span(|p| {
            p.bump();
            p.in_parentheses(|p| Ok((p.window_duration()?, p.after_comma(Self::window_duration)?)))
        })?;
        let (sliding, sliding_span) = self.with_span(|p| {
            p.clause("SLIDING", |p| {
                let step = p.window_duration()?;
                if p.at(TokenKind::Comma) {
                    let hint = "give the offset to the window, as in INTERVAL(1h, 15m) SLIDING(1h)";
                    return Err(p.unsupported_at("an offset in SLIDING", p.peek_at(1)).hint(hint));
                }
                Ok(step)
            })
        })?;
        let mut spans = vec![span];
        // A query's SLIDING takes no months or years, and this one is its default.
        if sliding != Some(interval) {
            spans.push(sliding_span);
        }
        Ok((Window::Interval { interval, offset, sliding, closes_right: false }, spans))
    }

    /// A query has the same clause without the parentheses.
    fn event_trigger(&mut self) -> Result<(Window, Vec<Span>)> {
        let (_, word) = self.with_span(|p| Ok(p.bump()))?;
        self.expect(TokenKind::LeftParen)
            .map_err(|error| error.hint("write EVENT_WINDOW(START WITH condition END WITH condition)"))?;
        let (window, conditions) = self.with_span(Self::event_window)?;
        self.expect(TokenKind::RightParen)?;
        let (_, minimum) = self.with_span(|p| p.clause("TRUE_FOR", Self::true_for))?;
        Ok((window, vec![word, conditions, minimum]))
    }

    fn trigger_key(&mut self) -> Result<Key> {
        let token = self.peek();
        match self.with_span(Self::expr)? {
            (Expr::Column { name, quoted, .. }, span) if span.len() == 1 => {
                Ok(Key { token, span, is_tbname: !quoted && name == "tbname", name })
            }
            _ => Err(self
                .unsupported_at("an expression in the PARTITION BY of a trigger", token)
                .hint("list tbname or tags, or put the window and PARTITION BY into the query")),
        }
    }
}
