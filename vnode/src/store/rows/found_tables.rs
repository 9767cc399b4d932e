//! The names and some tags of a list of tables, column by column.
//!
//! A scan of a super table looks up every child, and most children share their tag values. Each distinct value is
//! decoded once, so adding a table usually allocates nothing.

use hashbrown::HashMap;
use model::Value;

/// The result of a [`TableDirectory`](super::TableDirectory) lookup. Tables are identified by their position.
#[derive(Debug)]
pub struct FoundTables {
    names: String,
    name_ends: Vec<usize>,
    tags: Vec<FoundTag>,
    /// Bytes per row of each table's tags; `None` if the table is hidden.
    widths: Vec<Option<usize>>,
}

/// One tag of all tables.
#[derive(Debug, Default)]
pub(crate) struct FoundTag {
    /// The index among the super table's tags.
    place: usize,
    /// The distinct values, without NULL.
    pub(crate) distinct: Vec<Value>,
    /// For each table, the index into `distinct`.
    pub(crate) keys: Vec<Option<usize>>,
    /// Keys by the postcard encoding of their values.
    known: HashMap<Box<[u8]>, Option<usize>>,
}

impl FoundTables {
    /// Collects the tags at the indexes `places`.
    pub(crate) fn new(places: &[usize]) -> Self {
        let tags = places.iter().map(|&place| FoundTag { place, ..FoundTag::default() }).collect();
        Self { names: String::new(), name_ends: Vec::new(), tags, widths: Vec::new() }
    }

    /// Whether any tag is collected.
    pub(crate) fn has_tags(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Adds a table whose rows must not be returned. Its name is empty and its tags are NULL.
    pub(crate) fn push_hidden(&mut self) {
        self.name_ends.push(self.names.len());
        self.tags.iter_mut().for_each(|tag| tag.keys.push(None));
        self.widths.push(None);
    }

    /// Adds a table. Tags that are missing at the end of `tags` are NULL.
    pub(crate) fn push(&mut self, name: &str, tags: &[Value]) {
        self.push_encoded(name, |place| postcard::to_stdvec(tags.get(place)?).ok());
    }

    /// Adds a table. `encoded` returns the postcard encoding of the tag at an index.
    pub(crate) fn push_encoded<B: AsRef<[u8]>>(&mut self, name: &str, encoded: impl Fn(usize) -> Option<B>) {
        self.names.push_str(name);
        self.name_ends.push(self.names.len());
        let mut width = 0;
        for tag in &mut self.tags {
            let key = encoded(tag.place).and_then(|bytes| tag.key_of(bytes.as_ref()));
            tag.keys.push(key);
            width += match key.and_then(|key| tag.distinct.get(key)) {
                Some(Value::Text(text)) => text.len() + size_of::<i32>(),
                Some(Value::Bytes(bytes)) => bytes.len() + size_of::<i32>(),
                _ => size_of::<i64>(),
            };
        }
        self.widths.push(Some(width));
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let mut start = 0;
        self.name_ends
            .iter()
            .map(move |&end| self.names.get(std::mem::replace(&mut start, end)..end).unwrap_or_default())
    }

    /// The tag at index `place`, if it is collected.
    pub(crate) fn tag(&self, place: usize) -> Option<&FoundTag> {
        self.tags.iter().find(|tag| tag.place == place)
    }

    /// Bytes per row of each table's tags; `None` if the table is hidden.
    pub(crate) fn widths(&self) -> &[Option<usize>] {
        &self.widths
    }
}

impl FoundTag {
    /// The value of each table; `None` for NULL.
    pub(crate) fn values(&self) -> impl Iterator<Item = Option<&Value>> + Clone {
        self.keys.iter().map(|key| self.distinct.get((*key)?))
    }

    fn key_of(&mut self, encoded: &[u8]) -> Option<usize> {
        if let Some(key) = self.known.get(encoded) {
            return *key;
        }
        let value = postcard::from_bytes(encoded).ok().filter(|value| !matches!(value, Value::Null));
        let key = value.is_some().then_some(self.distinct.len());
        self.distinct.extend(value);
        self.known.insert(encoded.into(), key);
        key
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_tags_share_a_value_and_missing_ones_are_null() {
        let text = |text: &str| Value::Text(text.to_owned());
        let mut found = FoundTables::new(&[2, 0]);
        found.push("a", &[text("née"), Value::Int(1), Value::Int(7)]);
        found.push_hidden();
        found.push("bé", &[text("née")]);
        found.push("c", &[Value::Null, Value::Int(1), Value::Int(7)]);
        assert!(found.names().eq(["a", "", "bé", "c"]));
        assert_eq!(found.widths(), [Some(16), None, Some(16), Some(16)]);
        let (first, third) = (found.tag(0).unwrap(), found.tag(2).unwrap());
        assert_eq!((first.distinct.len(), third.distinct.len()), (1, 1));
        assert!(first.values().eq([Some(&text("née")), None, Some(&text("née")), None]));
        assert!(third.values().eq([Some(&Value::Int(7)), None, None, Some(&Value::Int(7))]));
        assert!(found.tag(1).is_none());
    }
}
