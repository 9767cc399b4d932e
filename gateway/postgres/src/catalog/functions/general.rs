//! Functions of numbers, text and arrays. A name that is no identifier belongs to an operator.

use std::collections::BTreeSet;

use model::cold::ColdCollect as _;

use super::{ANY, Call, ELEMENT, FIRST, Function, function};
use crate::catalog::cast::{in_range, out_of_range, to_text};
use crate::catalog::datum::{Datum, check_size, unsupported};
use crate::catalog::names::{quote_ident, quote_literal};
use crate::catalog::patterns::{Syntax, with_backslash};
use crate::catalog::types::{self, ANYARRAY, BOOL, FLOAT8, INT4, INT8, TEXT, TEXT_ARRAY};
use crate::errors::{PgError, PgResult};

pub(super) static FUNCTIONS: &[Function] = &[
    function("+", &[ANY, ANY], FIRST, |call| arithmetic(call, i64::checked_add, |a, b| a + b)),
    function("-", &[ANY, ANY], FIRST, |call| arithmetic(call, i64::checked_sub, |a, b| a - b)),
    function("*", &[ANY, ANY], FIRST, |call| arithmetic(call, i64::checked_mul, |a, b| a * b)),
    function("/", &[ANY, ANY], FIRST, |call| divide(call, i64::checked_div, |a, b| a / b)),
    function("% mod", &[ANY, ANY], FIRST, |call| divide(call, i64::checked_rem, |a, b| a % b)),
    function("&", &[INT8, INT8], INT8, |call| Ok((call.int(0) & call.int(1)).into())),
    function("|", &[INT8, INT8], INT8, |call| Ok((call.int(0) | call.int(1)).into())),
    function(">>", &[INT8, INT4], INT8, |call| Ok((call.int(0) >> (call.int(1) & 63)).into())),
    function("<<", &[INT8, INT4], INT8, |call| Ok((call.int(0) << (call.int(1) & 63)).into())),
    function("abs", &[ANY], FIRST, |call| match call.value(0) {
        Datum::Float(value) => Ok(Datum::Float(value.abs())),
        _ => in_range(call.int(0).saturating_abs(), call.ty(0)),
    }),
    function("round", &[FLOAT8, INT4], FLOAT8, |call| {
        let factor = 10_f64.powi(call.int(1).clamp(-15, 15).try_into().unwrap_or(0));
        let Datum::Float(value) = call.value(0) else { return Ok(Datum::Null) };
        Ok(Datum::Float((value * factor).round() / factor))
    })
    .optional(1),
    function("greatest", &[ANY], FIRST, |call| Ok(present(call.values).max().cloned().into())).takes_null(),
    function("least", &[ANY], FIRST, |call| Ok(present(call.values).min().cloned().into())).takes_null(),
    // Text
    function("||", &[TEXT, TEXT], TEXT, |call| Datum::joined(&[call.text(0), call.text(1)], "")),
    function("concat", &[ANY], TEXT, |call| concat(call, 0, "")).takes_null(),
    function("concat_ws", &[TEXT], TEXT, |call| concat(call, 1, call.text(0))).takes_null(),
    function("format", &[TEXT], TEXT, format).takes_null(),
    function("lower", &[TEXT], TEXT, |call| Ok(call.text(0).to_lowercase().into())),
    function("upper", &[TEXT], TEXT, |call| Ok(call.text(0).to_uppercase().into())),
    function("length char_length character_length", &[TEXT], INT4, |call| {
        Ok(call.text(0).chars().count().into())
    }),
    function("octet_length", &[TEXT], INT4, |call| Ok(call.text(0).len().into())),
    function("btrim", &[TEXT, TEXT], TEXT, |call| Ok(trim(call, true, true))).optional(1),
    function("ltrim", &[TEXT, TEXT], TEXT, |call| Ok(trim(call, true, false))).optional(1),
    function("rtrim", &[TEXT, TEXT], TEXT, |call| Ok(trim(call, false, true))).optional(1),
    function("substr substring", &[TEXT, INT4, INT4], TEXT, |call| {
        let end = call.value(2).as_int().map_or(i64::MAX, |count| call.int(1).saturating_add(count));
        Ok(characters(call.text(0), call.int(1), end))
    })
    .optional(1),
    function("left", &[TEXT, INT4], TEXT, |call| Ok(characters(call.text(0), 1, 1 + kept_length(call)))),
    function("right", &[TEXT, INT4], TEXT, |call| {
        Ok(characters(call.text(0), 1 + length(call.text(0)) - kept_length(call), i64::MAX))
    }),
    function("strpos", &[TEXT, TEXT], INT4, |call| {
        Ok(call.text(0).split_once(call.text(1)).map_or(0, |(before, _)| length(before) + 1).into())
    }),
    function("starts_with", &[TEXT, TEXT], BOOL, |call| Ok(call.text(0).starts_with(call.text(1)).into())),
    function("replace", &[TEXT, TEXT, TEXT], TEXT, |call| Datum::joined(&split(call), call.text(2))),
    function("split_part", &[TEXT, TEXT, INT4], TEXT, |call| {
        let (parts, number) = (split(call), call.int(2));
        let index = if number < 0 { count(parts.len()) + number } else { number - 1 };
        Ok(usize::try_from(index).ok().and_then(|index| parts.get(index)).copied().unwrap_or_default().into())
    }),
    function("chr", &[INT4], TEXT, |call| Ok(char::from_u32(call.oid(0)).map(String::from).into())),
    function("like_escape", &[TEXT, TEXT], TEXT, |call| {
        Ok(with_backslash(call.text(0), call.text(1).chars().next()).into())
    }),
    function("textregexsubstr", &[TEXT, TEXT], TEXT, |call| {
        let (text, pattern) = (call.text(0), call.text(1));
        let found = call.patterns.get(Syntax::Regex, false, pattern)?.captures(text);
        Ok(found
            .and_then(|groups| groups.get(usize::from(groups.len() > 1)))
            .map(|part| part.as_str())
            .into())
    }),
    function("regexp_replace", &[TEXT, TEXT, TEXT, TEXT], TEXT, regexp_replace).optional(1),
    // Arrays
    function("[]", &[ANYARRAY, INT4], ELEMENT, |call| {
        let index = usize::try_from(call.int(1) - types::lower_bound(call.ty(0))).ok();
        Ok(index.and_then(|index| call.elements(0).get(index)).cloned().into())
    }),
    function("array_cat array_append", &[ANY, ANY], FIRST, array_concat).takes_null(),
    function("cardinality", &[ANYARRAY], INT4, |call| Ok(call.elements(0).len().into())),
    function("array_length", &[ANYARRAY, INT4], INT4, |call| Ok(dimension(call).into())),
    function("array_lower", &[ANYARRAY, INT4], INT4, |call| {
        Ok(dimension(call).map(|_| types::lower_bound(call.ty(0))).into())
    }),
    function("array_upper", &[ANYARRAY, INT4], INT4, |call| {
        Ok(dimension(call).map(|length| types::lower_bound(call.ty(0)) + length - 1).into())
    }),
    function("array_position", &[ANYARRAY, ANY], INT4, |call| {
        let index = call.elements(0).iter().position(|element| element == call.value(1));
        Ok(index.map(|index| types::lower_bound(call.ty(0)) + count(index)).into())
    }),
    function("array_remove", &[ANYARRAY, ANY], FIRST, |call| {
        let kept = call.elements(0).iter().filter(|element| *element != call.value(1));
        Ok(if call.value(0).is_null() { Datum::Null } else { kept.cloned().collect() })
    })
    .takes_null(),
    function("array_to_string", &[ANYARRAY, TEXT], TEXT, |call| {
        let element = types::element(call.ty(0)).unwrap_or(TEXT);
        let texts = call.elements(0).iter().filter_map(|value| match value {
            Datum::Null => call.value(2).as_text().map(str::to_owned),
            _ => Some(to_text(value, element, call.snapshot)),
        });
        join(&Vec::from_iter(texts), call.text(1))
    }),
    function("string_to_array", &[TEXT, TEXT], TEXT_ARRAY, |call| {
        let parts = if call.text(0).is_empty() { Vec::new() } else { split(call) };
        check_size(parts.len() * size_of::<Datum>())?;
        Datum::array(parts.into_iter().map(Datum::from).collect())
    }),
];

fn present(values: &[Datum]) -> impl Iterator<Item = &Datum> {
    values.iter().filter(|value| !value.is_null())
}

fn count(count: usize) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

fn length(text: &str) -> i64 {
    count(text.chars().count())
}

fn arithmetic(
    call: &Call<'_>,
    int: fn(i64, i64) -> Option<i64>,
    float: fn(f64, f64) -> f64,
) -> PgResult<Datum> {
    match (call.value(0), call.value(1)) {
        (Datum::Int(a), Datum::Int(b)) => {
            in_range(int(*a, *b).ok_or_else(|| out_of_range(INT8))?, call.ty(0))
        }
        (Datum::Float(a), Datum::Float(b)) => Ok(Datum::Float(float(*a, *b))),
        _ => Err(unsupported("arithmetic on values other than numbers")),
    }
}

fn divide(call: &Call<'_>, int: fn(i64, i64) -> Option<i64>, float: fn(f64, f64) -> f64) -> PgResult<Datum> {
    if *call.value(1) == Datum::Int(0) {
        return Err(model::Error::of(model::Code::DivisionByZero).into());
    }
    arithmetic(call, int, float)
}

fn join(texts: &[String], separator: &str) -> PgResult<Datum> {
    Datum::joined(&Vec::from_iter(texts.iter().map(String::as_str)), separator)
}

/// Joins the arguments from `first` on that are not NULL.
fn concat(call: &Call<'_>, first: usize, separator: &str) -> PgResult<Datum> {
    check_size(call.values.iter().map(Datum::heap_bytes).sum())?;
    let given = (first..call.values.len()).filter(|index| !call.value(*index).is_null());
    join(
        &Vec::from_iter(given.map(|index| to_text(call.value(index), call.ty(index), call.snapshot))),
        separator,
    )
}

fn format(call: &mut Call<'_>) -> PgResult<Datum> {
    let (mut text, mut rest, mut index) = (String::new(), call.text(0), 0);
    while let Some((before, after)) = rest.split_once('%') {
        let mut chars = after.chars();
        let specifier = chars.next();
        index += usize::from(specifier != Some('%'));
        if index >= call.values.len() {
            return Err(PgError::new("22023", "too few arguments for format()"));
        }
        let value = to_text(call.value(index), call.ty(index), call.snapshot);
        let inserted = match specifier {
            Some('%') => "%".to_owned(),
            Some('s') => value,
            Some('I') => quote_ident(&value),
            Some('L') if call.value(index).is_null() => "NULL".to_owned(),
            Some('L') => quote_literal(&value),
            _ => return Err(unsupported("a specifier of format() other than %s, %I and %L")),
        };
        text.extend([before, inserted.as_str()]);
        check_size(text.len())?;
        rest = chars.as_str();
    }
    Ok((text + rest).into())
}

fn trim(call: &Call<'_>, at_start: bool, at_end: bool) -> Datum {
    let removed: BTreeSet<char> = call.value(1).as_text().unwrap_or(" ").chars().cold_collect();
    let text = call.text(0).trim_start_matches(|char: char| at_start && removed.contains(&char));
    text.trim_end_matches(|char: char| at_end && removed.contains(&char)).into()
}

/// The characters whose positions, from 1, are in `first..end`.
fn characters(text: &str, first: i64, end: i64) -> Datum {
    let kept = (1..end).zip(text.chars()).filter(|(position, _)| *position >= first);
    kept.map(|(_, char)| char).collect::<String>().into()
}

/// How many characters `left` or `right` keeps. A negative count says how many it drops.
fn kept_length(call: &Call<'_>) -> i64 {
    if call.int(1) < 0 { length(call.text(0)) + call.int(1) } else { call.int(1) }
}

/// The first argument, divided at the second one.
fn split<'a>(call: &Call<'a>) -> Vec<&'a str> {
    let (text, separator) = (call.text(0), call.text(1));
    if separator.is_empty() { vec![text] } else { text.split(separator).collect() }
}

fn regexp_replace(call: &mut Call<'_>) -> PgResult<Datum> {
    let [text, pattern, replacement, flags] = [0, 1, 2, 3].map(|index| call.text(index));
    // Each byte may be a match, and each character of the replacement a copy of the text.
    check_size((text.len() + 1).saturating_mul(replacement.len() + 1))?;
    let mut template = replacement.replace('$', "$$").replace("\\&", "${0}");
    for group in 1..=9 {
        template = template.replace(&format!("\\{group}"), &format!("${{{group}}}"));
    }
    let regex = call.patterns.get(Syntax::Regex, flags.contains('i'), pattern)?;
    Ok(regex.replacen(text, usize::from(!flags.contains('g')), template.as_str()).into_owned().into())
}

/// The length of the only dimension, if the array has one and the second argument asks for it.
fn dimension(call: &Call<'_>) -> Option<i64> {
    Some(count(call.elements(0).len())).filter(|length| *length > 0 && call.int(1) == 1)
}

/// Joins arrays and single elements.
fn array_concat(call: &mut Call<'_>) -> PgResult<Datum> {
    if present(call.values).next().is_none() {
        return Ok(Datum::Null);
    }
    let parts = [0, 1].map(|index| match types::element(call.ty(index)) {
        Some(_) => call.elements(index),
        None => std::slice::from_ref(call.value(index)),
    });
    Datum::array(parts.concat())
}
