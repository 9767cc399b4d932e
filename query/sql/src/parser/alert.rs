//! CREATE, DROP, PAUSE, SILENCE and RESUME ALERT.

use std::collections::BTreeSet;

use model::alert::{HoldKind, TOPIC_PREFIX};
use model::rules::Severity;
use model::{Code, DurationLiteral, Error, Result, SqlDialect};

use super::{NameKind, Parser};
use crate::ast::{AlertHours, AlertSelect, At, CreateAlert, HoldEnd, RuleStatement};
use crate::lexer::{Token, TokenKind};

const USAGE: &str = "write CREATE ALERT name ON table WHEN condition [FOR 5m] [CLEAR WHEN condition] [SEVERITY MAJOR] [NOTIFY integration]";
const QUERY_USAGE: &str = "write CREATE ALERT name EVERY 1m [KEY (column, ..)] [WHEN condition CLEAR WHEN condition] [FOR 5m] [SEVERITY MAJOR] [NOTIFY integration] AS SELECT ..";
const HOURS_USAGE: &str = "write BETWEEN '08:00' AND '18:00' [TIME ZONE 'Europe/Madrid']";
const ACTIVITY_EVENTS: &[&str] = &["WITH", "ACTIVITY", "EVENTS"];
const CLEAR_WHEN: &[&str] = &["CLEAR", "WHEN"];
const DURATION_MS_MAX: u64 = 366 * 86_400_000;
const EVERY_MS_MIN: u64 = 1_000;
const DAY_MINUTES: u16 = 1_440;
/// An operand follows these words, so a SEVERITY or NOTIFY after one is a column.
#[rustfmt::skip]
const OPERATORS: &[&str] = &[
    "AND", "BETWEEN", "CASE", "CONTAINS", "ELSE", "FROM", "ILIKE", "LIKE", "MATCH", "NMATCH", "NOT", "OR", "REGEXP", "THEN",
    "WHEN",
];

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn alert_statement(&mut self) -> Result<Option<RuleStatement>> {
        let or_replace = self.take_words(&["CREATE", "OR", "REPLACE", "ALERT"]);
        if or_replace || self.take_words(&["CREATE", "ALERT"]) {
            return Ok(Some(RuleStatement::CreateAlert(Box::new(self.create_alert(or_replace)?))));
        }
        if self.take_words(&["DROP", "ALERT"]) {
            return Ok(Some(RuleStatement::DropAlert {
                if_exists: self.if_exists()?,
                name: self.alert_name()?,
            }));
        }
        for (verb, kind) in [("PAUSE", HoldKind::Paused), ("SILENCE", HoldKind::Silenced)] {
            if self.take_words(&[verb, "ALERT"]) {
                return Ok(Some(RuleStatement::HoldAlert {
                    name: self.alert_name()?,
                    kind,
                    end: self.hold_end()?,
                }));
            }
        }
        if self.take_words(&["RESUME", "ALERT"]) {
            return Ok(Some(RuleStatement::ResumeAlert { name: self.alert_name()? }));
        }
        if self.at_words(&["ALTER", "ALERT"]) {
            return Err(self.unsupported("ALTER ALERT").hint("use CREATE OR REPLACE ALERT"));
        }
        Ok(None)
    }

    pub(super) fn alert_name(&mut self) -> Result<String> {
        let (token, name) = (self.peek(), self.name_or_string()?);
        let bytes_max = NameKind::Topic.bytes_max() - TOPIC_PREFIX.len();
        if name.trim().is_empty() || name.len() > bytes_max || name.contains(char::is_control) {
            let error = Error::with(
                Code::InvalidIdentifier,
                "the alert's name is empty, too long or has a control character",
            )
            .hint(format!("use 1 to {bytes_max} bytes without control characters"));
            return Err(self.placed_at(error, token));
        }
        Ok(name)
    }

    fn hold_end(&mut self) -> Result<Option<HoldEnd>> {
        let usage = "write UNTIL '2030-01-31 08:00:00', or FOR 2h";
        let end = if self.take_word("UNTIL") {
            let at = self.spot(self.peek());
            Some(HoldEnd::Until { time: self.string().map_err(|error| error.hint(usage))?, at })
        } else if self.take_word("FOR") {
            Some(HoldEnd::For { duration_ms: self.alert_duration_ms("FOR")? })
        } else {
            None
        };
        if self.at_alert_end() { Ok(end) } else { Err(self.unexpected().hint(usage)) }
    }

    fn at_alert_end(&self) -> bool {
        matches!(self.peek().kind, TokenKind::End | TokenKind::Semicolon)
    }

    fn create_alert(&mut self, or_replace: bool) -> Result<CreateAlert> {
        if or_replace && self.at_word("IF") {
            return Err(self.unexpected().hint("write either OR REPLACE or IF NOT EXISTS"));
        }
        let mut alert = CreateAlert {
            or_replace,
            if_not_exists: self.if_not_exists()?,
            name: self.alert_name()?,
            table: None,
            query: None,
            condition: None,
            clear_condition: None,
            column: None,
            tag_filter: None,
            hours: None,
            condition_at: At(None),
            duration_ms: 0,
            severity: None,
            notify: None,
            sends_activity: false,
        };
        if self.take_word("ON") {
            self.table_alert(&mut alert)?;
        } else if self.take_word("EVERY") {
            self.query_alert(&mut alert)?;
        } else {
            let is_query = self.at_word("AS") || self.at_word("KEY");
            return Err(self.unexpected().hint(if is_query { QUERY_USAGE } else { USAGE }));
        }
        Ok(alert)
    }

    /// What follows ON.
    fn table_alert(&mut self, alert: &mut CreateAlert) -> Result<()> {
        alert.table = Some(self.object_name(NameKind::Table)?);
        let (mut has_when, mut activity) = (false, None);
        loop {
            let is_no_data = has_when && alert.condition.is_none();
            if !has_when && self.take_word("WHEN") {
                (has_when, alert.condition_at) = (true, self.spot(self.peek()));
                if !self.take_words(&["NO", "DATA"]) {
                    let usage = "write a condition, as in WHEN temperature > 30, or WHEN NO DATA";
                    alert.condition = Some(self.alert_condition(usage, |_| false)?);
                } else if self.take_word("IN") {
                    let (at, usage) = (self.spot(self.peek()), "write NO DATA IN temperature FOR 10m");
                    if self.at_word("FOR") {
                        return Err(self.unexpected().hint(usage));
                    }
                    alert.column = Some((self.alert_column().map_err(|error| error.hint(usage))?, at));
                }
            } else if is_no_data && alert.tag_filter.is_none() && self.take_word("WHERE") {
                alert.condition_at = self.spot(self.peek());
                let usage = "write a condition on tags, as in WHERE site = 'north'";
                alert.tag_filter = Some(self.alert_condition(usage, Self::at_hours)?);
            } else if is_no_data && alert.hours.is_none() && self.take_word("BETWEEN") {
                alert.hours = Some(self.alert_hours()?);
            } else if activity.is_none() && self.at_words(ACTIVITY_EVENTS) {
                activity = Some(self.peek());
                alert.sends_activity = self.take_words(ACTIVITY_EVENTS);
            } else if is_no_data && self.at_words(CLEAR_WHEN) {
                return Err(self
                    .unexpected()
                    .hint("NO DATA takes no CLEAR WHEN; the next row clears its alarm"));
            } else if !self.take_alert_option(alert, |_| false)? {
                break;
            }
        }
        if alert.condition.is_some() && (self.at_word("WHERE") || self.at_word("BETWEEN")) {
            return Err(self
                .unexpected()
                .hint("only NO DATA takes WHERE and BETWEEN; add this to the condition with AND"));
        }
        if !has_when || !self.at_alert_end() {
            let is_query = self.at_word("EVERY") || self.at_word("AS");
            return Err(self.unexpected().hint(if is_query { QUERY_USAGE } else { USAGE }));
        }
        if alert.condition.is_none() && alert.duration_ms == 0 {
            return Err(self.unexpected().hint("say for how long, as in WHEN NO DATA FOR 10m"));
        }
        if let Some(token) = activity.filter(|_| alert.condition.is_some()) {
            let error = Error::text(Code::Syntax, "an alert with a condition has no activity events")
                .hint("write WHEN NO DATA FOR 10m WITH ACTIVITY EVENTS");
            return Err(self.placed_at(error, token));
        }
        Ok(())
    }

    /// What follows EVERY.
    fn query_alert(&mut self, alert: &mut CreateAlert) -> Result<()> {
        let (token, every_ms) = (self.peek(), self.alert_duration_ms("EVERY")?);
        if every_ms < EVERY_MS_MIN {
            let error =
                Error::text(Code::Syntax, "the interval after EVERY is too short").hint("write at least 1s");
            return Err(self.placed_at(error, token));
        }
        let (mut key, mut key_at) = (Vec::new(), At(None));
        let ends: fn(&Self) -> bool = |parser| parser.at_word("KEY") || parser.at_word("AS");
        let usage = "write both conditions on the result's columns, as in WHEN mean > 8 CLEAR WHEN mean < 6";
        loop {
            if key.is_empty() && self.take_word("KEY") {
                key_at = self.spot(self.peek());
                key = self.alert_key()?;
            } else if alert.condition.is_none() && self.take_word("WHEN") {
                alert.condition_at = self.spot(self.peek());
                alert.condition = Some(self.alert_condition(usage, ends)?);
            } else if !self.take_alert_option(alert, ends)? {
                break;
            }
        }
        if alert.clear_condition.is_none() && (alert.condition.is_some() || self.at_words(CLEAR_WHEN)) {
            return Err(self.unexpected().hint(usage));
        }
        self.expect_words(&["AS"], QUERY_USAGE)?;
        if !self.at_query() {
            return Err(self.unexpected().hint("write a SELECT that returns a row for each alarm"));
        }
        let start = self.peek();
        let sql_at = self.spot(start);
        while !self.at_alert_end() {
            if self.at(TokenKind::Placeholder) {
                return Err(self.unexpected());
            }
            self.bump();
        }
        alert.query = Some(AlertSelect {
            sql: self.source_from(start.start).to_owned(),
            sql_at,
            every_ms,
            key,
            key_at,
        });
        Ok(())
    }

    /// Takes a clause that alerts on tables and on queries have, unless `alert` has it already. `ends` ends a condition.
    fn take_alert_option(&mut self, alert: &mut CreateAlert, ends: fn(&Self) -> bool) -> Result<bool> {
        if alert.duration_ms == 0 && self.take_word("FOR") {
            alert.duration_ms = self.alert_duration_ms("FOR")?;
        } else if alert.severity.is_none() && self.take_word("SEVERITY") {
            alert.severity = Some(self.alert_severity()?);
        } else if alert.notify.is_none() && self.take_word("NOTIFY") {
            alert.notify = Some(self.integration_name()?);
        } else if alert.condition.is_some() && alert.clear_condition.is_none() && self.take_words(CLEAR_WHEN)
        {
            let (at, usage) =
                (self.spot(self.peek()), "write a condition, as in CLEAR WHEN temperature < 28");
            alert.clear_condition = Some((self.alert_condition(usage, ends)?, at));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// A column can be named by a reserved word, such as `tbname`.
    fn alert_column(&mut self) -> Result<String> {
        if self.at(TokenKind::Word) {
            let token = self.bump();
            return Ok(self.name_of(token));
        }
        self.name(NameKind::Column)
    }

    fn alert_key(&mut self) -> Result<Vec<String>> {
        let start = self.peek();
        let key = self
            .in_parentheses(|parser| parser.comma_separated(Self::alert_column))
            .map_err(|error| error.hint("name result columns of the query, as in KEY (site, tbname)"))?;
        let mut seen = BTreeSet::new();
        if let Some(name) = key.iter().find(|name| !seen.insert(name.as_str())) {
            let error =
                Error::text(Code::Syntax, format!("KEY names {name} twice")).hint("remove one of them");
            return Err(self.placed_at(error, start));
        }
        Ok(key)
    }

    /// Whether a BETWEEN begins the hours, rather than continuing the tag filter.
    fn at_hours(&self) -> bool {
        let text = self.text_of(self.peek_at(1));
        let hour = text.strip_prefix(['\'', '"']).and_then(|text| text.split_once(':'));
        self.at_word("BETWEEN") && hour.is_some_and(|(hour, _)| hour.len() <= 2 && hour.parse::<u8>().is_ok())
    }

    /// What follows BETWEEN.
    fn alert_hours(&mut self) -> Result<AlertHours> {
        let start_minute = self.minute_of_day(DAY_MINUTES - 1)?;
        self.expect_words(&["AND"], HOURS_USAGE)?;
        let (token, end_minute) = (self.peek(), self.minute_of_day(DAY_MINUTES)?);
        if start_minute == end_minute {
            let error = Error::text(Code::Syntax, "the start and the end of BETWEEN are the same time")
                .hint("leave out BETWEEN to watch the whole day");
            return Err(self.placed_at(error, token));
        }
        let mut zone = None;
        if self.take_word("TIME") {
            self.expect_words(&["ZONE"], HOURS_USAGE)?;
            let at = self.spot(self.peek());
            zone = Some((self.string().map_err(|error| error.hint(HOURS_USAGE))?, at));
        }
        Ok(AlertHours { start_minute, end_minute, zone })
    }

    fn minute_of_day(&mut self, minute_max: u16) -> Result<u16> {
        let (token, text) = (self.peek(), self.string().map_err(|error| error.hint(HOURS_USAGE))?);
        let minute =
            text.split_once(':').filter(|(_, minute)| minute.len() == 2).and_then(|(hour, minute)| {
                let (hour, minute) = (hour.parse::<u8>().ok()?, minute.parse::<u8>().ok()?);
                (minute < 60).then(|| u16::from(hour) * 60 + u16::from(minute))
            });
        minute.filter(|minute| *minute <= minute_max).ok_or_else(|| {
            self.placed_at(Error::text(Code::Syntax, "invalid time of day").hint(HOURS_USAGE), token)
        })
    }

    /// The text up to the next clause, or up to an operand after which `ends` holds. Only its parentheses and quotes are
    /// checked, because each SQL mode has its own expressions.
    fn alert_condition(&mut self, usage: &str, ends: fn(&Self) -> bool) -> Result<String> {
        let (start, mut depth, mut is_after_operand) = (self.peek(), 0_usize, false);
        loop {
            let token = self.peek();
            let is_clause = self.at_word("FOR")
                || self.at_words(ACTIVITY_EVENTS)
                || (is_after_operand && self.at_words(CLEAR_WHEN))
                || (is_after_operand && (self.at_word("SEVERITY") || self.at_word("NOTIFY") || ends(self)));
            if depth == 0 && (is_clause || self.at_alert_end()) {
                break;
            }
            match token.kind {
                TokenKind::LeftParen => depth += 1,
                TokenKind::RightParen if depth > 0 => depth -= 1,
                TokenKind::Illegal if self.is_standard_operator(token) => {}
                TokenKind::RightParen
                | TokenKind::Illegal
                | TokenKind::Placeholder
                | TokenKind::Semicolon
                | TokenKind::End => return Err(self.unexpected()),
                _ => {}
            }
            is_after_operand = self.ends_operand(token);
            self.bump();
        }
        if self.peek() == start {
            return Err(self.unexpected().hint(usage));
        }
        Ok(self.source_from(start.start).to_owned())
    }

    /// Whether the token is part of an operator that only standard mode has, such as `::`.
    fn is_standard_operator(&self, token: Token) -> bool {
        self.dialect == SqlDialect::Standard
            && matches!(self.text_of(token), ":" | "^" | "~" | "!" | "#" | "@")
    }

    fn ends_operand(&self, token: Token) -> bool {
        match token.kind {
            TokenKind::Word => !OPERATORS.iter().any(|word| self.is_word(token, word)),
            TokenKind::WideWord
            | TokenKind::Quoted
            | TokenKind::Text
            | TokenKind::Integer
            | TokenKind::Float
            | TokenKind::Duration
            | TokenKind::Radix
            | TokenKind::Malformed
            | TokenKind::RightParen
            | TokenKind::RightBracket => true,
            _ => false,
        }
    }

    fn alert_duration_ms(&mut self, clause: &str) -> Result<u64> {
        let (token, error) = (self.peek(), self.unexpected());
        let ns = DurationLiteral::parse(&self.alert_value()?)
            .and_then(|duration| duration.count.checked_mul(duration.unit.fixed_ns()?));
        let ms = ns.filter(|ns| ns % 1_000_000 == 0).map(|ns| ns.unsigned_abs() / 1_000_000);
        ms.filter(|ms| (1..=DURATION_MS_MAX).contains(ms)).ok_or_else(|| {
            let error = match token.kind {
                TokenKind::End => error,
                _ => self
                    .placed_at(Error::text(Code::Syntax, format!("invalid duration after {clause}")), token),
            };
            error.hint("write a number and a unit, such as 30s, 5m, 1h or 2d; more than 0, and at most 366d")
        })
    }

    fn alert_severity(&mut self) -> Result<Severity> {
        let error = self.unexpected().hint("write SEVERITY CRITICAL, MAJOR, MINOR, WARNING or INDETERMINATE");
        Severity::named(&self.alert_value()?).ok_or(error)
    }

    /// The text of the next token, without the quotes of a string.
    fn alert_value(&mut self) -> Result<String> {
        if self.at(TokenKind::Text) {
            return self.string();
        }
        let token = self.bump();
        Ok(self.text_of(token).to_owned())
    }
}
