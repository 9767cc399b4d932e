//! STREAM_OPTIONS.

use model::Result;

use super::draft::Writer;
use super::translation::Span;
use super::{MAX_DELAY_MIN_NS, Parser};
use crate::lexer::{Token, TokenKind};
use crate::parser::no_effect::NoEffect;

const SUPPORTED: &str = "the options are WATERMARK, MAX_DELAY, PRE_FILTER, FILL_HISTORY, FILL_HISTORY_FIRST, \
    IGNORE_DISORDER, IGNORE_NODATA_TRIGGER, DELETE_RECALC, DELETE_OUTPUT_TABLE, LOW_LATENCY_CALC and EVENT_TYPE";

#[derive(Default)]
pub(super) struct TriggerOptions {
    watermark: Option<Span>,
    /// In nanoseconds, and as it was typed.
    pub(super) max_delay: Option<(i64, Span)>,
    /// PRE_FILTER
    pub(super) filter: Option<Span>,
    fills_history: bool,
    pub(super) ignores_disorder: bool,
    /// IGNORE_NODATA_TRIGGER
    pub(super) skips_empty_windows: bool,
    /// DELETE_RECALC
    pub(super) recomputes_deleted: bool,
    /// DELETE_OUTPUT_TABLE
    pub(super) drops_output_tables: bool,
}

impl TriggerOptions {
    pub(super) fn write(&self, writer: &mut Writer<'_, '_>) {
        match &self.max_delay {
            Some((ns, _)) if *ns < MAX_DELAY_MIN_NS => writer.text("TRIGGER AT_ONCE"),
            Some((_, span)) => {
                writer.text("TRIGGER MAX_DELAY");
                writer.copy(span);
            }
            None => {}
        }
        if let Some(span) = &self.watermark {
            writer.text("WATERMARK");
            writer.copy(span);
        }
        writer.text(if self.ignores_disorder { "IGNORE EXPIRED 1" } else { "IGNORE EXPIRED 0" });
        if self.fills_history {
            writer.text("FILL_HISTORY 1");
        }
    }
}

impl Parser<'_> {
    /// `[STREAM_OPTIONS(one | two)]`
    pub(super) fn trigger_options(&mut self) -> Result<TriggerOptions> {
        let options = self.clause("STREAM_OPTIONS", |p| {
            let (mut options, mut seen) = (TriggerOptions::default(), Vec::new());
            loop {
                let token = p.expect(TokenKind::Word).map_err(|error| error.hint(SUPPORTED))?;
                let name = p.text_of(token).to_ascii_uppercase();
                p.trigger_option(token, &name, &mut options)?;
                let kind = name.replace("FILL_HISTORY_FIRST", "FILL_HISTORY");
                if seen.contains(&kind) {
                    let error = p.invalid_stream_option(token, "an option is given twice");
                    return Err(error.hint("write each option once"));
                }
                seen.push(kind);
                if !p.take(TokenKind::Or) {
                    return Ok(options);
                }
            }
        })?;
        Ok(options.unwrap_or_default())
    }

    /// Reads what follows the option `name` at `token`.
    fn trigger_option(&mut self, token: Token, name: &str, options: &mut TriggerOptions) -> Result<()> {
        match name {
            "WATERMARK" => options.watermark = Some(self.option_duration()?.1),
            "MAX_DELAY" => options.max_delay = Some(self.option_duration()?),
            "PRE_FILTER" => options.filter = Some(self.in_parentheses(|p| p.with_span(Self::expr))?.1),
            "FILL_HISTORY" | "FILL_HISTORY_FIRST" if self.at(TokenKind::LeftParen) => {
                return Err(self
                    .unsupported_at(format_args!("a start time in {name}"), token)
                    .hint(format!("leave it out, or write {name} | PRE_FILTER(_c0 >= start)")));
            }
            "FILL_HISTORY" | "FILL_HISTORY_FIRST" => options.fills_history = true,
            "IGNORE_DISORDER" => options.ignores_disorder = true,
            "IGNORE_NODATA_TRIGGER" => options.skips_empty_windows = true,
            "DELETE_RECALC" => options.recomputes_deleted = true,
            "DELETE_OUTPUT_TABLE" => options.drops_output_tables = true,
            "LOW_LATENCY_CALC" => self.ignore(name, NoEffect::StreamLatency),
            "EVENT_TYPE" => self.in_parentheses(Self::trigger_event_types)?,
            _ => {
                let error = self.unsupported_at(format_args!("the stream option {name}"), token);
                return Err(error.hint(remedy(name)));
            }
        }
        Ok(())
    }

    fn option_duration(&mut self) -> Result<(i64, Span)> {
        self.in_parentheses(|p| p.with_span(Self::stream_duration_ns))
    }

    fn trigger_event_types(&mut self) -> Result<()> {
        const HINT: &str = "use WINDOW_CLOSE, with MAX_DELAY for the results of open windows";
        loop {
            let token = self.expect(TokenKind::Word).map_err(|error| error.hint(HINT))?;
            if !self.is_word(token, "WINDOW_CLOSE") {
                let name = self.text_of(token).to_ascii_uppercase();
                return Err(self.unsupported_at(format_args!("the event type {name}"), token).hint(HINT));
            }
            if !self.take(TokenKind::Or) {
                return Ok(());
            }
        }
    }
}

fn remedy(option: &str) -> &'static str {
    match option {
        "EXPIRED_TIME" => "leave it out, so that late rows of any age update their windows",
        "FORCE_OUTPUT" => "leave it out, and query the target with INTERVAL and FILL",
        "CALC_NOTIFY_ONLY" => "store the results with INTO, and create a topic on the target",
        "IDLE_TIMEOUT" => "use CREATE ALERT with NO DATA",
        _ => SUPPORTED,
    }
}
