//! String functions. Positions and lengths count characters.

use std::sync::Arc;

use arrow::array::{Int64Array, UInt8Array};
use arrow_schema::DataType as Arrow;
use model::{Code, DataType, Error, Result};

use super::blob;
use super::call::{Call, count_error, type_error, value_error};
use super::coerce::checked_bigint;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::text_length::{bytes_max, substr_span};
use super::text_rows::{Required, map_rows, write_texts};
use super::vector::{text, widen};
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("length", 1..=1, bind_length, byte_lengths);
    registry.scalar("char_length", 1..=1, bind_bigint, |(), args| {
        Ok(Arc::new(text::character_counts(args.strings(0)?)))
    });
    registry.scalar(
        "ascii",
        1..=1,
        |c, k| bind(c, k, 1, DataType::UTinyInt),
        |(), args| args.map_strings::<UInt8Array, _>(|s| Some(s.bytes().next().unwrap_or(0))),
    );
    registry.scalar("lower", 1..=1, bind_unary, |(), args| {
        Ok(Arc::new(text::map_bytes(args.strings(0)?, |byte| byte.to_ascii_lowercase())?))
    });
    registry.scalar("upper", 1..=1, bind_unary, |(), args| {
        Ok(Arc::new(text::map_bytes(args.strings(0)?, |byte| byte.to_ascii_uppercase())?))
    });
    registry.scalar("ltrim", 1..=1, bind_unary, |(), args| parts(args, |s| s.trim_start_matches(' ')));
    registry.scalar("rtrim", 1..=1, bind_unary, |(), args| parts(args, |s| s.trim_end_matches(' ')));
    registry.scalar("trim", 1..=3, bind_trim, |(), args| trim_rows(args));
    registry.scalar(
        "concat",
        2..=8,
        |c, k| bind_concat(c, k, 1),
        |(), args| write_texts(args, Required::strings(2), concat_row),
    );
    registry.scalar("concat_ws", 3..=9, bind_concat_ws, |(), args| {
        write_texts(args, Required::strings(2), concat_ws_row)
    });
    registry.scalar("substr", 2..=3, bind_substr, |(), args| substr_rows(args));
    registry.scalar("substring", 2..=3, bind_substr, |(), args| substr_rows(args));
    registry.scalar("substring_index", 3..=3, bind_text::<2>, |(), args| {
        write_texts(args, Required::strings(2).integers(1), |s, n, out| {
            push(out, substring_index(s[0], s[1], n[0]))
        })
    });
    registry.scalar("replace", 3..=3, bind_replace, |(), args| {
        write_texts(args, Required::strings(3), replace_row)
    });
    registry.scalar("repeat", 2..=2, bind_repeat, |(), args| repeat_rows(args));
    registry.scalar("position", 2..=2, bind_bigint, |(), args| {
        integers(args, Required::strings(2), |s| Some(position(s[0], s[1])))
    });
    registry.scalar("find_in_set", 2..=3, bind_find_in_set, |(), args| {
        integers(args, Required::strings(2), find_in_set_row)
    });
}

/// Binds a call whose first `strings` arguments are strings and whose other arguments are integers.
pub(super) fn bind(call: &Call<'_>, kernel: &Kernel, strings: usize, result: DataType) -> Result<Typed> {
    let args = (0..call.args.len()).map(|index| {
        Ok(if index < strings {
            call.string(index)?.expr.clone()
        } else {
            checked_bigint(call.integer(index)?.clone())?.expr
        })
    });
    Ok(kernel.call((), Ty::plain(result), args.collect::<Result<_>>()?))
}

/// Like [`bind`], for a function that returns the type of its first argument.
pub(super) fn bind_text<const STRINGS: usize>(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    bind(call, kernel, STRINGS, call.string(0)?.ty.declared())
}

fn bind_bigint(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    bind(call, kernel, call.args.len(), DataType::BigInt)
}

/// TDengine refuses an untyped NULL in LOWER, UPPER, LTRIM and RTRIM.
fn bind_unary(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    if call.arg(0)?.ty.is_null() {
        return Err(type_error(call.name));
    }
    bind_text::<1>(call, kernel)
}

fn bind_length(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let value = if call.arg(0)?.ty.is_binary() { call.arg(0)? } else { call.string(0)? };
    Ok(kernel.call((), Ty::plain(DataType::BigInt), vec![value.expr.clone()]))
}

fn bind_substr(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    if call.arg(0)?.ty.is_blob() { blob::bind_substr(call) } else { bind_text::<1>(call, kernel) }
}

fn bind_replace(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    bind(call, kernel, 3, multiplied(call.string(0)?.ty, bytes_max(call.string(2)?.ty)))
}

fn bind_repeat(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let times = call.arg(1)?.integer().and_then(|times| u16::try_from(times.max(1)).ok());
    bind(call, kernel, 1, multiplied(call.string(0)?.ty, times.unwrap_or(u16::MAX)))
}

/// The string type that holds `factor` values of `ty`. CAST relies on declared lengths to skip cutting.
fn multiplied(ty: Ty, factor: u16) -> DataType {
    match ty.declared() {
        DataType::NChar(n) => DataType::NChar(n.saturating_mul(factor.max(1))),
        _ => DataType::Varchar(bytes_max(ty).saturating_mul(factor.max(1))),
    }
}

/// The parser turns `TRIM(side what FROM text)` into three arguments.
fn bind_trim(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    match call.args.as_slice() {
        [_] => bind_text::<1>(call, kernel),
        [_, _, text] => bind(call, kernel, 3, text.ty.declared()),
        _ => Err(count_error(call.name)),
    }
}

fn bind_find_in_set(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    check_separator(call)?;
    bind_bigint(call, kernel)
}

/// The optional third argument of a function on a list must be a constant that is not empty.
pub(super) fn check_separator(call: &Call<'_>) -> Result<()> {
    if call.args.get(2).is_some_and(|separator| separator.text().is_none_or(str::is_empty)) {
        return Err(value_error(call.name));
    }
    Ok(())
}

fn bind_concat_ws(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    bind_concat(call, kernel, u16::try_from(call.args.len().saturating_sub(2)).unwrap_or(u16::MAX))
}

/// The result is NCHAR if any argument is. It holds the first argument `first_times` times.
fn bind_concat(call: &Call<'_>, kernel: &Kernel, first_times: u16) -> Result<Typed> {
    let mut nchar = false;
    let mut length: u16 = 0;
    for index in 0..call.args.len() {
        match multiplied(call.string(index)?.ty, if index == 0 { first_times } else { 1 }) {
            DataType::NChar(n) => {
                nchar = true;
                length = length.saturating_add(n);
            }
            DataType::Varchar(n) => length = length.saturating_add(n),
            _ => {}
        }
    }
    bind(
        call,
        kernel,
        call.args.len(),
        if nchar { DataType::NChar(length) } else { DataType::Varchar(length) },
    )
}

fn integers(args: &Args<'_>, required: Required, f: impl Fn(&[&str]) -> Option<i64>) -> Output {
    Ok(Arc::new(Int64Array::from(map_rows(args, required, |strings, _| f(strings))?)))
}

fn parts(args: &Args<'_>, f: impl Fn(&str) -> &str) -> Output {
    Ok(Arc::new(text::map_parts(args.strings(0)?, f)?))
}

fn byte_lengths((): &(), args: &Args<'_>) -> Output {
    Ok(widen::cast(&arrow::compute::kernels::length::length(args.array(0)?)?, &Arrow::Int64)?)
}

fn push(out: &mut String, text: &str) -> Option<()> {
    out.push_str(text);
    Some(())
}

fn trim_rows(args: &Args<'_>) -> Output {
    if args.operands.len() == 1 {
        return parts(args, |text| text.trim_matches(' '));
    }
    write_texts(args, Required::strings(3), |s, _, out| push(out, trim(s[0], s[1], s[2])))
}

fn concat_row(strings: &[&str], _: &[i64], out: &mut String) -> Option<()> {
    strings.iter().try_for_each(|part| push(out, part))
}

fn concat_ws_row(strings: &[&str], _: &[i64], out: &mut String) -> Option<()> {
    let (separator, first, others) = (strings[0], strings[1], &strings[2..]);
    out.push_str(first);
    others.iter().for_each(|part| out.extend([separator, *part]));
    Some(())
}

fn substr_rows(args: &Args<'_>) -> Output {
    match (args.constant_integer(1), args.constant_integer(2)) {
        (Some(start), length) if length.is_some() || args.operands.len() == 2 => {
            parts(args, |text| substr(text, start, length))
        }
        _ => write_texts(args, Required::strings(1).integers(1), |s, n, out| {
            push(out, substr(s[0], n[0], n.get(1).copied()))
        }),
    }
}

fn replace_row(strings: &[&str], _: &[i64], out: &mut String) -> Option<()> {
    let (mut rest, from, to) = (strings[0], strings[1], strings[2]);
    while let Some(at) = text::find(rest, from).filter(|_| !from.is_empty()) {
        out.extend([&rest[..at], to]);
        rest = &rest[at + from.len()..];
    }
    push(out, rest)
}

/// The result is limited to the size of the widest possible column.
fn repeat_rows(args: &Args<'_>) -> Output {
    let mut excess = None;
    let texts = write_texts(args, Required::strings(1).integers(1), |strings, numbers, out| {
        let (text, times) = (strings[0], usize::try_from(numbers[0]).unwrap_or(0));
        let bytes = text.len().saturating_mul(times);
        if bytes > usize::from(u16::MAX) {
            excess = Some(bytes);
        } else if bytes > 0 {
            out.extend(std::iter::repeat_n(text, times));
        }
        Some(())
    })?;
    let Some(bytes) = excess else { return Ok(texts) };
    let message = format!("The result of REPEAT is too long: bytes={bytes} limit={}", u16::MAX);
    Err(to_datafusion(Error::text(Code::ValueTooLong, message).hint("repeat the text fewer times")))
}

fn find_in_set_row(strings: &[&str]) -> Option<i64> {
    let (needle, list) = (strings[0], strings[1]);
    let separator = strings.get(2).copied().unwrap_or(",");
    let index = list.split(separator).position(|item| item == needle);
    i64::try_from(index.map_or(0, |index| index + 1)).ok()
}

/// The part before the `count`-th delimiter, from the right where `count` is negative.
fn substring_index<'t>(text: &'t str, delimiter: &str, count: i64) -> &'t str {
    if count == 0 || delimiter.is_empty() {
        return "";
    }
    let nth = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX) - 1;
    if count > 0 {
        text.match_indices(delimiter).nth(nth).map_or(text, |(at, _)| &text[..at])
    } else {
        let found = text.rmatch_indices(delimiter).nth(nth);
        found.map_or(text, |(at, _)| &text[at + delimiter.len()..])
    }
}

/// Removes all repetitions of `what` from the given side.
fn trim<'t>(side: &str, what: &str, mut text: &'t str) -> &'t str {
    if what.is_empty() {
        return text;
    }
    if side != "trailing" {
        while let Some(rest) = text.strip_prefix(what) {
            text = rest;
        }
    }
    if side != "leading" {
        while let Some(rest) = text.strip_suffix(what) {
            text = rest;
        }
    }
    text
}

#[inline]
fn substr(text: &str, start: i64, length: Option<i64>) -> &str {
    let total = if start < 0 { text.chars().count() } else { 0 };
    let (skip, take) = substr_span(total, start, length.unwrap_or(i64::MAX));
    text::split(text::split(text, skip).1, take).0
}

fn position(needle: &str, text: &str) -> i64 {
    match text::find(text, needle) {
        None => 0,
        Some(at) => {
            let before = text[..at].chars().count();
            i64::try_from(before).unwrap_or(i64::MAX).saturating_add(1)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_substrings() {
        assert_eq!(substr("windmill", -4, Some(2)), "mi");
        assert_eq!(substr("windmill", -20, None), "windmill");
        assert_eq!(substr("windmill", 0, None), "");
        assert_eq!(substr("日本語", 2, None), "本語");
        assert_eq!(substr("abc", 2, Some(0)), "");
        assert_eq!(substring_index("a.b.c", ".", -2), "b.c");
        assert_eq!(substring_index("a.b.c", ".", 10), "a.b.c");
    }

    #[test]
    fn trims_whole_strings() {
        assert_eq!(trim("both", "ab", "ababxab"), "x");
        assert_eq!(trim("trailing", "ab", "ababxab"), "ababx");
        assert_eq!(trim("both", "", "abc"), "abc");
    }

    #[test]
    fn finds_positions() {
        assert_eq!(position("語", "日本語"), 3);
        assert_eq!(position("", "abc"), 1);
        assert_eq!(position("x", "abc"), 0);
    }
}
