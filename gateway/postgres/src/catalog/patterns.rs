//! LIKE and regular expressions.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use regex::{Regex, RegexBuilder};

use super::datum::too_large;
use crate::errors::{PgError, PgResult};

const PATTERN_BYTES_MAX: usize = 16 << 10;
const COMPILED_BYTES_MAX: usize = 1 << 20;
const CACHED_MAX: usize = 32;
const COMPILATIONS_MAX: usize = 10_000;

/// The syntax of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Syntax {
    Like,
    Similar,
    Regex,
}

/// The compiled patterns of one query.
#[derive(Default)]
pub(super) struct Patterns {
    cached: BTreeMap<(Syntax, bool, String), Regex>,
    compilations: usize,
}

impl Patterns {
    pub fn get(&mut self, syntax: Syntax, ignores_case: bool, pattern: &str) -> PgResult<&Regex> {
        if pattern.len() > PATTERN_BYTES_MAX || self.compilations > COMPILATIONS_MAX {
            return Err(too_large("the patterns of the catalog query are too long or too many".to_owned()));
        }
        if self.cached.len() > CACHED_MAX {
            self.cached.clear();
        }
        match self.cached.entry((syntax, ignores_case, pattern.to_owned())) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => {
                self.compilations += 1;
                let regex = RegexBuilder::new(&translate(syntax, pattern))
                    .case_insensitive(ignores_case)
                    .dot_matches_new_line(true)
                    .size_limit(COMPILED_BYTES_MAX)
                    .build()
                    .map_err(|error| {
                        PgError::new("2201B", "invalid regular expression").detail(error.to_string())
                    })?;
                Ok(entry.insert(regex))
            }
        }
    }
}

/// The pattern in the syntax of the `regex` crate.
fn translate(syntax: Syntax, pattern: &str) -> String {
    if syntax == Syntax::Regex {
        return pattern.to_owned();
    }
    let literal = |char: char| regex::escape(char.encode_utf8(&mut [0; 4]));
    let mut regex = "^(?:".to_owned();
    let mut chars = pattern.chars();
    while let Some(char) = chars.next() {
        match char {
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '\\' => regex.push_str(&literal(chars.next().unwrap_or(char))),
            _ if syntax == Syntax::Similar && "|*+?{}()[]-".contains(char) => regex.push(char),
            _ => regex.push_str(&literal(char)),
        }
    }
    regex + ")$"
}

/// A pattern whose escape character is `escape`, rewritten to use the backslash.
pub(super) fn with_backslash(pattern: &str, escape: Option<char>) -> String {
    let mut rewritten = String::new();
    let mut chars = pattern.chars();
    while let Some(char) = chars.next() {
        match char {
            _ if Some(char) == escape => rewritten.extend(['\\', chars.next().unwrap_or(char)]),
            '\\' => rewritten.push_str("\\\\"),
            _ => rewritten.push(char),
        }
    }
    rewritten
}
