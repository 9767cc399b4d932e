//! The names and some tags of a list of tables, column by column.
//!
//! A scan of a super table looks up every child. Distinct tag values stay encoded in one buffer, so adding a table
//! allocates nothing of its own, even if its tags are unique.

use std::hash::BuildHasher as _;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::StringBuilder;
use arrow_array::{Array as _, ArrayRef, DictionaryArray, Int32Array};
use arrow_buffer::{BooleanBuffer, NullBuffer};
use arrow_schema::{ArrowError, DataType};
use arrow_select::take::take;
use hashbrown::{DefaultHashBuilder, HashTable};
use model::invariant::{self, Invariant as _};
use model::{Error, Result, Value};
use serde::Deserialize;

use super::ValueRef;
use crate::value_array::value_array;

/// The key of a NULL tag.
pub(crate) const NULL_KEY: i32 = -1;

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
pub struct FoundTag {
    /// The index among the super table's tags.
    place: usize,
    /// The distinct values, without NULL.
    distinct: Vec<Distinct>,
    /// Their postcard encodings.
    encoded: Vec<u8>,
    /// For each table, the index into `distinct`, or [`NULL_KEY`].
    keys: Vec<i32>,
    /// The hash and the index of each distinct value.
    known: HashTable<(u64, i32)>,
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
pub struct KeyedTag {
    /// The postcard encodings of the distinct values.
    pub values: Vec<Box<[u8]>>,
    /// For each table, the index into `values`.
    pub keys: Vec<u16>,
}

impl FoundTables {
    /// Collects the tags at the indexes `places`.
    pub fn new(places: &[usize]) -> Self {
        let tags = places.iter().map(|&place| FoundTag { place, ..FoundTag::default() }).collect();
        Self { names: Vec::new(), name_ends: Vec::new(), needs_names: true, tags, widths: Vec::new() }
    }

    /// Says whether names will be read.
    pub fn with_names(self, needs_names: bool) -> Self {
        Self { needs_names, ..self }
    }

    /// Makes room for `tables` more.
    pub fn reserve(&mut self, tables: usize) {
        self.name_ends.reserve(tables);
        self.widths.reserve(tables);
        self.tags.iter_mut().for_each(|tag| tag.keys.reserve(tables));
    }

    /// The indexes of the collected tags, if there are some and [`Self::push_keyed`] may be used.
    pub fn keyed_places(&self) -> Option<Vec<usize>> {
        (self.has_tags() && !self.needs_names).then(|| self.tags.iter().map(|tag| tag.place).collect())
    }

    /// Adds the tables at `positions` of `tags`, which has one entry for each collected tag. Their names are empty.
    pub fn push_keyed(&mut self, positions: &[usize], tags: &[Arc<KeyedTag>]) -> Result<()> {
        invariant::ensure(tags.len() == self.tags.len(), "each collected tag is keyed")?;
        let start = self.widths.len();
        self.name_ends.resize(start + positions.len(), self.names.len());
        self.widths.resize(start + positions.len(), Some(0));
        for (tag, keyed) in self.tags.iter_mut().zip(tags) {
            let widths = self.widths.get_mut(start..).invariant("each table has a width")?;
            tag.push_keyed(positions, keyed, widths)?;
        }
        Ok(())
    }

    /// Whether any tag is collected.
    #[inline]
    pub fn has_tags(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Adds a table whose rows must not be returned. Its name is empty and its tags are NULL.
    #[inline]
    pub fn push_hidden(&mut self) {
        self.name_ends.push(self.names.len());
        self.tags.iter_mut().for_each(|tag| tag.keys.push(NULL_KEY));
        self.widths.push(None);
    }

    /// Adds a table. Tags that are missing at the end of `tags` are NULL.
    pub fn push(&mut self, name: &str, tags: &[Value]) -> Result<()> {
        self.push_encoded(name.as_bytes(), |place| postcard::to_vec(tags.get(place)?).ok())
    }

    /// Adds a table. `encoded` returns the postcard encoding of the tag at an index.
    pub fn push_encoded<B: AsRef<[u8]>>(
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
                None => NULL_KEY,
            };
            tag.keys.push(key);
            width += tag.width(key);
        }
        self.widths.push(Some(width));
        Ok(())
    }

    /// The name of each table.
    pub fn names(&self) -> Result<Vec<&str>> {
        let all = str::from_utf8(&self.names).ok().invariant("table names are UTF-8")?;
        let (mut names, mut start) = (Vec::with_capacity(self.name_ends.len()), 0);
        for &end in &self.name_ends {
            names.push(all.get(start..end).invariant("a name lies within the names")?);
            start = end;
        }
        Ok(names)
    }

    /// The tag at index `place`, if it is collected.
    pub fn tag(&self, place: usize) -> Option<&FoundTag> {
        self.tags.iter().find(|tag| tag.place == place)
    }

    /// Bytes per row of each table's tags; `None` if the table is hidden.
    pub fn widths(&self) -> &[Option<usize>] {
        &self.widths
    }
}

impl FoundTag {
    /// Adds the tables at `positions` of `keyed`, and adds the width of each one's value to `widths`.
    fn push_keyed(
        &mut self,
        positions: &[usize],
        keyed: &KeyedTag,
        widths: &mut [Option<usize>],
    ) -> Result<()> {
        const UNSEEN: i32 = i32::MIN;
        // The key and the width of each value. Only values of these tables enter the dictionary.
        let mut seen = vec![(UNSEEN, 0_usize); keyed.values.len()];
        let mut keys = vec![NULL_KEY; positions.len()];
        for ((position, key), width) in positions.iter().zip(&mut keys).zip(widths) {
            let at = keyed.keys.get(*position).map_or(usize::MAX, |at| usize::from(*at));
            let value = seen.get_mut(at).invariant("a keyed tag has a value for each table")?;
            if value.0 == UNSEEN {
                let new = self.key_of(keyed.values.get(at).invariant("a key has a value")?)?;
                *value = (new, self.width(new));
            }
            *key = value.0;
            *width = Some(width.unwrap_or(0) + value.1);
        }
        self.keys.append(&mut keys);
        Ok(())
    }

    /// The key of each table into `values`, which is the [dictionary](Self::dictionary). It is [`NULL_KEY`] also for a
    /// value that does not fit their type.
    pub(crate) fn keys(&self, values: &ArrayRef) -> Vec<i32> {
        let Some(nulls) = values.nulls().filter(|nulls| nulls.null_count() > 0) else {
            return self.keys.clone();
        };
        let is_valid = |key: i32| index(key).is_some_and(|at| nulls.is_valid(at));
        self.keys.iter().map(|key| if is_valid(*key) { *key } else { NULL_KEY }).collect()
    }

    /// The value of each table.
    pub(crate) fn values(&self, data_type: &DataType) -> Result<ArrayRef> {
        self.array(self.keys.iter().copied().map(index), data_type)
    }

    /// As [`Self::values`], but decodes each distinct value once. `data_type` may be a dictionary.
    pub fn repeated_values(&self, data_type: &DataType) -> Result<ArrayRef> {
        let plain: &DataType = if let DataType::Dictionary(_, plain) = data_type { plain } else { data_type };
        let values = self.dictionary(plain)?;
        let keys = key_array(self.keys(&values));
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

    #[inline]
    fn width(&self, key: i32) -> usize {
        index(key).and_then(|at| self.distinct.get(at)).map_or(size_of::<i64>(), |value| value.width)
    }

    #[inline]
    fn encoding(&self, key: usize) -> Option<&[u8]> {
        self.encoded.get(self.distinct.get(key)?.encoded.clone())
    }

    #[inline]
    fn key_of(&mut self, encoded: &[u8]) -> Result<i32> {
        let hash = self.hasher.hash_one(encoded);
        let is_equal = |(_, key): &(u64, i32)| index(*key).and_then(|at| self.encoding(at)) == Some(encoded);
        if let Some((_, key)) = self.known.find(hash, is_equal) {
            return Ok(*key);
        }
        let width = match postcard::from_bytes::<ValueRef<'_>>(encoded)
            .ok()
            .invariant("a tag is an encoded value")?
        {
            ValueRef::Null => return Ok(NULL_KEY),
            ValueRef::Text(bytes) | ValueRef::Bytes(bytes) => bytes.len() + size_of::<i32>(),
            _ => size_of::<i64>(),
        };
        let key = i32::try_from(self.distinct.len()).ok().invariant("a lookup has fewer than 2^31 tables")?;
        let start = self.encoded.len();
        self.encoded.extend_from_slice(encoded);
        self.distinct.push(Distinct { encoded: start..self.encoded.len(), width });
        self.known.insert_unique(hash, (hash, key), |(hash, _)| *hash);
        Ok(key)
    }
}

/// The index of a key's value; `None` for [`NULL_KEY`].
fn index(key: i32) -> Option<usize> {
    usize::try_from(key).ok()
}

/// `keys` with NULL in place of [`NULL_KEY`]. A NULL has the key 0.
pub(crate) fn key_array(mut keys: Vec<i32>) -> Int32Array {
    if !keys.contains(&NULL_KEY) {
        return keys.into();
    }
    let valid = BooleanBuffer::collect_bool(keys.len(), |row| keys.get(row) != Some(&NULL_KEY));
    keys.iter_mut().for_each(|key| *key = (*key).max(0));
    Int32Array::new(keys.into(), Some(NullBuffer::new(valid)))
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

    #[test]
    fn keyed_tables_equal_those_that_are_added_one_by_one() {
        let text = |text: &str| Value::Text(text.to_owned());
        let values = [
            [text("a"), Value::Null, text("long"), text("unused")],
            [Value::Int(1_000), Value::Int(7), Value::Null, Value::Int(9)],
        ];
        let (keys, positions) = ([2_u16, 3, 0, 1, 2, 0], [0_usize, 2, 3, 4, 5]);
        let keyed = values.each_ref().map(|values| {
            let values = values.iter().map(|value| postcard::to_vec(value).unwrap().into_boxed_slice());
            Arc::new(KeyedTag { values: values.collect(), keys: keys.to_vec() })
        });
        let [mut found, mut expected] = [(); 2].map(|()| FoundTables::new(&[0, 1]));
        for _ in 0..2 {
            found.push_keyed(&positions, &keyed).unwrap();
            for position in positions {
                let tags = values.each_ref().map(|values| values[usize::from(keys[position])].clone());
                expected.push("", &tags).unwrap();
            }
            found.push_hidden();
            expected.push_hidden();
        }
        assert_eq!(found.widths(), expected.widths());
        for (place, data_type) in [(0, DataType::Utf8), (1, DataType::Int8)] {
            let (found, expected) = (found.tag(place).unwrap(), expected.tag(place).unwrap());
            assert_eq!((&found.keys, found.distinct.len()), (&expected.keys, 2));
            assert_eq!(&found.repeated_values(&data_type).unwrap(), &expected.values(&data_type).unwrap());
        }
    }
}
