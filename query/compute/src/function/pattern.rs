//! LIKE and MATCH, and the functions that apply them to the items of a list.

use std::sync::Arc;

use arrow::array::{Array as _, BooleanArray, Int64Array, StringArray};
use arrow::buffer::BooleanBuffer;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};
use model::invariant::Invariant as _;
use model::{Code, DataType, Error, Result};
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::text_rows::{Required, map_rows};
use super::vector::like::{Like, LikeOptions};
use super::{json, string};
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed};

/// Longest pattern of LIKE against a column, in bytes.
const LIKE_BYTES_MAX: usize = 100;
/// Longest regular expression, in bytes.
const REGEX_BYTES_MAX: usize = 128;

/// From this many rows on, a batch gets its own copy of a regular expression. Threads that share one contend for its
/// scratch memory in each row.
const OWN_REGEX_ROWS: usize = 1024;

const MATCH_CONSTANT: Kernel<Compiled> = Kernel::new("match_constant", |compiled, args| {
    let texts = args.strings(0)?;
    let found = compiled.search.match_all(texts);
    let found = if compiled.matcher.negated { !&found } else { found };
    Ok(Arc::new(BooleanArray::new(found, texts.nulls().cloned())))
});
const MATCH_PER_ROW: Kernel<Matcher> = Kernel::new("match_per_row", match_per_row);

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("like_in_set", 2..=3, |c, k| bind_in_set(c, k, like_syntax(c.arg(1)?)), position_in_set);
    registry.scalar("regexp_in_set", 2..=3, |c, k| bind_in_set(c, k, Syntax::Posix), position_in_set);
    registry.kernel(MATCH_CONSTANT);
    registry.kernel(MATCH_PER_ROW);
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Syntax {
    /// LIKE on VARCHAR, where `_` matches a byte.
    LikeBytes,
    /// LIKE on NCHAR, where `_` matches a character.
    LikeChars,
    Posix,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Matcher {
    syntax: Syntax,
    negated: bool,
}

impl Matcher {
    fn compile(self, pattern: &str) -> Result<Search> {
        let like = |counts_bytes| Like::new(pattern, LikeOptions { ignores_case: true, counts_bytes });
        Ok(match self.syntax {
            Syntax::LikeBytes => Search::Like(like(true)),
            Syntax::LikeChars => Search::Like(like(false)),
            Syntax::Posix => Search::Regex(match_regex(pattern)?),
        })
    }
}

/// A compiled pattern.
#[derive(Clone)]
enum Search {
    Like(Like),
    Regex(Regex),
}

impl Search {
    fn is_match(&self, text: &str) -> bool {
        match self {
            Self::Like(like) => like.is_match(text),
            Self::Regex(regex) => regex.is_match(text.as_bytes()),
        }
    }

    fn match_all(&self, texts: &StringArray) -> BooleanBuffer {
        match self {
            Self::Like(like) => like.match_all(texts),
            Self::Regex(shared) => {
                let own = (texts.len() >= OWN_REGEX_ROWS).then(|| shared.clone());
                let regex = own.as_ref().unwrap_or(shared);
                BooleanBuffer::collect_bool(texts.len(), |row| regex.is_match(texts.value(row).as_bytes()))
            }
        }
    }
}

/// A constant pattern. It is serialized as text and compiled again when it is deserialized.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "(Matcher, String)", try_from = "(Matcher, String)")]
struct Compiled {
    matcher: Matcher,
    pattern: String,
    search: Search,
}

impl From<Compiled> for (Matcher, String) {
    fn from(compiled: Compiled) -> Self {
        (compiled.matcher, compiled.pattern)
    }
}

impl TryFrom<(Matcher, String)> for Compiled {
    type Error = Error;

    fn try_from((matcher, pattern): (Matcher, String)) -> Result<Self> {
        Ok(Self { search: matcher.compile(&pattern)?, matcher, pattern })
    }
}

/// `value [NOT] LIKE pattern`; NULL where either is.
pub fn like(value: Typed, pattern: Typed, negated: bool) -> Result<Expr> {
    let syntax = like_syntax(&value);
    if value.constant().is_none() && pattern.text().is_some_and(|p| p.len() > LIKE_BYTES_MAX) {
        return Err(Error::text(Code::InvalidOperation, "LIKE pattern is longer than 100 bytes"));
    }
    search(value, pattern, Matcher { syntax, negated })
}

fn like_syntax(value: &Typed) -> Syntax {
    if matches!(value.ty.data, Some(DataType::NChar(_))) { Syntax::LikeChars } else { Syntax::LikeBytes }
}

/// `value [N]MATCH pattern`; NULL where either is.
pub fn matches(value: Typed, pattern: Typed, negated: bool) -> Result<Expr> {
    search(value, pattern, Matcher { syntax: Syntax::Posix, negated })
}

fn search(value: Typed, pattern: Typed, matcher: Matcher) -> Result<Expr> {
    let value = json::as_text(value);
    for operand in [&value, &pattern] {
        if !operand.ty.is_string() && !operand.ty.is_null() {
            return Err(Error::of(Code::InvalidOperation).hint(
                "LIKE and MATCH need text on both sides; write CAST(x AS VARCHAR(n)) for a number or a BLOB",
            ));
        }
    }
    if value.ty.is_null() || pattern.constant().is_some_and(ScalarValue::is_null) {
        return Ok(lit(false));
    }
    let ty = Ty::plain(DataType::Bool);
    let found = match pattern.text() {
        Some(text) => MATCH_CONSTANT.call((matcher, text.to_owned()).try_into()?, ty, vec![value.expr]),
        None => MATCH_PER_ROW.call(matcher, ty, vec![value.expr, pattern.expr]),
    };
    Ok(found.folded()?.expr)
}

/// Matches against a column of patterns.
fn match_per_row(matcher: &Matcher, args: &Args<'_>) -> Output {
    let mut last = LastPattern::default();
    let mut found = BooleanArray::builder(args.rows);
    for (value, pattern) in args.strings(0)?.iter().zip(args.strings(1)?) {
        let (Some(value), Some(pattern)) = (value, pattern) else {
            found.append_null();
            continue;
        };
        let search = last.compile(*matcher, pattern).map_err(to_datafusion)?;
        found.append_value(search.is_match(value) != matcher.negated);
    }
    Ok(Arc::new(found.finish()))
}

fn bind_in_set(call: &Call<'_>, kernel: &Kernel<Matcher>, syntax: Syntax) -> Result<Typed> {
    string::check_separator(call)?;
    let matcher = Matcher { syntax, negated: false };
    call.string(0)?.text().map(|pattern| matcher.compile(pattern)).transpose()?;
    let args = (0..call.args.len()).map(|index| Ok(call.string(index)?.expr.clone()));
    Ok(kernel.call(matcher, Ty::plain(DataType::BigInt), args.collect::<Result<_>>()?))
}

/// The position of the first item of a list that matches a pattern, or 0.
fn position_in_set(matcher: &Matcher, args: &Args<'_>) -> Output {
    let mut last = LastPattern::default();
    let positions = map_rows(args, Required::strings(2), |row, _| {
        let (pattern, list) = (row[0], row[1]);
        let mut items = list.split(row.get(2).copied().unwrap_or(","));
        let found =
            last.compile(*matcher, pattern).map(|search| items.position(|item| search.is_match(item)));
        Some(found.map(|index| index.and_then(|index| i64::try_from(index + 1).ok()).unwrap_or(0)))
    })?;
    let positions = positions.into_iter().map(Option::transpose).collect::<Result<Int64Array>>();
    Ok(Arc::new(positions.map_err(to_datafusion)?))
}

/// The most recent pattern of a column. Adjacent rows usually share it.
#[derive(Default)]
struct LastPattern(Option<(String, Search)>);

impl LastPattern {
    fn compile(&mut self, matcher: Matcher, pattern: &str) -> Result<&Search> {
        let entry = match self.0.take() {
            Some(entry) if entry.0 == pattern => entry,
            _ => (pattern.to_owned(), matcher.compile(pattern)?),
        };
        Ok(&self.0.insert(entry).1)
    }
}

/// Replaces the matches of a pattern in the syntax of MATCH.
#[derive(Debug)]
pub struct Replacer {
    regex: Regex,
    /// In the syntax of [`regex::bytes::Captures::expand`].
    template: String,
}

impl Replacer {
    /// In `replacement`, `$0` to `$9` stand for the match and its groups.
    ///
    /// # Errors
    /// [`Code::RegexSyntax`].
    pub fn new(pattern: &str, replacement: &str) -> Result<Self> {
        // It bounds what one match can expand to.
        const REPLACEMENT_BYTES_MAX: usize = 1_024;
        if replacement.len() > REPLACEMENT_BYTES_MAX {
            let detail = format!("the replacement is longer than {REPLACEMENT_BYTES_MAX} bytes");
            return Err(Error::with(Code::RegexSyntax, detail).hint("shorten it"));
        }
        let (mut template, mut chars) = (String::new(), replacement.chars().peekable());
        while let Some(c) = chars.next() {
            match chars.next_if(|next| c == '$' && next.is_ascii_digit()) {
                Some(group) => template.extend(['$', '{', group, '}']),
                None if c == '$' => template.push_str("$$"),
                None => template.push(c),
            }
        }
        Ok(Self { regex: match_regex(pattern)?, template })
    }

    /// `text` with every match replaced. It stops early once the result is longer than `bytes_max`.
    ///
    /// # Errors
    /// [`Code::Internal`] for a broken invariant.
    pub fn replace(&self, text: &str, bytes_max: usize) -> Result<String> {
        let (text, mut result, mut end) = (text.as_bytes(), Vec::new(), 0);
        for captures in self.regex.captures_iter(text) {
            let Some(found) = captures.get(0).filter(|_| result.len() <= bytes_max) else { break };
            // An empty match can lie inside a character.
            if text.get(found.start()).is_some_and(|byte| (0x80..0xC0).contains(byte)) {
                continue;
            }
            result.extend_from_slice(text.get(end..found.start()).invariant("matches are in order")?);
            captures.expand(self.template.as_bytes(), &mut result);
            end = found.end();
        }
        result.extend_from_slice(text.get(end..).invariant("a match ends within the text")?);
        Ok(String::from_utf8_lossy(&result).into_owned())
    }
}

fn match_regex(pattern: &str) -> Result<Regex> {
    if pattern.len() > REGEX_BYTES_MAX {
        return Err(Error::text(
            Code::RegexSyntax,
            "Syntax error in regular expression: longer than 128 bytes",
        ));
    }
    RegexBuilder::new(&posix(pattern))
        .dot_matches_new_line(true)
        .size_limit(1 << 20)
        .build()
        .map_err(|_| Error::of(Code::RegexSyntax).hint("use POSIX extended syntax, without look-around"))
}

/// POSIX has no `\\d`: a backslash before a letter is that letter, but for what the C library adds.
fn posix(pattern: &str) -> String {
    let mut text = String::with_capacity(pattern.len());
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            text.push(c);
            continue;
        }
        match chars.next() {
            Some(letter) if letter.is_ascii_alphanumeric() && !"wWsSbB".contains(letter) => text.push(letter),
            Some(other) => text.extend(['\\', other]),
            None => text.push('\\'),
        }
    }
    text
}
