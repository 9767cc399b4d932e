//! Functions that return text found by a regular expression.

use std::cell::RefCell;
use std::rc::Rc;

use arrow::array::ArrayRef;
use model::{Code, Error, Result};
use regex::{Captures, Regex, RegexBuilder};

use super::arguments::Arguments;
use super::definition::Param::Text;
use super::definition::{Definition, Returns};

/// The memory of one compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new("regexp_replace", &[Text, Text, Text, Text], Returns::Text, replace).optional(1),
    Definition::new("regexp_substr", &[Text, Text], Returns::Text, |args| find(args, 0)),
    // SUBSTRING(text FROM pattern)
    Definition::new("substr", &[Text, Text], Returns::Text, |args| find(args, 1)),
];

/// Patterns that each thread keeps compiled between batches.
const CACHED_MAX: usize = 4;

/// A pattern, its flags and its compiled form.
type Entry = (String, String, Rc<Regex>);

thread_local! {
    /// The most recently used pattern is first.
    static CACHE: RefCell<Vec<Entry>> = const { RefCell::new(Vec::new()) };
}

fn cached(args: &Arguments<'_>, pattern: &str, flags: &str) -> Result<Rc<Regex>> {
    CACHE.with_borrow_mut(|cache| {
        let entry = match cache.iter().position(|entry| entry.0 == pattern && entry.1 == flags) {
            Some(index) => cache.remove(index),
            None => (pattern.to_owned(), flags.to_owned(), Rc::new(compile(args, pattern, flags)?)),
        };
        let regex = Rc::clone(&entry.2);
        cache.truncate(CACHED_MAX - 1);
        cache.insert(0, entry);
        Ok(regex)
    })
}

/// The pattern of the previous row, which rarely changes.
#[derive(Default)]
struct LastPattern<'a>(Option<((&'a str, &'a str), Rc<Regex>)>);

impl<'a> LastPattern<'a> {
    fn compile(&mut self, args: &Arguments<'_>, pattern: &'a str, flags: &'a str) -> Result<&Regex> {
        let entry = match self.0.take().filter(|(key, _)| *key == (pattern, flags)) {
            Some(entry) => entry,
            None => ((pattern, flags), cached(args, pattern, flags)?),
        };
        Ok(&self.0.insert(entry).1)
    }
}

fn compile(args: &Arguments<'_>, pattern: &str, flags: &str) -> Result<Regex> {
    let mut builder = RegexBuilder::new(pattern);
    builder.size_limit(COMPILED_BYTES_MAX).dot_matches_new_line(true);
    for flag in flags.chars() {
        match flag {
            'g' => &mut builder,
            'i' | 'c' => builder.case_insensitive(flag == 'i'),
            'n' | 'm' | 's' => builder.multi_line(flag != 's').dot_matches_new_line(flag == 's'),
            'x' => builder.ignore_whitespace(true),
            _ => {
                return Err(args
                    .invalid(format_args!("unknown flag {flag}"))
                    .hint("use g, i, c, n, m, s or x"));
            }
        };
    }
    builder.build().map_err(|error| Error::with(Code::RegexSyntax, error))
}

/// Returns the group with the index `group` if the pattern has it, and otherwise the whole match.
fn find(args: &Arguments<'_>, group: usize) -> Result<ArrayRef> {
    let (texts, patterns) = (args.texts(0)?, args.texts(1)?);
    let mut last = LastPattern::default();
    args.map_bytes(|row| {
        let text = texts.get(row)?;
        let found = last.compile(args, patterns.get(row)?, "").map(|regex| {
            if group == 0 || regex.captures_len() == 1 {
                return Some(regex.find(text)?.as_str());
            }
            let captures = regex.captures(text)?;
            Some(captures.get(group)?.as_str())
        });
        found.transpose()
    })
}

fn replace(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (texts, patterns, templates) = (args.texts(0)?, args.texts(1)?, args.texts(2)?);
    let flags = args.texts_or(3, "")?;
    let mut last = LastPattern::default();
    args.map_bytes(|row| {
        let (text, template, flags) = (texts.get(row)?, templates.get(row)?, flags.get(row)?);
        let matches_max = if flags.contains('g') { usize::MAX } else { 1 };
        Some(last.compile(args, patterns.get(row)?, flags).and_then(|regex| {
            let (mut result, mut copied) = (String::new(), 0);
            for captures in regex.captures_iter(text).take(matches_max) {
                let found = captures.get_match();
                result.push_str(text.get(copied..found.start()).unwrap_or_default());
                expand(args, template, &captures, &mut result)?;
                copied = found.end();
            }
            Ok(result + text.get(copied..).unwrap_or_default())
        }))
    })
}

/// Appends `template`, in which `\1` to `\9` stand for groups, `\&` for the match and `\\` for a backslash.
fn expand(args: &Arguments<'_>, template: &str, captures: &Captures<'_>, result: &mut String) -> Result<()> {
    let mut characters = template.chars().peekable();
    while let Some(character) = characters.next() {
        match characters.next_if(|next| character == '\\' && matches!(next, '1'..='9' | '&' | '\\')) {
            None | Some('\\') => result.push(character),
            Some(reference) => {
                let group = captures.get(reference.to_digit(10).unwrap_or(0) as usize);
                result.push_str(group.map_or("", |group| group.as_str()));
            }
        }
        args.check_length(result.len())?;
    }
    Ok(())
}
