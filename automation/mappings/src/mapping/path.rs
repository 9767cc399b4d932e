//! What `$[..]` names in a JSON payload.

use ingest::messages::JsonTree;

/// Separates the keys of a path, and of a flattened column's name.
pub(super) const SEPARATOR: char = '.';
/// Before a separator or itself, it makes that character a part of the key.
pub(super) const ESCAPE: char = '\\';

/// Keys and array indexes, joined by dots.
pub(super) struct Path {
    /// As it was written.
    pub text: String,
    /// `text` without its escapes.
    keys: String,
    /// Where in `keys` a key can end: at each dot that was not escaped, and at the end.
    ends: Vec<usize>,
}

impl Path {
    pub fn new(text: String) -> Self {
        let (mut keys, mut ends, mut chars) = (String::new(), Vec::new(), text.chars().peekable());
        while let Some(c) = chars.next() {
            if c == SEPARATOR {
                ends.push(keys.len());
            }
            keys.push(chars.next_if(|next| c == ESCAPE && matches!(*next, SEPARATOR | ESCAPE)).unwrap_or(c));
        }
        ends.push(keys.len());
        Self { text, keys, ends }
    }

    /// Whether it is `*`, the whole record.
    pub fn is_whole(&self) -> bool {
        self.text == "*"
    }

    /// Whether it can name something in a document that is an array.
    pub fn reads_an_array(&self) -> bool {
        self.is_whole()
            || self.text.split(SEPARATOR).next().is_some_and(|first| first.parse::<usize>().is_ok())
    }

    /// A key may contain dots. The whole path as one key comes first, and then the shortest keys that lead to a value.
    pub fn find<'a>(&self, document: &'a JsonTree<'a>) -> Option<&'a JsonTree<'a>> {
        if self.is_whole() {
            return Some(document);
        }
        document.get(&self.text).or_else(|| self.descend(document, 0, &self.ends))
    }

    /// It visits no value twice, so its depth and time are bounded by the document's.
    fn descend<'a>(
        &self,
        value: &'a JsonTree<'a>,
        start: usize,
        mut ends: &[usize],
    ) -> Option<&'a JsonTree<'a>> {
        while let Some((&end, later)) = ends.split_first() {
            let key = self.keys.get(start..end)?;
            let child = match value {
                JsonTree::Array(items) => key.parse().ok().and_then(|index: usize| items.get(index)),
                _ => value.get(key),
            };
            let found = if later.is_empty() {
                child
            } else {
                child.and_then(|child| self.descend(child, end + 1, later))
            };
            if found.is_some() {
                return found;
            }
            ends = later;
        }
        None
    }
}
