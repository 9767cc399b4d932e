//! The selectors of a read request. SQL's MATCH has another syntax and a length limit, so they are evaluated here.

use std::ops::RangeInclusive;

use model::{Code, Error, Result};
use prost::Message as _;
use regex::{Regex, RegexBuilder};

use super::wire::{LabelMatcher, Query, ReadRequest, SAMPLES_RESPONSE, invalid};

/// Queries and matchers in one request.
const ITEMS_MAX: usize = 128;
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// One query of a read request.
pub(super) struct Selector {
    pub time_ms: RangeInclusive<i64>,
    pub matchers: Vec<Matcher>,
}

pub(super) struct Matcher {
    pub label: String,
    test: Test,
    is_negated: bool,
}

enum Test {
    Equals(String),
    Regex(Regex),
}

/// Decodes a `ReadRequest` and compiles its regular expressions.
pub(super) fn selectors(body: &[u8]) -> Result<Vec<Selector>> {
    let ReadRequest { queries, accepted_response_types: types } =
        ReadRequest::decode(body).map_err(invalid)?;
    if !types.is_empty() && !types.contains(&SAMPLES_RESPONSE) {
        return Err(Error::not_supported("streamed remote read").hint("accept the response type SAMPLES"));
    }
    if queries.iter().map(|query| 1 + query.matchers.len()).sum::<usize>() > ITEMS_MAX {
        return Err(Error::with(
            Code::RequestTooLarge,
            format!("more than {ITEMS_MAX} queries and matchers"),
        ));
    }
    let selector = |query: Query| {
        let matchers = query.matchers.into_iter().map(Matcher::new).collect::<Result<_>>()?;
        Ok(Selector { time_ms: query.start_ms..=query.end_inclusive_ms, matchers })
    };
    queries.into_iter().map(selector).collect()
}

impl Matcher {
    fn new(LabelMatcher { operator, name, value }: LabelMatcher) -> Result<Self> {
        let test = match operator {
            0 | 1 => Test::Equals(value),
            2 | 3 => Test::Regex(
                compile(&value)
                    .map_err(|cause| Error::with(Code::RegexSyntax, format!("label={name} cause={cause}")))?,
            ),
            _ => return Err(invalid(format_args!("unknown matcher type={operator}"))),
        };
        Ok(Self { label: name, test, is_negated: matches!(operator, 1 | 3) })
    }

    /// An absent label has the empty value.
    pub fn matches(&self, value: &str) -> bool {
        let is_match = match &self.test {
            Test::Equals(expected) => expected == value,
            Test::Regex(regex) => regex.is_match(value),
        };
        is_match != self.is_negated
    }

    /// The value that the label must be present with, if there is only one.
    pub fn required_value(&self) -> Option<&str> {
        match &self.test {
            Test::Equals(value) if !self.is_negated && !value.is_empty() => Some(value),
            _ => None,
        }
    }
}

/// Anchors an RE2 pattern, and rewrites the escapes that the `regex` crate reads differently.
fn compile(mut pattern: &str) -> Result<Regex, regex::Error> {
    let mut text = String::new();
    while let Some((before, after)) = pattern.split_once('\\') {
        let escape;
        (escape, pattern) = after.split_at(after.ceil_char_boundary(1));
        text.push_str(before);
        match escape {
            "d" => text.push_str("[0-9]"),
            "D" => text.push_str("[^0-9]"),
            "w" => text.push_str("[[:word:]]"),
            "W" => text.push_str("[[:^word:]]"),
            "s" => text.push_str(r"[\t\n\f\r ]"),
            "S" => text.push_str(r"[^\t\n\f\r ]"),
            "b" | "B" => text.extend([r"(?-u:\", escape, ")"]),
            "<" | ">" => text.push_str(escape),
            "Q" => {
                let literal;
                (literal, pattern) = pattern.split_once(r"\E").unwrap_or((pattern, ""));
                text.push_str(&regex::escape(literal));
            }
            _ => text.extend(["\\", escape]),
        }
    }
    RegexBuilder::new(&format!("^(?s:{text}{pattern})$")).size_limit(COMPILED_BYTES_MAX).build()
}
