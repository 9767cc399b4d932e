//! The rule by which every writer finds the child table of a series.
//!
//! A writer first uses the table of the name that it would give. If there is none, it passes the children that
//! [have its tags](has_tags) to [`choose`]. The result depends only on what is stored, so it is the same after a restart.

use model::series::is_generated_name;
use model::tag_digest::is_absent;
use model::{Code, Error, Value, quote_name};

/// The table of a series whose own name has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice<T> {
    /// A new one with that name.
    New,
    /// This one.
    Existing(T),
    /// A new one, although this one seems to hold the same series. The writer reports that.
    Twin(T),
}

/// Decides among the `equal` children of `stable`, which have the tags of a series. `describe` gives a child's name and tags.
///
/// `tags_hold_name` says that those tags hold every part of the series' name that varies. Otherwise different devices can
/// have them.
pub fn choose<T: Clone>(
    stable: &str,
    tags_hold_name: bool,
    equal: &[T],
    describe: impl Fn(&T) -> (&str, &[Value]),
) -> Choice<T> {
    let by_name = |a: &&T, b: &&T| describe(a).0.cmp(describe(b).0);
    match equal {
        [only] if tags_hold_name => Choice::Existing(only.clone()),
        [only] => {
            let (name, tags) = describe(only);
            let is_named_after_tags = is_generated_name(name)
                || name.trim_end_matches('_') == imported_table_name(stable, tags).trim_end_matches('_');
            if is_named_after_tags { Choice::Twin(only.clone()) } else { Choice::New }
        }
        _ if !tags_hold_name => Choice::New,
        // Users may give their own tables the same tags. A table of points has no other meaning than its tags.
        _ => match equal.iter().filter(|child| is_generated_name(describe(child).0)).min_by(by_name) {
            Some(of_points) => Choice::Existing(of_points.clone()),
            None => equal.iter().min_by(by_name).cloned().map_or(Choice::New, Choice::Twin),
        },
    }
}

/// Whether a child with the `stored` tags has those of a series. `given` returns the series' tag at a position, or `None` if
/// the writer does not give it. It must then be NULL, unless it `is_server_tag`.
pub fn has_tags<'a>(
    stored: &[Value],
    given: impl Fn(usize) -> Option<&'a Value>,
    is_server_tag: impl Fn(usize) -> bool,
) -> bool {
    stored.iter().enumerate().all(|(position, stored)| match given(position) {
        Some(given) => is_same_tag(stored, given),
        None => is_absent(stored) || is_server_tag(position),
    })
}

/// Equality under which a NaN equals itself, and empty text equals NULL.
#[must_use]
pub fn is_same_tag(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Float(a), Value::Float(b)) if a.is_nan() => b.is_nan(),
        (Value::Double(a), Value::Double(b)) if a.is_nan() => b.is_nan(),
        _ => a == b || (is_absent(a) && is_absent(b)),
    }
}

/// Reports that two tables of `database` have the same tags. The remedy keeps the table that a writer finds by its name, so
/// that it works while rows arrive.
#[must_use]
pub fn twins(database: &str, kept: &str, other: &str) -> Error {
    let text =
        format!("the tables {kept} and {other} have the same tags, so one series may be counted twice");
    let [kept, other] = [kept, other].map(|table| format!("{}.{}", quote_name(database), quote_name(table)));
    Error::text(Code::TableExists, text).hint(format!(
        "if they are one device, run INSERT INTO {kept} SELECT * FROM {other}; DROP TABLE {other}"
    ))
}

/// The name that an import gives a child of `stable`. `tags` are in the super table's order.
#[must_use]
pub fn imported_table_name(stable: &str, tags: &[Value]) -> String {
    tags.iter().map(tag_text).fold(stable.to_owned(), |name, part| name + "_" + &part).replace('.', "_")
}

/// A tag as it is spelled in a name.
#[must_use]
pub fn tag_text(tag: &Value) -> String {
    match tag {
        Value::Null => String::new(),
        // `Value` pads and rounds floats for display.
        Value::Float(float) => float.to_string(),
        Value::Double(float) => float.to_string(),
        _ => tag.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASHED: &str = "t_0123456789abcdef0123456789abcdef";

    #[test]
    fn only_tags_that_hold_the_name_choose_an_existing_table() {
        let tags = [Value::Text("a".into()), Value::Null];
        for (tags_hold_name, equal, expected) in [
            (true, &[][..], Choice::New),
            (true, &["x"], Choice::Existing("x")),
            (true, &["y", "x"], Choice::Twin("x")),
            (true, &["x", HASHED], Choice::Existing(HASHED)),
            (false, &["x"], Choice::New),
            (false, &["m_a"], Choice::Twin("m_a")),
            (false, &[HASHED], Choice::Twin(HASHED)),
            (false, &["m_a", "x"], Choice::New),
        ] {
            let children = Vec::from_iter(equal.iter().map(|name| (*name, &tags)));
            let name = match choose("m", tags_hold_name, &children, |(name, tags)| (*name, &tags[..])) {
                Choice::New => Choice::New,
                Choice::Existing((name, _)) => Choice::Existing(name),
                Choice::Twin((name, _)) => Choice::Twin(name),
            };
            assert_eq!(name, expected, "{tags_hold_name} {equal:?}");
        }
    }

    #[test]
    fn a_tag_of_the_server_is_compared_only_if_it_is_given() {
        let (stored, other) = ([Value::Int(1), Value::Int(2)], Value::Int(3));
        let first = |position| stored.get(position).filter(|_| position == 0);
        assert!(has_tags(&stored, first, |position| position == 1));
        assert!(!has_tags(&stored, first, |_| false));
        assert!(!has_tags(&stored, |position| first(position).or(Some(&other)), |_| true));
    }
}
