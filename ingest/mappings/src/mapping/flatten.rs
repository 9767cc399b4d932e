//! The columns of `COLUMNS (*)`. A column's name is its path, so different paths have different names.

use std::borrow::Cow;
use std::fmt::Write as _;

use ingest::Datum;
use ingest::messages::{Field, JsonTree, MESSAGE_BYTES_MAX};
use model::limits::NAME_BYTES_MAX;
use model::mqtt::Filter;
use model::path::{ESCAPE, SEPARATOR};

/// A longer array, such as a waveform, stays JSON text. It would use up the columns of the super table.
const ARRAY_ITEMS_MAX: usize = 16;

/// Adds a field for each value in the object `document`, except for those within the `taken` ones. It stops once the
/// fields exceed the limit of a message.
pub(super) fn add_keys<'a>(
    document: &'a JsonTree<'a>,
    taken: impl Iterator<Item = &'a JsonTree<'a>>,
    fields: &mut Vec<Field<'a>>,
) {
    let JsonTree::Object(members) = document else { return };
    fields.reserve_exact(members.len());
    let mut taken = Vec::from_iter(taken.map(address));
    taken.sort_unstable();
    let mut walk = Walk { taken, path: String::new(), fields, bytes: 0 };
    for (key, value) in members {
        // Most keys are columns as they are.
        if is_plain(key) && !matches!(value, JsonTree::Object(_) | JsonTree::Array(_)) {
            walk.visit(value, Some(&**key));
        } else {
            walk.path.clear();
            push_key(&mut walk.path, key);
            walk.visit(value, None);
        }
    }
}

struct Walk<'a, 'b> {
    /// Sorted.
    taken: Vec<usize>,
    path: String,
    fields: &'b mut Vec<Field<'a>>,
    /// Of the fields, without the text of their values. A long key is repeated in the name of each value below it.
    bytes: usize,
}

impl<'a> Walk<'a, '_> {
    /// The parser has limited the depth. `name` stands for `self.path`, and is given only for a single value.
    fn visit(&mut self, value: &'a JsonTree<'a>, name: Option<&'a str>) {
        if self.bytes > MESSAGE_BYTES_MAX || self.taken.binary_search(&address(value)).is_ok() {
            return;
        }
        let length = name.map_or(self.path.len(), str::len);
        // Below a path that is too long for a column, everything is one value, which is rejected once.
        let has_room = length <= NAME_BYTES_MAX;
        match value {
            JsonTree::Object(members) if has_room => {
                for (key, member) in members {
                    self.path.truncate(length);
                    self.path.push(SEPARATOR);
                    push_key(&mut self.path, key);
                    self.visit(member, None);
                }
            }
            JsonTree::Array(items) if has_room && items.len() <= ARRAY_ITEMS_MAX => {
                for (index, item) in items.iter().enumerate() {
                    self.path.truncate(length);
                    let _ = write!(self.path, "{SEPARATOR}{index}");
                    self.visit(item, None);
                }
            }
            _ => {
                let name = || name.map_or_else(|| Cow::Owned(self.path.clone()), Cow::Borrowed);
                let field = value.datum().map(|datum| (name(), datum));
                self.bytes += field.as_ref().map_or(0, |_| length + size_of::<Datum<'_>>());
                self.fields.extend(field);
            }
        }
    }
}

/// The column for a plain value: the levels of its topic that `#` matches, or without `#` the last level. The first
/// filter that matches applies. Without one, it is the whole topic.
pub(super) fn topic_key(filters: &[Filter], topic: &str) -> Option<String> {
    let filter = filters.iter().find(|filter| filter.matches(topic));
    let mut levels = topic.split('/').skip(filter.map_or(0, |filter| filter.as_str().matches('/').count()));
    let mut name = String::new();
    push_key(&mut name, levels.next()?);
    for level in levels {
        name.push(SEPARATOR);
        push_key(&mut name, level);
    }
    Some(name)
}

/// The column of a path whose name belongs to a named column. No path is spelled like it.
pub(super) fn displaced(name: &str) -> String {
    format!("{ESCAPE}_{name}")
}

fn is_plain(key: &str) -> bool {
    !key.bytes().any(|byte| matches!(char::from(byte), SEPARATOR | ESCAPE))
}

fn push_key(path: &mut String, key: &str) {
    if is_plain(key) {
        return path.push_str(key);
    }
    for c in key.chars() {
        if matches!(c, SEPARATOR | ESCAPE) {
            path.push(ESCAPE);
        }
        path.push(c);
    }
}

fn address(value: &JsonTree<'_>) -> usize {
    std::ptr::from_ref(value).addr()
}
