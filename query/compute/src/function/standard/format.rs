//! `format`, and the quoting of names and values for SQL text.

use std::borrow::Cow;

use arrow::array::{ArrayRef, StringArray};
use model::{Error, Result};

use super::arguments::{Arguments, Column};
use super::definition::Param::{Printed, Text};
use super::definition::{Definition, Returns};

pub(super) const FUNCTIONS: &[Definition] =
    &[Definition::new("format", &[Text, Printed], Returns::Text, format).optional(1).variadic()];

/// The words that PostgreSQL does not accept as every kind of name.
const KEYWORDS: &str = "all analyse analyze and any array as asc asymmetric authorization between bigint binary bit \
    boolean both case cast char character check coalesce collate collation column concurrently constraint create cross \
    current_catalog current_date current_role current_schema current_time current_timestamp current_user dec decimal \
    default deferrable desc distinct do else end except exists extract false fetch float for foreign freeze from full \
    grant greatest group grouping having ilike in initially inner inout int integer intersect interval into is isnull \
    join lateral leading least left like limit localtime localtimestamp national natural nchar none normalize not notnull \
    null nullif numeric offset on only or order out outer overlaps overlay placing position precision primary real \
    references returning right row select session_user setof similar smallint some substring symmetric table tablesample \
    then time timestamp to trailing treat trim true union unique user using values varchar variadic verbose when where \
    window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize \
    xmltable";

fn format(args: &Arguments<'_>) -> Result<ArrayRef> {
    let templates = args.texts(0)?;
    let values = (1..args.values.len()).map(|index| args.texts(index)).collect::<Result<Vec<_>>>()?;
    args.write_bytes(|row, out| {
        Some(Formatter { args, values: &values, row, rest: templates.get(row)?, next: 0 }.write(out))
    })
}

/// Fills the template of one row. A placeholder is `%[position$][-][width]type`.
struct Formatter<'a> {
    args: &'a Arguments<'a>,
    values: &'a [Column<StringArray>],
    row: usize,
    /// What is left of the template.
    rest: &'a str,
    /// The index of the value for a placeholder without a position.
    next: usize,
}

impl<'a> Formatter<'a> {
    fn write(mut self, out: &mut Vec<u8>) -> Result<()> {
        while let Some((text, rest)) = self.rest.split_once('%') {
            out.extend_from_slice(text.as_bytes());
            self.rest = rest;
            if self.skip('%') {
                out.push(b'%');
            } else {
                self.placeholder(out)?;
            }
        }
        out.extend_from_slice(self.rest.as_bytes());
        Ok(())
    }

    fn placeholder(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let position = self.position();
        let is_left = self.skip('-');
        let width = self.width()?;
        let value = self.value(position)?;
        let text = match self.rest.chars().next() {
            Some('s') => Cow::Borrowed(value.unwrap_or_default()),
            Some('L') => value.map_or(Cow::Borrowed("NULL"), |value| Cow::Owned(quoted_value(value))),
            Some('I') => quoted_name(value.ok_or_else(|| self.args.invalid("%I cannot format NULL"))?),
            _ => return Err(self.invalid("unknown placeholder")),
        };
        self.rest = &self.rest[1..];
        let spaces =
            usize::try_from(width.unsigned_abs()).unwrap_or(usize::MAX).saturating_sub(text.chars().count());
        self.args.check_length((out.len() + text.len()).saturating_add(spaces))?;
        let before = if is_left || width < 0 { 0 } else { spaces };
        out.resize(out.len() + before, b' ');
        out.extend_from_slice(text.as_bytes());
        out.resize(out.len() + spaces - before, b' ');
        Ok(())
    }

    fn skip(&mut self, character: char) -> bool {
        self.rest.strip_prefix(character).map(|rest| self.rest = rest).is_some()
    }

    /// The digits at the start of the rest, and what follows them.
    fn digits(&self) -> (&'a str, &'a str) {
        self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count())
    }

    /// Reads `position$`, if it is there.
    fn position(&mut self) -> Option<usize> {
        let (digits, rest) = self.digits();
        let position = digits.parse().ok()?;
        self.rest = rest.strip_prefix('$')?;
        Some(position)
    }

    /// Reads a number, or `*[position$]` for a width that is one of the values.
    fn width(&mut self) -> Result<i64> {
        let digits = if self.skip('*') {
            let position = self.position();
            self.value(position)?.unwrap_or_default()
        } else {
            let (digits, rest) = self.digits();
            self.rest = rest;
            digits
        };
        if digits.is_empty() {
            Ok(0)
        } else {
            digits.parse().map_err(|_| self.invalid("the width is not an integer"))
        }
    }

    fn value(&mut self, position: Option<usize>) -> Result<Option<&'a str>> {
        let (values, index) =
            (self.values, position.map_or(Some(self.next), |position| position.checked_sub(1)));
        let found = index.and_then(|index| Some((index, values.get(index)?)));
        let (index, column) = found.ok_or_else(|| self.invalid("a placeholder has no value"))?;
        self.next = index + 1;
        Ok(column.get(self.row))
    }

    fn invalid(&self, reason: &str) -> Error {
        self.args.invalid(reason).hint("use %s, %L or %I for each value, and %% for a percent sign")
    }
}

fn quoted_value(value: &str) -> String {
    let prefix = if value.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", value.replace('\'', "''").replace('\\', r"\\"))
}

fn quoted_name(name: &str) -> Cow<'_, str> {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !KEYWORDS.split(' ').any(|keyword| keyword == name);
    if is_plain { Cow::Borrowed(name) } else { Cow::Owned(format!("\"{}\"", name.replace('"', "\"\""))) }
}
