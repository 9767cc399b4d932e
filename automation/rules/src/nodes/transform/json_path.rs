//! `json path`: replaces the data with what an RFC 9535 query selects.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;
use serde_json_path::JsonPath;

use crate::nodes::common::config::text_or;
use crate::nodes::common::data::{self, failed};
use crate::{Context, Node, Output, Setup};

const KEY: &str = "jsonPath";
const PATH_BYTES_MAX: usize = 1_024;
/// The parser recurses and backtracks at each level.
const NESTING_MAX: usize = 6;
/// Each filter, descendant segment and list of selectors multiplies the work of a query.
const SEARCHES_MAX: usize = 3;
const COMMAS_MAX: usize = 10;
const RESULT_BYTES_MAX: usize = 16 << 20;

struct Select {
    text: String,
    path: JsonPath,
    /// Whether the path names one value. Any other gives an array of its matches.
    is_singular: bool,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let text = match text_or(config, KEY, "$")?.trim() {
        text if text.starts_with('$') => text.to_owned(),
        text if text.starts_with('[') => format!("${text}"),
        text => format!("$.{text}"),
    };
    let syntax = without_strings(&text);
    let searches = syntax.matches('?').count() + syntax.matches("..").count();
    if text.len() > PATH_BYTES_MAX
        || nesting(&syntax) > NESTING_MAX
        || searches > SEARCHES_MAX
        || syntax.matches(',').count() > COMMAS_MAX
    {
        return Err(config.invalid(KEY, "is too complex").hint("split it between several nodes"));
    }
    let path = JsonPath::parse(&text).map_err(|error| {
        config
            .invalid(KEY, format_args!("is not a JSONPath query: position={}", error.position()))
            .hint("use the syntax of RFC 9535, such as $.a['b-c'][0] or $.a[?@.b > 1]")
    })?;
    if syntax.contains("','") {
        config.warn(KEY, "selects several names, which gives an array of their values and not an object");
    }
    let is_singular = searches == 0 && !syntax.contains(['*', ':', ',']);
    Ok(Box::new(Select { text, path, is_singular }))
}

/// The path without white space, and with one `'` for each string.
fn without_strings(path: &str) -> String {
    let (mut syntax, mut chars) = (String::new(), path.chars());
    while let Some(next) = chars.next() {
        if next == '\'' || next == '"' {
            while let Some(inner) = chars.next().filter(|inner| *inner != next) {
                if inner == '\\' {
                    chars.next();
                }
            }
            syntax.push('\'');
        } else if !next.is_whitespace() {
            syntax.push(next);
        }
    }
    syntax
}

fn nesting(syntax: &str) -> usize {
    let depths = syntax.chars().scan(0_usize, |depth, next| {
        match next {
            '(' | '[' => *depth += 1,
            ')' | ']' => *depth = depth.saturating_sub(1),
            _ => {}
        }
        Some(*depth)
    });
    depths.max().unwrap_or(0)
}

#[async_trait]
impl Node for Select {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        if self.text == "$" {
            return Ok(Output::success(message));
        }
        let json = data::parse(&message)?;
        let matches = self.path.query(&json);
        if self.is_singular {
            let value = matches.first();
            let value = value
                .ok_or_else(|| failed(format_args!("the path is not in the data: path={}", self.text)))?;
            return Ok(Output::success(message.with_data(value.to_string())));
        }
        let mut list = String::new();
        for value in matches.iter() {
            if !list.is_empty() {
                list.push(',');
            }
            list.push_str(&value.to_string());
            if list.len() > RESULT_BYTES_MAX {
                return Err(failed(format_args!("the path selects more than 16 MiB: path={}", self.text)));
            }
        }
        Ok(Output::success(message.with_data(format!("[{list}]"))))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
