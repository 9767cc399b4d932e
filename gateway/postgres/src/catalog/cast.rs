//! Converts values between types, and to and from their text.

use super::datum::{Datum, check_size, unsupported};
use super::names::{parse_ident, quote_ident};
use super::snapshot::Snapshot;
use super::types::{
    self, CHAR, Class, INT2, INT4, INT8, Oid, RECORD, REGCLASS, REGNAMESPACE, REGROLE, REGTYPE, TEXT, TYPES,
};
use crate::errors::{PgError, PgResult};

/// `value`, which has the type `from`, as the type `to`.
pub(super) fn cast(value: &Datum, from: Oid, to: Oid, snapshot: &Snapshot) -> PgResult<Datum> {
    Ok(match (value, types::class(to)) {
        (Datum::Null, _) => Datum::Null,
        (Datum::Text(text), Class::Text) if to == CHAR => text.chars().take(1).collect::<String>().into(),
        (Datum::Text(_), Class::Text) | (Datum::Bool(_), Class::Bool) | (Datum::Float(_), Class::Float) => {
            value.clone()
        }
        (Datum::Bool(value), Class::Text) => value.to_string().into(),
        (_, Class::Text) => {
            let text = to_text(value, from, snapshot);
            check_size(text.len())?;
            text.into()
        }
        (Datum::Text(text), _) => from_text(text, to, snapshot)?,
        (Datum::Bool(value), Class::Int) => Datum::Int((*value).into()),
        (Datum::Int(value), Class::Bool) => Datum::Bool(*value != 0),
        (Datum::Int(value), Class::Int) => in_range(*value, to)?,
        (Datum::Int(value), Class::Float) => Datum::Float(*value as f64),
        (Datum::Float(value), Class::Int) => from_text(&value.round_ties_even().to_string(), to, snapshot)?,
        (Datum::Array(elements), Class::Array(element)) => {
            let from = types::element(from).unwrap_or(TEXT);
            let elements = elements.iter().map(|value| cast(value, from, element, snapshot));
            Datum::array(elements.collect::<PgResult<_>>()?)?
        }
        _ => return Err(unsupported(&format!("a cast to {}", types::format_type(to, -1)))),
    })
}

/// Whether a cast from text to `ty` looks up a name.
pub(super) fn needs_names(ty: Oid) -> bool {
    types::is_alias(types::element(ty).unwrap_or(ty))
}

pub(super) fn in_range(value: i64, ty: Oid) -> PgResult<Datum> {
    let fits = match ty {
        INT2 => i16::try_from(value).is_ok(),
        INT4 => i32::try_from(value).is_ok(),
        INT8 => true,
        _ => Oid::try_from(value).is_ok(),
    };
    if fits { Ok(Datum::Int(value)) } else { Err(out_of_range(ty)) }
}

pub(super) fn out_of_range(ty: Oid) -> PgError {
    PgError::new("22003", format!("{} out of range", types::format_type(ty, -1))).hint("use a wider type")
}

fn from_text(text: &str, ty: Oid, snapshot: &Snapshot) -> PgResult<Datum> {
    let invalid = || {
        let name = types::format_type(ty, -1);
        PgError::new("22P02", format!("invalid input syntax for type {name}: \"{text}\""))
    };
    match types::class(ty) {
        Class::Bool => match text.trim().to_ascii_lowercase().as_str() {
            "t" | "true" | "y" | "yes" | "on" | "1" => Ok(true.into()),
            "f" | "false" | "n" | "no" | "off" | "0" => Ok(false.into()),
            _ => Err(invalid()),
        },
        Class::Int => match text.trim().parse() {
            Ok(value) => in_range(value, ty),
            Err(_) if types::is_alias(ty) => {
                object_named(text, ty, snapshot).map(Datum::from).ok_or_else(|| missing_object(text, ty))
            }
            Err(_) => Err(invalid()),
        },
        Class::Float => text.trim().parse().map(Datum::Float).map_err(|_| invalid()),
        Class::Text => Ok(text.into()),
        Class::Array(element) => {
            check_size(text.len())?;
            let texts: Vec<Datum> = match types::is_vector(ty) {
                true => text.split_whitespace().map(Datum::from).collect(),
                false => array_elements(text).ok_or_else(invalid)?,
            };
            let elements = texts.iter().map(|text| cast(text, TEXT, element, snapshot));
            Datum::array(elements.collect::<PgResult<_>>()?)
        }
        Class::Other => Err(unsupported(&format!("a value of type {}", types::format_type(ty, -1)))),
    }
}

/// The texts in `{a,"b c",NULL}`.
fn array_elements(text: &str) -> Option<Vec<Datum>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?.trim();
    let (mut elements, mut element) = (Vec::new(), String::new());
    let (mut in_quotes, mut was_quoted) = (false, false);
    let mut chars = inner.chars().chain((!inner.is_empty()).then_some(','));
    while let Some(char) = chars.next() {
        match char {
            '\\' => element.push(chars.next()?),
            '"' => (in_quotes, was_quoted) = (!in_quotes, true),
            _ if in_quotes => element.push(char),
            '{' | '}' => return None,
            ',' => {
                let text = if was_quoted { element.as_str() } else { element.trim_end() };
                elements.push((was_quoted || !text.eq_ignore_ascii_case("null")).then_some(text).into());
                (element, was_quoted) = (String::new(), false);
            }
            _ if char.is_whitespace() && (was_quoted || element.is_empty()) => {}
            _ => element.push(char),
        }
    }
    (!in_quotes && element.is_empty()).then_some(elements)
}

/// The object that `text` names, for an alias type such as `regclass`.
pub(super) fn object_named(text: &str, ty: Oid, snapshot: &Snapshot) -> Option<Oid> {
    let name = || parse_ident(text)?.pop();
    match ty {
        REGCLASS => snapshot.relation_named(text).map(|relation| relation.oid),
        REGTYPE => types::named(text),
        REGNAMESPACE => snapshot.schema_oid(&name()?),
        REGROLE => {
            name().and_then(|name| snapshot.roles.iter().find(|role| role.name == name)).map(|role| role.oid)
        }
        _ => {
            let name = parse_ident(text.split('(').next()?)?.pop()?;
            functions().find(|(known, _)| *known == name).map(|(_, oid)| oid)
        }
    }
}

pub(super) fn missing_object(name: &str, ty: Oid) -> PgError {
    let (state, kind) = match ty {
        REGCLASS => ("42P01", "relation"),
        REGTYPE => ("42704", "type"),
        REGNAMESPACE => ("3F000", "schema"),
        REGROLE => ("42704", "role"),
        _ => ("42883", "function"),
    };
    PgError::new(state, format!("{kind} \"{name}\" does not exist"))
        .hint("check the name and your privileges")
}

fn functions() -> impl Iterator<Item = (&'static str, Oid)> {
    TYPES.values().flat_map(|info| info.functions)
}

fn object_name(oid: Oid, ty: Oid, snapshot: &Snapshot) -> Option<String> {
    match ty {
        _ if oid == 0 => Some("-".to_owned()),
        REGCLASS => snapshot.relation(oid).map(|relation| match snapshot.is_visible(relation) {
            true => quote_ident(&relation.name),
            false => relation.qualified_name(),
        }),
        REGTYPE => TYPES.get(&oid).map(|info| info.sql_name.clone()),
        REGNAMESPACE => snapshot.schema_name(oid).map(quote_ident),
        REGROLE => snapshot.role_name(oid).map(quote_ident),
        _ => functions().find(|(_, known)| *known == oid).map(|(name, _)| name.to_owned()),
    }
}

/// The text that a client receives. Empty for NULL.
pub(super) fn to_text(value: &Datum, ty: Oid, snapshot: &Snapshot) -> String {
    match value {
        Datum::Null => String::new(),
        Datum::Bool(value) => if *value { "t" } else { "f" }.to_owned(),
        Datum::Int(value) => Oid::try_from(*value)
            .ok()
            .filter(|_| types::is_alias(ty))
            .and_then(|oid| object_name(oid, ty, snapshot))
            .unwrap_or_else(|| value.to_string()),
        Datum::Float(value) => value.to_string().replace("inf", "Infinity"),
        Datum::Text(text) => String::from(&**text),
        Datum::Array(elements) => {
            let element = types::element(ty).unwrap_or(TEXT);
            let texts = elements.iter().map(|value| match value {
                Datum::Null if ty == RECORD => String::new(),
                Datum::Null => "NULL".to_owned(),
                _ => quote_element(to_text(value, element, snapshot)),
            });
            let texts = Vec::from_iter(texts);
            match ty {
                _ if types::is_vector(ty) => texts.join(" "),
                RECORD => format!("({})", texts.join(",")),
                _ => format!("{{{}}}", texts.join(",")),
            }
        }
    }
}

fn quote_element(text: String) -> String {
    let is_special = |char: char| char.is_whitespace() || "{},\"\\".contains(char);
    if text.is_empty() || text.eq_ignore_ascii_case("null") || text.contains(is_special) {
        return format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    }
    text
}

/// The binary form that a client receives.
pub(super) fn to_binary(value: &Datum, ty: Oid) -> Vec<u8> {
    let length = usize::try_from(types::length(ty)).unwrap_or(8).min(8);
    match value {
        Datum::Null => Vec::new(),
        Datum::Bool(value) => vec![u8::from(*value)],
        Datum::Int(value) => value.to_be_bytes().into_iter().skip(8 - length).collect(),
        #[expect(clippy::cast_possible_truncation, reason = "the type has only this precision")]
        Datum::Float(value) if length == 4 => (*value as f32).to_be_bytes().into(),
        Datum::Float(value) => value.to_be_bytes().into(),
        Datum::Text(text) if ty == CHAR => vec![text.bytes().next().unwrap_or(0)],
        Datum::Text(text) => text.as_bytes().into(),
        Datum::Array(elements) => array_to_binary(elements, ty),
    }
}

/// The dimensions, whether there are NULLs, the elements' type, the length and first index, and the elements.
fn array_to_binary(elements: &[Datum], ty: Oid) -> Vec<u8> {
    let element = types::element(ty).unwrap_or(TEXT);
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let mut header =
        vec![u32::from(!elements.is_empty()), elements.iter().any(Datum::is_null).into(), element];
    if !elements.is_empty() {
        header.extend([count(elements.len()), u32::from(!types::is_vector(ty))]);
    }
    let mut bytes = Vec::from_iter(header.into_iter().flat_map(u32::to_be_bytes));
    for value in elements {
        let binary = to_binary(value, element);
        bytes.extend(if value.is_null() { u32::MAX } else { count(binary.len()) }.to_be_bytes());
        bytes.extend(binary);
    }
    bytes
}
