//! The functions and operators that match regular expressions.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, StringArray};
use arrow::datatypes::Int64Type;
use datafusion::logical_expr::{Expr, Operator, lit};
use model::Result;

use super::arguments::{Arguments, Cell, Column};
use super::definition::Param::{Integer, Text};
use super::definition::{Definition, Returns};
use super::regex_search::Pattern;
use super::regex_syntax::translate;
use super::udf::call;
use crate::expr::binary;
use crate::function::vector::text::split;

const LIKE: &str = "regexp_like";

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new(LIKE, &[Text, Text, Text], Returns::Boolean, like).optional(1),
    Definition::new("regexp_count", &[Text, Text, Integer, Text], Returns::Integer, count).optional(2),
    Definition::new("regexp_replace", &[Text, Text, Text, Text], Returns::Text, replace).optional(1),
    Definition::new("regexp_substr", &[Text, Text, Integer, Integer, Text, Integer], Returns::Text, nth)
        .optional(4),
    // SUBSTRING(text FROM pattern)
    Definition::new("substr", &[Text, Text], Returns::Text, first_group),
];

/// `text ~ pattern`, or `~*`.
pub(super) fn operator(text: Expr, pattern: Expr, ignores_case: bool) -> Result<Expr> {
    let flags = if ignores_case { "i" } else { "" };
    let constant = pattern.as_literal().and_then(|value| value.try_as_str().flatten());
    if let Some(constant) = constant {
        Pattern::cached(constant, flags)?;
    }
    // DataFusion turns simple patterns into LIKE, which is faster, but it does not escape their backslashes.
    // A class such as `[:upper:]` depends on the flags.
    Ok(match constant.filter(|constant| !constant.contains('\\') && !constant.contains("[:")) {
        Some(constant) => {
            let operator = if ignores_case { Operator::RegexIMatch } else { Operator::RegexMatch };
            binary(text, operator, lit(translate(constant, "")?.pattern))
        }
        None => call(LIKE, vec![text, pattern, lit(flags)]),
    })
}

/// The text, the pattern and the flags of each row.
struct Searches {
    texts: Column<StringArray>,
    patterns: Column<StringArray>,
    flags: Column<StringArray>,
}

/// The pattern and flags of the previous row, which rarely change.
type Last<'a> = Option<((&'a str, &'a str), Rc<Pattern>)>;

impl Searches {
    fn new(args: &Arguments<'_>, flags_index: usize) -> Result<Self> {
        Ok(Self { texts: args.texts(0)?, patterns: args.texts(1)?, flags: args.texts_or(flags_index, "")? })
    }

    /// Calls `search` with the text and the compiled pattern of a row.
    #[inline]
    fn run<'a, T>(
        &'a self,
        row: usize,
        last: &mut Last<'a>,
        search: impl FnOnce(&'a str, &Pattern) -> Cell<T>,
    ) -> Cell<T> {
        let (text, key) = (self.texts.get(row)?, (self.patterns.get(row)?, self.flags.get(row)?));
        if last.as_ref().is_none_or(|(known, _)| *known != key) {
            match Pattern::cached(key.0, key.1) {
                Ok(pattern) => *last = Some((key, pattern)),
                Err(error) => return Some(Err(error)),
            }
        }
        search(text, &last.as_ref()?.1)
    }
}

fn like(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (searches, mut last) = (Searches::new(args, 2)?, None);
    let matches = (0..args.rows).map(|row| {
        searches.run(row, &mut last, |text, pattern| Some(Ok(pattern.is_match(text)))).transpose()
    });
    Ok(Arc::new(matches.collect::<Result<BooleanArray>>()?))
}

/// The matches from the character `start` on, of which the first is 1.
fn matches_from(
    args: &Arguments<'_>,
    pattern: &Pattern,
    text: &str,
    start: i64,
) -> Result<impl Iterator<Item = Range<usize>>> {
    let skipped = index(args, start, "start")?;
    let is_within = skipped == 0 || text.chars().nth(skipped - 1).is_some();
    Ok(pattern.matches(text, split(text, skipped).0.len()).filter(move |_| is_within))
}

/// A number that counts from 1, as an index.
fn index(args: &Arguments<'_>, number: i64, what: &str) -> Result<usize> {
    usize::try_from(number.saturating_sub(1))
        .map_err(|_| args.invalid(format_args!("the {what} must be at least 1")))
}

fn count(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (searches, starts, mut last) = (Searches::new(args, 3)?, args.integers_or(2, 1)?, None);
    args.map::<Int64Type>(|row| {
        let start = starts.get(row)?;
        searches.run(row, &mut last, |text, pattern| {
            Some(matches_from(args, pattern, text, start).map(|matches| matches.map(|_| 1).sum()))
        })
    })
}

/// The group of a match. A pattern without groups has the whole match as its first.
fn group<'a>(pattern: &Pattern, text: &'a str, found: Range<usize>, group: usize) -> Option<&'a str> {
    if group == 0 || (group == 1 && !pattern.has_groups()) {
        return Some(&text[found]);
    }
    Some(&text[pattern.groups(text, found).get_group(group)?.range()])
}

fn first_group(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (searches, mut last) = (Searches::new(args, 2)?, None);
    args.map_bytes(|row| {
        searches.run(row, &mut last, |text, pattern| {
            group(pattern, text, pattern.matches(text, 0).next()?, 1).map(Ok)
        })
    })
}

fn nth(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (searches, mut last) = (Searches::new(args, 4)?, None);
    let (starts, numbers, groups) =
        (args.integers_or(2, 1)?, args.integers_or(3, 1)?, args.integers_or(5, 0)?);
    args.map_bytes(|row| {
        let (start, number, wanted) = (starts.get(row)?, numbers.get(row)?, groups.get(row)?);
        searches.run(row, &mut last, |text, pattern| {
            let search = || -> Result<Option<&str>> {
                let wanted =
                    usize::try_from(wanted).map_err(|_| args.invalid("the group must not be negative"))?;
                let found = matches_from(args, pattern, text, start)?.nth(index(
                    args,
                    number,
                    "number of the match",
                )?);
                Ok(found.and_then(|found| group(pattern, text, found, wanted)))
            };
            search().transpose()
        })
    })
}

fn replace(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (searches, templates, mut last) = (Searches::new(args, 3)?, args.texts(2)?, None);
    args.map_bytes(|row| {
        let template = templates.get(row)?;
        let matches_max = if searches.flags.get(row)?.contains('g') { usize::MAX } else { 1 };
        searches.run(row, &mut last, |text, pattern| {
            let (mut result, mut copied) = (String::new(), 0);
            for found in pattern.matches(text, 0).take(matches_max) {
                result.push_str(&text[copied..found.start]);
                copied = found.end;
                let mut groups = None;
                let expanded = expand(args, template, &mut result, &mut |index| {
                    let groups = groups.get_or_insert_with(|| pattern.groups(text, found.clone()));
                    Some(&text[groups.get_group(index)?.range()])
                });
                if let Err(error) = expanded {
                    return Some(Err(error));
                }
            }
            Some(Ok(result + &text[copied..]))
        })
    })
}

/// Appends `template`, in which `\1` to `\9` stand for groups, `\&` for the match and `\\` for a backslash.
fn expand<'a>(
    args: &Arguments<'_>,
    template: &str,
    result: &mut String,
    group: &mut dyn FnMut(usize) -> Option<&'a str>,
) -> Result<()> {
    let mut characters = template.chars().peekable();
    while let Some(character) = characters.next() {
        match characters.next_if(|next| character == '\\' && matches!(next, '1'..='9' | '&' | '\\')) {
            None | Some('\\') => result.push(character),
            Some(reference) => {
                result.push_str(group(reference.to_digit(10).unwrap_or(0) as usize).unwrap_or(""))
            }
        }
        args.check_length(result.len())?;
    }
    Ok(())
}
