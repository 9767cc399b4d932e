//! Members of JSON tags: `tag->'key'`.
//!
//! While an expression is computed a member is its JSON text (`"u"`, `2.5`, `null`), NULL where the document has none.
//! What an operator wants of it depends on the other operand: text takes strings, a number takes numbers, a boolean
//! takes booleans, and a member of another type is NULL there, so that no comparison holds for it.
//! The member `null` differs from a missing one only where it is shown, sorted or grouped.

use std::mem::discriminant;
use std::sync::Arc;

use arrow::array::{BinaryArray, BooleanArray, Float64Array, StringArray};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use model::{Code, DataType, Error, JSON_BYTES_MAX, Result};
use serde_json::{Map, Value};
use sql::ast::{JSON_CONTAINS, JSON_MEMBER};
use sql::literal::{LiteralContext, Raw, parse_value};

use super::call::{Call, type_error, value_error};
use super::kernel::{Args, Kernel, Output};
use super::number_text::prefix_double;
use super::registry::Registry;
use crate::expr::{Ty, Typed};
use crate::float_order::{self, ordinal};

/// As text: NCHAR, since what a document holds is counted in characters.
const TEXT: DataType = DataType::NChar(JSON_BYTES_MAX);

const NULL: &str = "null";

const MEMBER: Kernel<String> =
    Kernel::new("json_member", |key, args| map_memoized(args, |document| any_member_of(document, key)));
const CONTAINS: Kernel<String> = Kernel::new("json_contains", |key, args| contains(key, args));
const AS_VALUE: Kernel = Kernel::new("json_value", |(), args| {
    args.map_strings::<StringArray, _>(|json| (json != NULL).then_some(json))
});
const SORT_KEY: Kernel =
    Kernel::new("json_sort_key", |(), args| args.map_strings::<BinaryArray, _>(sort_bytes));
const SAME_TYPE: Kernel = Kernel::new("json_same_type", |(), args| {
    let kind = |json: Option<&str>| parsed(json?).as_ref().map(discriminant);
    let pairs = args.strings(0)?.iter().zip(args.strings(1)?);
    Ok(Arc::new(pairs.map(|(a, b)| Some(kind(a)? == kind(b)?)).collect::<BooleanArray>()))
});
const AS_TEXT: Kernel =
    Kernel::new("json_text", |(), args| map_memoized(args, |json| serde_json::from_str(json).ok()));
const AS_NUMBER: Kernel =
    Kernel::new("json_number", |(), args| args.map_strings::<Float64Array, _>(|json| parsed(json)?.as_f64()));
const AS_BOOL: Kernel =
    Kernel::new("json_bool", |(), args| args.map_strings::<BooleanArray, _>(|json| parsed(json)?.as_bool()));
const TO_DOUBLE: Kernel = Kernel::new("json_double", |(), args| args.map_strings::<Float64Array, _>(double));
const PRINT: Kernel = Kernel::new("json_print", |(), args| map_memoized(args, print));

pub(super) fn register(registry: &mut Registry) {
    registry.rewrite(JSON_MEMBER, 2..=2, bind);
    registry.rewrite(JSON_CONTAINS, 2..=2, bind_contains);
    registry.rewrite("to_json", 1..=1, to_json);
    registry.kernel(MEMBER);
    registry.kernel(CONTAINS);
    for kernel in [AS_VALUE, SORT_KEY, SAME_TYPE, AS_TEXT, AS_NUMBER, AS_BOOL, TO_DOUBLE, PRINT] {
        registry.kernel(kernel);
    }
}

fn bind(member: &Call<'_>) -> Result<Typed> {
    let document = member.arg(0)?;
    let (Some(DataType::Json), Some(key)) = (document.ty.data, member.arg(1)?.text()) else {
        return Err(
            Error::of(Code::InvalidOperation).hint("use -> with a JSON tag and a constant key: tag->'key'")
        );
    };
    Ok(MEMBER.call(key.to_owned(), Ty::JSON_MEMBER, vec![document.expr.clone()]))
}

fn bind_contains(call: &Call<'_>) -> Result<Typed> {
    let document = call.arg(0)?;
    let is_document = document.ty.is_json() && !document.ty.json_member;
    let Some(key) = call.arg(1)?.text().filter(|_| is_document) else {
        let hint = "use CONTAINS with a JSON tag and a constant key: tag CONTAINS 'key'";
        return Err(Error::of(Code::InvalidOperation).hint(hint));
    };
    Ok(CONTAINS.call(key.to_owned(), Ty::plain(DataType::Bool), vec![document.expr.clone()]))
}

/// A key whose value is null is present. Like every predicate, this is false for a NULL tag.
fn contains(key: &str, args: &Args<'_>) -> Output {
    let mut last = (None, false);
    let found = args.strings(0)?.iter().map(|document| {
        if last.0 != document {
            last = (document, document.and_then(parsed).is_some_and(|json| json.get(key).is_some()));
        }
        Some(last.1)
    });
    Ok(Arc::new(found.collect::<BooleanArray>()))
}

/// Reads a text constant by the rules for JSON tags.
fn to_json(call: &Call<'_>) -> Result<Typed> {
    let text = call.string(0)?;
    if text.constant().is_none() {
        return Err(type_error(call.name).hint("pass a string literal"));
    }
    let raw = Raw::Quoted(text.text().unwrap_or_default());
    let context = LiteralContext::new(call.precision, call.zone(), 0);
    let document = match parse_value(DataType::Json, raw, &context) {
        Ok(model::Value::Text(document)) => Some(document),
        Ok(_) => None,
        Err(misfit) => {
            return Err(value_error(call.name).hint(format!("pass a flat object: {}", misfit.reason())));
        }
    };
    Ok(Typed::literal(ScalarValue::Utf8(document), Ty::plain(DataType::Json)))
}

/// Bytes that sort like the members: `null`, booleans, then numbers by value, then strings by code point.
pub fn sort_key(member: Expr) -> Expr {
    SORT_KEY.call((), Ty::plain(DataType::Varbinary(u16::MAX)), vec![member]).expr
}

fn sort_bytes(json: &str) -> Option<Vec<u8>> {
    Some(match parsed(json)? {
        Value::Null => Vec::new(),
        Value::Bool(value) => vec![0, u8::from(value)],
        Value::Number(number) => {
            let bits = (ordinal(float_order::key(number.as_f64()?)) ^ i64::MIN).cast_unsigned();
            [&[1], bits.to_be_bytes().as_slice()].concat()
        }
        Value::String(string) => [&[2], string.as_bytes()].concat(),
        // A UNION can put whole documents among members.
        _ => [&[3], json.as_bytes()].concat(),
    })
}

/// A member beside another operand of a comparison, both of one type then; `None` where neither is a member.
pub(crate) fn unify(left: &Typed, right: &Typed) -> Result<Option<(Typed, Typed)>> {
    Ok(match (left.ty.json_member, right.ty.json_member) {
        (false, false) if left.ty.is_json() != right.ty.is_json() => {
            return Err(Error::of(Code::JsonMisplaced));
        }
        (false, false) => None,
        (true, false) => Some((beside(left, right.ty)?, right.clone())),
        (false, true) => Some((left.clone(), beside(right, left.ty)?)),
        (true, true) => {
            let key = |member: &Typed| {
                Typed::new(sort_key(as_value(member.clone()).expr), Ty::plain(DataType::Varbinary(u16::MAX)))
            };
            Some((key(left), key(right)))
        }
    })
}

/// The condition that two members have the same type, without which no comparison of them holds. `None` for other
/// operands, and for two columns such as MIN and MAX of a member, which compare in sort order.
pub(super) fn same_type(left: &Typed, right: &Typed) -> Option<Expr> {
    let are_columns = matches!((&left.expr, &right.expr), (Expr::Column(_), Expr::Column(_)));
    (left.ty.json_member && right.ty.json_member && !are_columns).then(|| {
        SAME_TYPE.call((), Ty::plain(DataType::Bool), vec![left.expr.clone(), right.expr.clone()]).expr
    })
}

fn beside(member: &Typed, other: Ty) -> Result<Typed> {
    if other.is_string() {
        Ok(as_text(member.clone()))
    } else if other.is_bool() {
        Ok(as_bool(member))
    } else if other.is_numeric() {
        Ok(as_number(member))
    } else {
        Err(Error::not_supported("comparing members of JSON tags with times and binary values"))
    }
}

/// A member as an operand, for which `null` is NULL. Other values stay as they are.
pub fn as_value(value: Typed) -> Typed {
    if !value.ty.json_member {
        return value;
    }
    AS_VALUE.call((), value.ty, vec![value.expr])
}

/// A member's string, NULL for any other value; what is no member stays as it is.
pub(crate) fn as_text(value: Typed) -> Typed {
    if !value.ty.json_member {
        return value;
    }
    AS_TEXT.call((), Ty::plain(TEXT), vec![value.expr])
}

fn as_number(member: &Typed) -> Typed {
    AS_NUMBER.call((), Ty::plain(DataType::Double), vec![member.expr.clone()])
}

fn as_bool(member: &Typed) -> Typed {
    AS_BOOL.call((), Ty::plain(DataType::Bool), vec![member.expr.clone()])
}

/// A member in arithmetic: its number, 0 or 1 for a boolean, of a string the number that it begins with.
pub(crate) fn to_double(member: Typed) -> Typed {
    TO_DOUBLE.call((), Ty::plain(DataType::Double), vec![member.expr])
}

/// A member as a result shows it: strings within quotes, nothing in them escaped, and numbers with nine decimals.
/// This loses information, so it is the last step of a query. Other values stay as they are.
pub fn printed(member: Typed) -> Typed {
    if !member.ty.json_member {
        return member;
    }
    PRINT.call((), Ty::plain(DataType::Json), vec![member.expr])
}

fn parsed(json: &str) -> Option<Value> {
    serde_json::from_str(json).ok()
}

fn double(json: &str) -> Option<f64> {
    match parsed(json)? {
        Value::String(string) => prefix_double(&string),
        Value::Bool(value) => Some(f64::from(u8::from(value))),
        other => other.as_f64(),
    }
}

fn print(json: &str) -> Option<String> {
    match parsed(json)? {
        Value::String(string) => Some(format!("\"{string}\"")),
        Value::Number(number) => number.as_f64().map(|number| format!("{number:.9}")),
        _ => Some(json.to_owned()),
    }
}

/// JSON text of what `document` has under `key`.
fn any_member_of(document: &str, key: &str) -> Option<String> {
    let members: Map<String, Value> = serde_json::from_str(document).ok()?;
    serde_json::to_string(members.get(key)?).ok()
}

/// As [`any_member_of`], but `null` counts as missing.
pub(super) fn member_of(document: &str, key: &str) -> Option<String> {
    any_member_of(document, key).filter(|json| json != NULL)
}

/// Maps text to text and reuses the previous result, because adjacent rows usually have the same tag.
fn map_memoized(args: &Args<'_>, f: impl Fn(&str) -> Option<String>) -> Output {
    let mut last: Option<(&str, Option<String>)> = None;
    args.map_strings::<StringArray, _>(|text| match &last {
        Some((input, output)) if *input == text => output.clone(),
        _ => last.insert((text, f(text))).1.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_by_their_key() {
        let document = r#"{"a":1,"b":"te\"xt","c":true,"d":null}"#;
        let found = ["a", "b", "c", "d", "e"].map(|key| member_of(document, key));
        assert_eq!(found, [Some("1".into()), Some(r#""te\"xt""#.into()), Some("true".into()), None, None]);
        assert_eq!(any_member_of(document, "d").as_deref(), Some("null"));
        assert_eq!(member_of("no document", "a"), None);
    }
}
