//! Translates the trigger syntax of TDengine 3.3.7 into a statement with a window query, which is what is stored.

use std::ops::Range;

use model::{Place, Result, quote_name};

use super::draft::{Draft, Writer};
use super::options::TriggerOptions;
use super::output::Output;
use super::select::TriggerQuery;
use super::trigger::WindowTrigger;
use super::{Parser, check_stream_length};
use crate::ast::{CreateStream, ObjectName, Translation, Window};
use crate::lexer::{Token, TokenKind};

pub(super) const TRIGGER_FORM: &str = "write CREATE STREAM name INTERVAL(1m) SLIDING(1m) FROM table \
    [PARTITION BY ..] [STREAM_OPTIONS(..)] INTO stable AS SELECT _twstart, .. FROM %%trows";

/// Indexes of the parser's tokens.
pub(super) type Span = Range<usize>;

/// A statement in the trigger syntax.
struct Typed {
    if_not_exists: bool,
    name: ObjectName,
    trigger: WindowTrigger,
    options: TriggerOptions,
    output: Output,
    query: TriggerQuery,
}

impl<'a> Parser<'a> {
    /// Reads from the trigger to the end of a statement that begins with `first`.
    pub(super) fn translate_stream(
        &mut self,
        first: Token,
        if_not_exists: bool,
        name: ObjectName,
    ) -> Result<CreateStream> {
        let end = self.tokens.iter().rfind(|token| token.kind != TokenKind::End).map_or(0, |token| token.end);
        check_stream_length(end.saturating_sub(first.start))?;
        self.join_placeholders();
        let trigger = self.window_trigger()?;
        let options = self.trigger_options()?;
        self.refuse_notify()?;
        let output = self.trigger_output(&trigger.keys)?;
        self.expect_word("AS").map_err(|error| error.hint(TRIGGER_FORM))?;
        let query = self.trigger_query(&trigger, &options)?;
        let typed = Typed { if_not_exists, name, trigger, options, output, query };

        let draft = self.write_translation(&typed)?;
        let mut parser = Parser { draft: Some(&draft), ..Parser::new(draft.text()) };
        let parsed = parser.create_stream().and_then(|create| parser.end().map(|()| create));
        let create = parsed.map_err(|error| error.at(Place::of(self.sql, first.start)))?;
        let differences = differences(&typed);
        let translation =
            Translation { name: typed.name, time_columns: typed.query.time_columns, differences };
        Ok(CreateStream { translation: Some(translation), ..create })
    }

    /// Makes one word of `%%trows`, `%%tbname` and `%%1`, so that they parse as names.
    fn join_placeholders(&mut self) {
        let mut joined: Vec<Token> = Vec::with_capacity(self.tokens.len());
        for token in std::mem::take(&mut self.tokens) {
            let start = joined.iter().rev().nth(1).map(|before| before.start).filter(|start| {
                matches!(token.kind, TokenKind::Word | TokenKind::Integer)
                    && self.sql.get(*start..token.start) == Some("%%")
            });
            if let Some(start) = start {
                joined.truncate(joined.len() - 2);
                joined.push(Token { kind: TokenKind::Word, start, end: token.end });
            } else {
                joined.push(token);
            }
        }
        self.tokens = joined;
    }

    /// Runs `parse`, and also returns the tokens that it took.
    pub(super) fn with_span<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, Span)> {
        let start = self.next;
        let parsed = parse(self)?;
        Ok((parsed, start..self.next))
    }

    pub(super) fn tokens_in(&self, span: &Span) -> &[Token] {
        self.tokens.get(span.start..span.end).unwrap_or_default()
    }

    fn write_translation(&self, typed: &Typed) -> Result<Draft<'a>> {
        let Typed { if_not_exists, name, trigger, options, output, query } = typed;
        let mut writer = Writer::new(self, &trigger.keys);
        writer.text(if *if_not_exists { "CREATE STREAM IF NOT EXISTS" } else { "CREATE STREAM" });
        writer.text(&quote_name(&name.name));
        options.write(&mut writer);
        output.write_target(&mut writer)?;
        writer.text("AS SELECT");
        query.write_items(&mut writer)?;
        writer.text("FROM");
        writer.copy(&trigger.source_span);
        if let Some(alias) = &query.source_alias {
            writer.text(&quote_name(alias));
        }
        if let Some(filter) = &options.filter {
            writer.text("WHERE");
            writer.row_expression(filter)?;
        }
        output.write_partitions(&mut writer, &trigger.keys)?;
        for span in &trigger.window_spans {
            writer.row_expression(span)?;
        }
        if let Some(having) = &query.having {
            writer.text("HAVING");
            writer.window_expression(having)?;
        }
        Ok(writer.finish())
    }
}

/// What the stream does differently from TDengine.
fn differences(typed: &Typed) -> Vec<&'static str> {
    let Typed { trigger, options, output, query, .. } = typed;
    let is_interval = matches!(trigger.window, Window::Interval { .. });
    let all = [
        (!options.recomputes_deleted, "DELETE and a dropped child table also change its results"),
        (options.drops_output_tables, "a child table of the target is emptied instead of dropped"),
        (is_interval && !options.skips_empty_windows, "a window without rows has no result"),
        (is_interval && query.reads_neighbours, "TWA and ELAPSED also use the rows next to a window"),
        (
            matches!(trigger.window, Window::Count { .. }) && !options.ignores_disorder,
            "a late row moves the later windows",
        ),
        (
            matches!(trigger.window, Window::Event { .. }) && options.max_delay.is_some(),
            "an event window has no result before its final row",
        ),
        (
            trigger.keys.is_empty() && output.tags.is_empty(),
            "the target is a super table with the tag group_id",
        ),
        (output.subtable.is_some(), "the names from OUTPUT_SUBTABLE get a suffix"),
    ];
    all.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
}
