//! What `$[path]` names in a document, for mappings, sinks and rule nodes alike.
//!
//! A path is keys and array indexes, joined by dots. A key may itself contain dots.

use serde_json::Value;

/// The path of the whole payload. Callers handle it, because a payload need not be JSON.
pub const WHOLE: &str = "*";
/// Separates the keys of a path, and of a flattened column's name.
pub const SEPARATOR: char = '.';
/// Before a separator or itself, it makes that character a part of the key.
pub const ESCAPE: char = '\\';

/// A value in a document.
pub trait Tree {
    /// The member `key` of an object, or the item of an array whose index `key` spells.
    fn child(&self, key: &str) -> Option<&Self>;

    /// Whether it stands for a value that is not known yet, so that every path into it ends here.
    fn is_unknown(&self) -> bool {
        false
    }
}

impl Tree for Value {
    fn child(&self, key: &str) -> Option<&Self> {
        match self {
            Self::Array(items) => items.get(key.parse::<usize>().ok()?),
            _ => self.get(key),
        }
    }
}

/// The value at `path`. The whole path as one key comes first, and then the shortest keys that lead to a value.
///
/// Backslashes are last read as ordinary characters, because the names of flattened columns contain them.
pub fn find<'a, T: Tree>(document: &'a T, path: &str) -> Option<&'a T> {
    let unescaped = || {
        let (keys, separators) = path.contains(ESCAPE).then(|| unescape(path))?;
        descend(document, &keys, 0, separators.iter().copied())
    };
    let as_written = || descend(document, path, 0, path.match_indices(SEPARATOR).map(|(at, _)| at));
    document.child(path).or_else(unescaped).or_else(as_written)
}

/// `path` without its escapes, and where in that text the separators are that were not escaped.
fn unescape(path: &str) -> (String, Vec<usize>) {
    let (mut keys, mut separators, mut chars) = (String::new(), Vec::new(), path.chars().peekable());
    while let Some(c) = chars.next() {
        if c == SEPARATOR {
            separators.push(keys.len());
        }
        keys.push(chars.next_if(|next| c == ESCAPE && matches!(*next, SEPARATOR | ESCAPE)).unwrap_or(c));
    }
    (keys, separators)
}

/// Follows `keys` from `start` on. Each step goes one level down, so the document bounds the depth.
fn descend<'a, T: Tree>(
    value: &'a T,
    keys: &str,
    start: usize,
    mut separators: impl Iterator<Item = usize> + Clone,
) -> Option<&'a T> {
    if value.is_unknown() {
        return Some(value);
    }
    while let Some(end) = separators.next() {
        let child = value.child(keys.get(start..end)?);
        if let Some(found) = child.and_then(|child| descend(child, keys, end + 1, separators.clone())) {
            return Some(found);
        }
    }
    value.child(keys.get(start..)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_may_contain_dots_and_arrays_have_indexes() {
        let document = json!({"r": {"o.t": 1, "pm2\\.5": 2, "l": [0, {"a.b": 3}]}, "x.y": 4,
            "x": {"y": 0, "u.v": 5, "u": {"v": 6}}});
        for (path, expected) in [
            ("r.o.t", Some(1)),
            (r"r.o\.t", Some(1)),
            (r"r.pm2\.5", Some(2)),
            (r"r.pm2\\.5", Some(2)),
            ("r.l.1.a.b", Some(3)),
            ("x.y", Some(4)),
            (r"x.u\.v", Some(5)),
            ("x.u.v", Some(6)),
            (r"r\.o.t", None),
            ("r.l.2", None),
            ("r.l.-1", None),
            ("r.o.t.", None),
        ] {
            assert_eq!(find(&document, path), expected.map(Value::from).as_ref(), "{path}");
        }
    }

    fn documents() -> impl Strategy<Value = Value> {
        any::<u32>().prop_map(Value::from).prop_recursive(3, 40, 5, |inner| {
            prop_oneof![
                1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                4 => prop::collection::vec((r"[a0](\.[a0]){0,2}", inner), 0..6).prop_map(Value::from_iter),
            ]
        })
    }

    /// Each value with the keys that lead to it.
    fn leaves<'a>(value: &'a Value, keys: &[String]) -> Vec<(Vec<String>, &'a Value)> {
        let below = |(key, child): (String, &'a Value)| leaves(child, &[keys, &[key]].concat());
        match value {
            Value::Object(members) => members.iter().map(|(k, v)| (k.clone(), v)).flat_map(below).collect(),
            Value::Array(items) => (0..).map(|at: u8| at.to_string()).zip(items).flat_map(below).collect(),
            _ => vec![(keys.to_vec(), value)],
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn every_value_has_a_path_and_plain_keys_come_first(document in documents()) {
            for (keys, _) in leaves(&document, &[]).into_iter().filter(|(keys, _)| !keys.is_empty()) {
                let path = keys.join(".");
                let found = find(&document, &path);
                prop_assert!(found.is_some(), "{}", path);
                let plain = || path.split('.').try_fold(&document, |value, key| value.get(key));
                prop_assert_eq!(document.get(&path).or_else(plain).or(found), found, "{}", path);
            }
        }
    }
}
