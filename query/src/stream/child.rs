//! The child table of the target that holds a partition.
//!
//! Names and group ids are stored, so the way they are derived from the partition keys must never change.

use std::ops::Range;

use arrow::record_batch::RecordBatch;
use model::limits::{check_tag_bytes, value_bytes};
use model::{Code, Error, Result, Value};
use sha2::{Digest as _, Sha256};

use super::syntax::is_pseudo;
use super::value::{cell, cell_array, value_at};
use super::{FittedPlan, Partitioning, TagSource};
use crate::ast::Expr;

/// Where a name from SUBTABLE is cut.
const NAME_BYTES_MAX: usize = 192;
/// How much of the target's name goes into the suffix after a SUBTABLE value.
const TARGET_BYTES_MAX: usize = 96;
/// The hexadecimal digits of a default name that come from the partition keys. A checksum follows them.
const HASH_DIGITS: usize = 24;

/// A child table of the target.
#[derive(Clone, Debug, PartialEq)]
pub struct Child {
    /// Its name.
    pub name: String,
    /// One value for each tag of the target.
    pub tags: Vec<Value>,
}

/// The hash of a partition's keys.
struct PartitionHash {
    group_id: u64,
    extra: u32,
}

/// Where the value of a target's tag comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagOrigin<'a> {
    /// The tag stays NULL.
    Unset,
    /// The hash of the partition.
    GroupId,
    /// The name of the source table.
    TableName,
    /// The source's tag or column with this name.
    Named(&'a str),
    /// Any other expression.
    Computed,
}

/// The methods that take a batch accept the results of [`Self::query`], [`Self::probe`] and [`Self::children_query`].
/// They return an internal error for any other batch.
impl FittedPlan {
    /// The runs of adjacent rows that belong to one partition.
    pub fn partitions(&self, batch: &RecordBatch) -> Result<Vec<Range<usize>>> {
        let keys = batch.columns().iter().skip(self.identity_start(batch)?).take(self.partitions.keys.len());
        let keys: Vec<_> = keys.cloned().collect();
        if keys.is_empty() {
            return Ok(Vec::from_iter((batch.num_rows() > 0).then(|| 0..batch.num_rows())));
        }
        Ok(arrow::compute::partition(&keys).map_err(Error::internal)?.ranges())
    }

    /// The child that `row` belongs to.
    ///
    /// # Errors
    /// If a value does not fit its tag, or the tags are too long together.
    pub fn child(&self, batch: &RecordBatch, row: usize) -> Result<Child> {
        let (start, hash) = (self.identity_start(batch)?, self.hash(batch, row)?);
        let mut tags = Vec::with_capacity(self.tags.len());
        for (def, source) in &self.tags {
            let value = match source {
                TagSource::Null => Value::Null,
                TagSource::GroupId => Value::UInt(hash.group_id),
                TagSource::Identity(index) | TagSource::Key(index) => {
                    value_at(self.converted(def, &cell_array(batch, start + index, row)?)?.as_ref(), 0)?
                }
            };
            let fits = match &value {
                Value::Text(text) => def.data_type.fits(text),
                Value::Bytes(bytes) => def.data_type.fits_bytes(bytes),
                _ => true,
            };
            if !fits {
                return Err(Error::with(Code::ValueTooLong, &def.name)
                    .hint("widen the target's tag with ALTER STABLE .. MODIFY TAG"));
            }
            tags.push(value);
        }
        let sizes = self.tags.iter().zip(&tags).map(|((def, _), value)| value_bytes(def.data_type, value));
        check_tag_bytes(sizes.sum())?;
        Ok(Child { name: self.name(batch, row, &hash)?, tags })
    }

    /// The name of the child that `row` belongs to.
    pub fn child_name(&self, batch: &RecordBatch, row: usize) -> Result<String> {
        self.name(batch, row, &self.hash(batch, row)?)
    }

    /// The source table of `row`, if partitions are [per table](Partitioning::PerTable).
    pub fn source_table(&self, batch: &RecordBatch, row: usize) -> Result<Option<String>> {
        let key = self.partitions.table_key().filter(|_| self.partitioning() == Partitioning::PerTable);
        let Some(key) = key else { return Ok(None) };
        Ok(match cell(batch, self.identity_start(batch)? + key, row)? {
            Value::Text(name) => Some(name),
            _ => None,
        })
    }

    /// Whether a stream gave this name to a child of the target. Other children hold the user's own rows.
    #[must_use]
    pub fn owns_child(&self, name: &str) -> bool {
        let target = &self.plan.target.name;
        is_default_name(target, name)
            || (self.partitions.subtable.is_some() && group_id_in(target, name).is_some())
    }

    /// Whether partitions are tables, and a changed tag can give a table another child.
    #[must_use]
    pub fn has_tag_keys(&self) -> bool {
        self.partitioning() == Partitioning::PerTable && self.partitions.keys.len() > 1 && self.reads_tags()
    }

    /// The target's tag that has the name of a child's source table.
    #[must_use]
    pub fn table_tag(&self) -> Option<&str> {
        self.tags.iter().find_map(|(def, source)| {
            let (TagSource::Identity(index) | TagSource::Key(index)) = source else { return None };
            is_pseudo(self.identity.get(*index)?, "tbname").then_some(def.name.as_str())
        })
    }

    /// One for each tag of the target.
    #[must_use]
    pub fn tag_origins(&self) -> Vec<TagOrigin<'_>> {
        let origin = |source: &TagSource| match source {
            TagSource::Null => TagOrigin::Unset,
            TagSource::GroupId => TagOrigin::GroupId,
            TagSource::Identity(index) | TagSource::Key(index) => match self.identity.get(*index) {
                Some(expr) if is_pseudo(expr, "tbname") => TagOrigin::TableName,
                Some(Expr::Column { name, .. }) => TagOrigin::Named(name),
                _ => TagOrigin::Computed,
            },
        };
        self.tags.iter().map(|(_, source)| origin(source)).collect()
    }

    pub(super) fn identity_start(&self, batch: &RecordBatch) -> Result<usize> {
        let start = batch.num_columns().checked_sub(self.identity.len());
        start.ok_or_else(|| Error::internal("result lacks the partition keys"))
    }

    fn hash(&self, batch: &RecordBatch, row: usize) -> Result<PartitionHash> {
        let start = self.identity_start(batch)?;
        let mut hasher = Sha256::new();
        for column in start..start + self.partitions.keys.len() {
            hash_value(&mut hasher, &cell(batch, column, row)?);
        }
        let digest = hasher.finalize();
        let group_id = digest.iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte));
        let extra = digest.iter().skip(8).take(4).fold(0, |id, byte| (id << 8) | u32::from(*byte));
        Ok(PartitionHash { group_id, extra })
    }

    fn name(&self, batch: &RecordBatch, row: usize, hash: &PartitionHash) -> Result<String> {
        if self.partitions.subtable.is_some()
            && let Value::Text(prefix) = cell(batch, batch.num_columns().saturating_sub(1), row)?
            && !prefix.is_empty()
        {
            let prefix = prefix.replace(|c: char| c == '.' || c == '`' || c.is_control(), "_");
            let suffix = suffix(&self.plan.target.name, hash.group_id);
            return Ok(format!("{}{suffix}", clip(&prefix, NAME_BYTES_MAX - suffix.len())));
        }
        Ok(default_name(&self.plan.target.name, &format!("{:016x}{:08x}", hash.group_id, hash.extra)))
    }
}

/// Whether any stream into the super table `target` has named this child, even one that was dropped since.
#[must_use]
pub fn is_stream_child(target: &str, name: &str) -> bool {
    // A group id is a hash. Small numbers, as in `west_meters_1`, are the user's.
    is_default_name(target, name) || group_id_in(target, name).is_some_and(|id| id > u64::from(u32::MAX))
}

fn is_default_name(target: &str, name: &str) -> bool {
    let digits = name.strip_prefix("t_").and_then(|rest| rest.get(..HASH_DIGITS));
    digits.is_some_and(|digits| default_name(target, digits) == name)
}

/// The group id at the end of a name that SUBTABLE has given.
fn group_id_in(target: &str, name: &str) -> Option<u64> {
    let id: u64 = name.rsplit_once('_')?.1.parse().ok()?;
    name.ends_with(&suffix(target, id)).then_some(id)
}

/// The checksum keeps the children of different targets apart, and tells the name from that of a schemaless table.
fn default_name(target: &str, digits: &str) -> String {
    let checksum = crc32fast::hash(format!("{digits}{target}").as_bytes());
    format!("t_{digits}{checksum:08x}")
}

fn suffix(target: &str, group_id: u64) -> String {
    format!("_{}_{group_id}", clip(target, TARGET_BYTES_MAX))
}

/// Hashes a kind and a length with each value, so that different lists of keys give different input.
pub(super) fn hash_value(hasher: &mut Sha256, value: &Value) {
    let mut add = |kind: u8, bytes: &[u8]| {
        hasher.update([kind]);
        hasher.update((bytes.len() as u64).to_le_bytes());
        hasher.update(bytes);
    };
    match value {
        Value::Null => add(0, &[]),
        Value::Bool(value) => add(1, &[u8::from(*value)]),
        Value::Int(value) | Value::Timestamp(value) => add(2, &value.to_le_bytes()),
        Value::UInt(value) => add(3, &value.to_le_bytes()),
        Value::Float(value) => add(4, &value.to_le_bytes()),
        Value::Double(value) => add(5, &value.to_le_bytes()),
        Value::Text(text) => add(6, text.as_bytes()),
        Value::Bytes(bytes) => add(7, bytes),
    }
}

fn clip(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rfind(|end| text.is_char_boundary(*end));
    end.and_then(|end| text.get(..end)).unwrap_or_default()
}
