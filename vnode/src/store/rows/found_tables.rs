//! The names and some tags of a list of tables, column by column.
//!
//! A scan of a super table looks up every child. Distinct tag values stay encoded in one buffer, so adding a table
//! allocates nothing of its own, even if its tags are unique.

use std::hash::BuildHasher as _;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::StringBuilder;
use arrow_array::{Array as _, ArrayRef, DictionaryArray, Int32Array};
use arrow_schema::{ArrowError, DataType};
use arrow_select::take::take;
use hashbrown::{DefaultHashBuilder, HashTable};
use model::invariant::{self, Invariant as _};
use model::{Error, Result, Value};
use serde::Deserialize;

use super::ValueRef;
use crate::arrays::value_array;

/// The result of a [`TableDirectory`](super::TableDirectory) lookup. Tables are identified by their position.
#[derive(Debug)]
pub struct FoundTables {
    /// Checked to be UTF-8 only when they are read, which most queries do not.
    names: Vec<u8>,
    name_ends: Vec<usize>,
    /// If not, a name may be left empty.
    needs_names: bool,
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
    distinct: Vec<Distinct>,
    /// Their postcard encodings.
    encoded: Vec<u8>,
    /// For each table, the index into `distinct`.
    pub(crate) keys: Vec<Option<usize>>,
    /// The hash and the index of each distinct value.
    known: HashTable<(u64, usize)>,
    hasher: DefaultHashBuilder,
}

#[derive(Debug)]
struct Distinct {
    encoded: Range<usize>,
    /// Bytes per row in a column.
    width: usize,
}

/// One tag of some tables that share few values.
#[derive(Debug)]
pub(crate) struct KeyedTag {
    /// The postcard encodings of the distinct values.
    pub(crate) values: Vec<Box<[u8]>>,
    /// For each table, the index into `values`.
    pub(crate) keys: Vec<u16>,
}

impl FoundTables {
    /// Collects the tags at the indexes `places`.
    pub(crate) fn new(places: &[usize]) -> Self {
        let tags = places.iter().map(|&place| FoundTag { place, ..FoundTag::default() }).collect();
        Self { names: Vec::new(), name_ends: Vec::new(), needs_names: true, tags, widths: Vec::new() }
    }

    /// Says whether names will be read.
    pub(crate) fn with_names(self, needs_names: bool) -> Self {
        Self { needs_names, ..self }
    }

    /// The indexes of the collected tags, if there are some and [`Self::push_keyed`] may be used.
    pub(crate) fn keyed_places(&self) -> Option<Vec<usize>> {
        (self.has_tags() && !self.needs_names).then(|| self.tags.iter().map(|tag| tag.place).collect())
    }

    /// Adds the tables at `positions` of `tags`, which has one entry for each collected tag. Their names are empty.
    pub(crate) fn push_keyed(&mut self, positions: &[usize], tags: &[Arc<KeyedTag>]) -> Result<()> {
        invariant::ensure(tags.len() == self.tags.len(), "each collected tag is keyed")?;
        let start = self.widths.len();
        self.name_ends.resize(start + positions.len(), self.names.len());
        self.widths.resize(start + positions.len(), Some(0));
        for (tag, keyed) in self.tags.iter_mut().zip(tags) {
            let mut known: Vec<Option<Option<usize>>> = vec![None; keyed.values.len()];
            tag.keys.reserve(positions.len());
            for (position, width) in positions.iter().zip(self.widths.iter_mut().skip(start).flatten()) {
                let at = usize::from(*keyed.keys.get(*position).invariant("a keyed tag has each table")?);
                let (known, value) =
                    known.get_mut(at).zip(keyed.values.get(at)).invariant("a key has a value")?;
                let key = match *known {
                    Some(key) => key,
                    None => *known.insert(tag.key_of(value)?),
                };
                tag.keys.push(key);
                *width += tag.width(key);
            }
        }
        Ok(())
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
    pub(crate) fn push(&mut self, name: &str, tags: &[Value]) -> Result<()> {
        self.push_encoded(name.as_bytes(), |place| postcard::to_stdvec(tags.get(place)?).ok())
    }

    /// Adds a table. `encoded` returns the postcard encoding of the tag at an index.
    pub(crate) fn push_encoded<B: AsRef<[u8]>>(
        &mut self,
        name: &[u8],
        encoded: impl Fn(usize) -> Option<B>,
    ) -> Result<()> {
        self.names.extend_from_slice(name);
        self.name_ends.push(self.names.len());
        let mut width = 0;
        for tag in &mut self.tags {
            let key = match encoded(tag.place) {
                Some(bytes) => tag.key_of(bytes.as_ref())?,
                None => None,
            };
            tag.keys.push(key);
            width += tag.width(key);
        }
        self.widths.push(Some(width));
        Ok(())
    }

    pub(crate) fn names(&self) -> Result<Vec<&str>> {
        let all = str::from_utf8(&self.names).ok().invariant("table names are UTF-8")?;
        let (mut names, mut start) = (Vec::with_capacity(self.name_ends.len()), 0);
        for &end in &self.name_ends {
            names.push(all.get(start..end).invariant("a name lies within the names")?);
            start = end;
        }
        Ok(names)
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
    /// The value of each table.
    pub(crate) fn values(&self, data_type: &DataType) -> Result<ArrayRef> {
        self.array(self.keys.iter().copied(), data_type)
    }

    /// As [`Self::values`], but decodes each distinct value once. `data_type` may be a dictionary.
    pub(crate) fn repeated_values(&self, data_type: &DataType) -> Result<ArrayRef> {
        let plain: &DataType = if let DataType::Dictionary(_, plain) = data_type { plain } else { data_type };
        let values = self.dictionary(plain)?;
        let nulls = values.nulls();
        let key =
            |key: usize| i32::try_from(key).ok().filter(|_| nulls.is_none_or(|nulls| nulls.is_valid(key)));
        let keys: Int32Array = self.keys.iter().map(|found| found.and_then(key)).collect();
        let failed = |e: ArrowError| Error::internal("cannot build a tag column").caused_by(e);
        if plain == data_type {
            return take(&values, &keys, None).map_err(failed);
        }
        Ok(Arc::new(DictionaryArray::try_new(keys, values).map_err(failed)?))
    }

    /// The distinct values by key, or one NULL if there are none.
    pub(crate) fn dictionary(&self, data_type: &DataType) -> Result<ArrayRef> {
        let count = self.distinct.len();
        self.array((0..count.max(1)).map(|key| (key < count).then_some(key)), data_type)
    }

    fn array(
        &self,
        keys: impl ExactSizeIterator<Item = Option<usize>>,
        data_type: &DataType,
    ) -> Result<ArrayRef> {
        if *data_type == DataType::Utf8 {
            let mut texts = StringBuilder::with_capacity(keys.len(), 1_024);
            for key in keys {
                match key.map(|key| self.decoded::<ValueRef<'_>>(key)).transpose()? {
                    Some(ValueRef::Text(text)) => {
                        texts.append_value(str::from_utf8(text).ok().invariant("a text tag is UTF-8")?)
                    }
                    _ => texts.append_null(),
                }
            }
            return Ok(Arc::new(texts.finish()));
        }
        let mut values: Vec<Option<Value>> = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(key.map(|key| self.decoded::<Value>(key)).transpose()?);
        }
        Ok(value_array(data_type, values.iter().map(Option::as_ref)))
    }

    #[inline]
    fn decoded<'a, T: Deserialize<'a>>(&'a self, key: usize) -> Result<T> {
        let value = self.encoding(key).and_then(|bytes| postcard::from_bytes(bytes).ok());
        value.invariant("a key has an encoded value")
    }

    fn width(&self, key: Option<usize>) -> usize {
        key.and_then(|key| self.distinct.get(key)).map_or(size_of::<i64>(), |value| value.width)
    }

    fn encoding(&self, key: usize) -> Option<&[u8]> {
        self.encoded.get(self.distinct.get(key)?.encoded.clone())
    }

    /// `None` for NULL.
    fn key_of(&mut self, encoded: &[u8]) -> Result<Option<usize>> {
        let hash = self.hasher.hash_one(encoded);
        if let Some((_, key)) = self.known.find(hash, |(_, key)| self.encoding(*key) == Some(encoded)) {
            return Ok(Some(*key));
        }
        let width = match postcard::from_bytes::<ValueRef<'_>>(encoded)
            .ok()
            .invariant("a tag is an encoded value")?
        {
            ValueRef::Null => return Ok(None),
            ValueRef::Text(bytes) | ValueRef::Bytes(bytes) => bytes.len() + size_of::<i32>(),
            _ => size_of::<i64>(),
        };
        let (key, start) = (self.distinct.len(), self.encoded.len());
        self.encoded.extend_from_slice(encoded);
        self.distinct.push(Distinct { encoded: start..self.encoded.len(), width });
        self.known.insert_unique(hash, (hash, key), |(hash, _)| *hash);
        Ok(Some(key))
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::cast::AsArray as _;
    use arrow_array::types::Int64Type;

    use super::*;

    #[test]
    fn equal_tags_share_a_value_and_missing_ones_are_null() {
        let text = |text: &str| Value::Text(text.to_owned());
        let mut found = FoundTables::new(&[2, 0]);
        found.push("a", &[text("née"), Value::Int(1), Value::Int(7)]).unwrap();
        found.push_hidden();
        found.push("bé", &[text("née")]).unwrap();
        found.push("c", &[Value::Null, Value::Int(1), Value::Int(7)]).unwrap();
        assert_eq!(found.names().unwrap(), ["a", "", "bé", "c"]);
        assert_eq!(found.widths(), [Some(16), None, Some(16), Some(16)]);
        let (first, third) = (found.tag(0).unwrap(), found.tag(2).unwrap());
        assert_eq!((first.distinct.len(), third.distinct.len()), (1, 1));
        let (texts, numbers) =
            (first.values(&DataType::Utf8).unwrap(), third.values(&DataType::Int64).unwrap());
        assert!(texts.as_string::<i32>().iter().eq([Some("née"), None, Some("née"), None]));
        assert!(numbers.as_primitive::<Int64Type>().iter().eq([Some(7), None, None, Some(7)]));
        assert!(found.tag(1).is_none());
    }
}
