//! Window clauses: INTERVAL, SESSION, STATE_WINDOW, EVENT_WINDOW, COUNT_WINDOW and EXTERNAL_WINDOW.

use model::{Code, DurationLiteral, Error, Place, Result};

use super::expr::Tree;
use super::{NameKind, Parser};
use crate::ast::{TrueFor, Window, WindowDuration};
use crate::lexer::{TokenKind, unquote_text};

impl Parser<'_> {
    pub(super) fn window(&mut self) -> Result<Option<Window>> {
        let word = self.text_of(self.peek()).to_ascii_uppercase();
        let rest = match word.as_str() {
            "INTERVAL" => Self::interval,
            "SESSION" => Self::session,
            "STATE_WINDOW" => Self::state_window,
            "EVENT_WINDOW" => Self::event_window,
            "COUNT_WINDOW" => Self::count_window,
            "EXTERNAL_WINDOW" => Self::external_window,
            "ANOMALY_WINDOW" => {
                return Err(self.unsupported(word).hint("describe the anomaly with EVENT_WINDOW"));
            }
            _ => return Ok(None),
        };
        self.bump();
        rest(self).map(Some)
    }

    /// Takes CLOSED LEFT after an INTERVAL and its SLIDING.
    pub(super) fn closed_left(&mut self, window: Option<&Window>) -> bool {
        matches!(window, Some(Window::Interval { closes_right: false, .. }))
            && self.take_words(&["CLOSED", "LEFT"])
    }

    fn interval(&mut self) -> Result<Window> {
        self.expect(TokenKind::LeftParen).map_err(|e| e.hint("write INTERVAL(1m)"))?;
        let interval = self.window_duration()?;
        let offset = self.after_comma(|p| {
            if p.take_word("AUTO") { Ok(WindowDuration::Auto) } else { p.window_duration() }
        })?;
        self.expect(TokenKind::RightParen)?;
        let closes_right = self.take_words(&["CLOSED", "RIGHT"]);
        let sliding = self.clause("SLIDING", Self::window_duration)?;
        let closes_right = closes_right || self.take_words(&["CLOSED", "RIGHT"]);
        self.refuse_word(
            "WATERMARK",
            "WATERMARK in a query",
            "it is an option of CREATE STREAM, before INTO",
        )?;
        Ok(Window::Interval { interval, offset, sliding, closes_right })
    }

    fn session(&mut self) -> Result<Window> {
        self.in_parentheses(|p| {
            let column = p.expr()?;
            p.expect(TokenKind::Comma).map_err(|e| e.hint("write SESSION(ts, 10s)"))?;
            Ok(Window::Session { column, gap: p.window_duration()? })
        })
    }

    fn state_window(&mut self) -> Result<Window> {
        self.expect(TokenKind::LeftParen)?;
        let Tree { expr, height } = self.bits()?;
        self.tallest = self.tallest.max(height);
        let second = self.peek_at(1);
        let is_key = matches!(second.kind, TokenKind::Word | TokenKind::Quoted | TokenKind::LeftParen);
        if self.at(TokenKind::Comma) && is_key {
            return Err(self
                .unsupported_at("several keys in STATE_WINDOW", second)
                .hint("combine them in one expression, such as CONCAT_WS(',', a, CAST(b AS VARCHAR(20)))"));
        }
        let mut extend = self.after_comma(|p| p.whole_number(0))?;
        let mut zeroth = self.after_comma(Self::expr)?;
        self.expect(TokenKind::RightParen)
            .map_err(|e| e.hint("a condition needs its own parentheses, as in STATE_WINDOW((v > 1))"))?;
        if extend.is_none() {
            extend = self.clause("EXTEND", |p| p.whole_number(0))?;
        }
        if zeroth.is_none() {
            let state = |p: &mut Self| if p.take_word("NO_ZEROTH") { Ok(None) } else { p.expr().map(Some) };
            zeroth = self.clause("ZEROTH_STATE", state)?.flatten();
        }
        Ok(Window::State { expr, extend, zeroth, true_for: self.clause("TRUE_FOR", Self::true_for)? })
    }

    pub(super) fn event_window(&mut self) -> Result<Window> {
        let mut condition = |edge| {
            self.expect_word(edge)
                .and_then(|()| self.expect_word("WITH"))
                .map_err(|e| e.hint("write EVENT_WINDOW START WITH condition END WITH condition"))?;
            if edge == "START" && self.at_list() {
                return Err(self.unsupported("several conditions in START WITH").hint("join them with OR"));
            }
            self.expr()
        };
        let (start, end) = (condition("START")?, condition("END")?);
        Ok(Window::Event { start, end, true_for: self.clause("TRUE_FOR", Self::true_for)? })
    }

    /// Whether the next token opens parentheses that directly hold a comma, and no subquery.
    fn at_list(&self) -> bool {
        if !self.at(TokenKind::LeftParen) || self.is_word(self.peek_at(1), "SELECT") {
            return false;
        }
        let mut depth = 0_usize;
        for token in self.tokens.iter().skip(self.next) {
            match token.kind {
                TokenKind::LeftParen => depth += 1,
                TokenKind::RightParen if depth == 1 => break,
                TokenKind::RightParen => depth -= 1,
                TokenKind::Comma if depth == 1 => return true,
                _ => {}
            }
        }
        false
    }

    fn count_window(&mut self) -> Result<Window> {
        self.in_parentheses(|p| {
            let size = p.whole_number(2)?;
            let has_slide = !matches!(p.peek_at(1).kind, TokenKind::Word | TokenKind::Quoted);
            let slide = if has_slide { p.after_comma(|p| p.whole_number(1))? } else { None };
            let columns = p.after_comma(|p| p.comma_separated(|p| Ok(p.column_ref()?.expr)))?;
            Ok(Window::Count { size, slide, columns: columns.unwrap_or_default() })
        })
    }

    fn external_window(&mut self) -> Result<Window> {
        let window = self.in_parentheses(|p| {
            let (query, _) = p.subquery()?;
            p.take_word("AS");
            Ok(Window::External { query, alias: p.name(NameKind::Table)? })
        })?;
        self.refuse_word("FILL", "FILL after EXTERNAL_WINDOW", "use INTERVAL with FILL").map(|()| window)
    }

    /// `d`, `COUNT n`, `d AND COUNT n` or `d OR COUNT n`.
    pub(super) fn true_for(&mut self) -> Result<TrueFor> {
        if self.at(TokenKind::Minus) {
            return Err(Error::of(Code::TrueForNegative).at(Place::of(self.sql, self.peek().start)));
        }
        self.refuse_edge_condition(0)?;
        let duration = if self.at_word("COUNT") { None } else { Some(self.window_duration()?) };
        let needs_both = self.take_word("AND");
        let mut rows = None;
        if duration.is_none() || needs_both || self.take_word("OR") {
            self.expect_word("COUNT")?;
            rows = Some(self.whole_number(1)?);
        }
        if self.at(TokenKind::Comma) {
            self.refuse_edge_condition(1)?;
        }
        Ok(TrueFor { duration, rows, needs_both })
    }

    fn refuse_edge_condition(&self, ahead: usize) -> Result<()> {
        let token = self.peek_at(ahead);
        if self.is_word(token, "START") || self.is_word(token, "END") {
            return Err(self
                .unsupported_at("START and END in TRUE_FOR", token)
                .hint("give one duration or COUNT for the whole window"));
        }
        Ok(())
    }

    /// An integer without a sign, clipped to 63 bits. An unbound `?` yields `stand_in`.
    fn whole_number(&mut self, stand_in: u64) -> Result<i64> {
        Ok(i64::try_from(self.count_or(stand_in)?).unwrap_or(i64::MAX))
    }

    pub(super) fn window_duration(&mut self) -> Result<WindowDuration> {
        if self.at_parameter() {
            return self.duration_parameter();
        }
        let token = self.peek();
        let text = self.text_of(token);
        let duration = match token.kind {
            TokenKind::Duration => DurationLiteral::parse(text).map(WindowDuration::Literal),
            TokenKind::Text => DurationLiteral::parse(unquote_text(text).trim()).map(WindowDuration::Literal),
            TokenKind::Integer => text.parse().ok().map(WindowDuration::Ticks),
            _ => None,
        };
        let duration = duration.ok_or_else(|| self.unexpected())?;
        self.bump();
        Ok(duration)
    }
}
