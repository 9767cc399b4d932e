//! The selectors of a read request. SQL's MATCH has another syntax and a length limit, so they are evaluated here.

use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{Code, Error, Result};
use pattern::{Charge, Pattern};
use prost::Message as _;

use super::wire::{LabelMatcher, NAME_LABEL, Query, ReadRequest, SAMPLES_RESPONSE, invalid, next_message};

/// Queries and matchers in one request.
const ITEMS_MAX: usize = 128;
/// The field number of a request's queries, and of a query's matchers.
const QUERY: u32 = 1;
const MATCHER: u32 = 3;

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
    Regex(Box<Pattern>),
}

/// Decodes a `ReadRequest` and compiles its regular expressions.
pub(super) fn selectors(body: &[u8], charge: Charge<'_>) -> Result<Vec<Arc<Selector>>> {
    if count_items(body)? > ITEMS_MAX {
        return Err(Error::with(
            Code::RequestTooLarge,
            format!("more than {ITEMS_MAX} queries and matchers"),
        ));
    }
    let ReadRequest { queries, accepted_response_types: types } =
        ReadRequest::decode(body).map_err(invalid)?;
    if !types.is_empty() && !types.contains(&SAMPLES_RESPONSE) {
        return Err(Error::not_supported("streamed remote read").hint("accept the response type SAMPLES"));
    }
    let selector = |query: Query| {
        let matchers = query.matchers.into_iter().map(|matcher| Matcher::new(matcher, &mut *charge));
        let matchers = matchers.collect::<Result<_>>()?;
        Ok(Arc::new(Selector { time_ms: query.start_ms..=query.end_inclusive_ms, matchers }))
    };
    queries.into_iter().map(selector).collect()
}

/// Decoded, they take many times the memory of the request.
fn count_items(mut body: &[u8]) -> Result<usize> {
    let mut count = 0;
    while let Some((number, mut query)) = next_message(&mut body)? {
        if number == QUERY {
            count += 1;
            while let Some((number, _)) = next_message(&mut query)? {
                count += usize::from(number == MATCHER);
            }
        }
    }
    Ok(count)
}

impl Selector {
    /// The name of the metric, if only one can match.
    pub fn required_name(&self) -> Option<&str> {
        self.matchers.iter().filter(|matcher| matcher.label == NAME_LABEL).find_map(Matcher::required_value)
    }
}

impl Matcher {
    fn new(LabelMatcher { operator, name, value }: LabelMatcher, charge: Charge<'_>) -> Result<Self> {
        let test = match operator {
            0 | 1 => Test::Equals(value),
            2 | 3 => {
                let pattern = Pattern::compile(&value, charge);
                Test::Regex(Box::new(pattern.map_err(|error| error.about(format_args!("label={name}")))?))
            }
            _ => return Err(invalid(format_args!("unknown matcher type={operator}"))),
        };
        Ok(Self { label: name, test, is_negated: matches!(operator, 1 | 3) })
    }

    /// An absent label has the empty value.
    pub fn matches(&self, value: &str, is_late: &dyn Fn() -> bool) -> Result<bool> {
        let is_match = match &self.test {
            Test::Equals(expected) => expected == value,
            Test::Regex(pattern) => pattern.matches(value, is_late)?,
        };
        Ok(is_match != self.is_negated)
    }

    /// The value that the label must be present with, if there is only one.
    pub fn required_value(&self) -> Option<&str> {
        match &self.test {
            Test::Equals(value) if !self.is_negated && !value.is_empty() => Some(value),
            _ => None,
        }
    }
}
