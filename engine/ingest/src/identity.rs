//! The rule by which every writer finds the child table of a series.
//!
//! A writer first uses the table of the name that it would give. If there is none, it passes the children that
//! [have its tags](has_tags) to [`choose`]. The result depends only on what is stored, so it is the same after a restart.
//! If that finds no table either, the engine looks for one that the series can take: see [`model::tag_index`].

use std::cmp::Reverse;

use model::series::is_generated_name;
use model::tag_digest::is_absent;
pub use model::tag_digest::tag_text;
use model::{Code, Error, Value, quote_name};

/// A series as its writer gives it.
#[derive(Clone, Copy, Debug)]
pub struct NamedSeries<'a> {
    /// The name that the writer would give a new table.
    pub name: &'a str,
    /// The tags, with their positions in the schema.
    pub tags: &'a [(usize, Value)],
}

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
    let is_series = |child: &&T| is_named_after_tags(stable, describe(child));
    match equal {
        [only] if tags_hold_name => Choice::Existing(only.clone()),
        [only] if is_series(&only) => Choice::Twin(only.clone()),
        _ if !tags_hold_name => Choice::New,
        _ => match equal.iter().filter(is_series).min_by(by_name) {
            Some(first) => Choice::Existing(first.clone()),
            None => equal.iter().min_by(by_name).cloned().map_or(Choice::New, Choice::Twin),
        },
    }
}

/// Whether points or an import have named a child after its tags. It then stands for their series, whereas users may give
/// their own tables the same tags.
#[must_use]
pub fn is_named_after_tags(stable: &str, (name, tags): (&str, &[Value])) -> bool {
    // An import appends the generated name if the joined one is taken.
    let end = name.rfind("t_").filter(|at| name.get(*at..).is_some_and(is_generated_name));
    let joined = end.and_then(|end| name.get(..end)).unwrap_or(name);
    let Some(rest) = joined.strip_prefix(&stable.replace('.', "_")) else { return joined.is_empty() };
    // An import may join the tags in another order, and keeps spellings such as `17.0` or `True`.
    let mut parts = Vec::from_iter(tags.iter().map(|tag| tag_text(tag).replace('.', "_").to_lowercase()));
    parts.sort_by_key(|part| Reverse(part.len()));
    let without = |rest: String, part: &String| rest.contains(part).then(|| rest.replacen(part, "", 1));
    let has_number = tags.iter().any(|tag| !matches!(tag, Value::Text(_) | Value::Null));
    let is_filler = |c: char| c == '_' || (c == '0' && has_number);
    parts.iter().try_fold(rest.to_lowercase(), without).is_some_and(|left| left.chars().all(is_filler))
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
            (true, &["a", "m_a"], Choice::Existing("m_a")),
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
    fn an_imported_name_may_have_any_order_and_spelling_but_nothing_else() {
        let tags = [Value::Text("a.b".into()), Value::Double(1.1), Value::Bool(true), Value::Null];
        for name in ["m_a_b_1_1_true_", "m_True_1_10_a_b", &format!("m_a_b_1_10_true_{HASHED}"), HASHED] {
            assert!(is_named_after_tags("m", (name, &tags)), "{name}");
        }
        for name in ["m_a_b_1_1_true_2", "m_a_b_true", "n_a_b_1_1_true"] {
            assert!(!is_named_after_tags("m", (name, &tags)), "{name}");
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
