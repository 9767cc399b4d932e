//! The tags that hold the keys of PARTITION BY if the stream has no TAGS clause.
//!
//! They follow `group_id`, and never make a statement fail: a key that cannot be a tag is left out.

use arrow::record_batch::RecordBatch;
use model::limits::{NAME_BYTES_MAX, check_tags};
use model::{ColumnDef, DataType, NCHAR_TAG_CHARS_MAX, VARCHAR_TAG_BYTES_MAX, Value};

use super::outputs::Output;
use super::target::{is_group_id, storable};
use super::value::cell;
use super::{FittedPlan, StreamPlan, TagSource};

impl StreamPlan {
    /// Each key that has a name, with that of its tag in a target with `columns`.
    pub(super) fn key_tags(&self, columns: &[&str]) -> Vec<(String, &Output)> {
        let mut tags: Vec<(String, &Output)> = Vec::new();
        for key in &self.partitions.named_keys {
            let is_free = |name: &String| {
                name != "tbname"
                    && name.len() <= NAME_BYTES_MAX
                    && !is_group_id(name)
                    && !columns.contains(&name.as_str())
                    && tags.iter().all(|(taken, _)| taken != name)
            };
            let name = [key.name.clone(), format!("tag_{}", key.name)].into_iter().find(is_free);
            tags.extend(name.map(|name| (name, key)));
        }
        tags
    }

    /// Appends the key tags to those of a new target, as far as the limits of a super table allow.
    pub(super) fn add_key_tags(&self, columns: &[(String, DataType)], tags: &mut Vec<(String, DataType)>) {
        let columns = Vec::from_iter(columns.iter().map(|(name, _)| name.as_str()));
        for (name, key) in self.key_tags(&columns).into_iter().filter(|(_, key)| fits_tag(key.data_type)) {
            tags.push((name, storable(key.data_type)));
            if check_tags(tags.iter().map(|(name, data_type)| (name.as_str(), *data_type)), None).is_err() {
                tags.pop();
            }
        }
    }
}

impl FittedPlan {
    /// The names of the target's tags that get a key of PARTITION BY without a TAGS clause.
    #[must_use]
    pub fn key_tag_names(&self) -> Vec<String> {
        let keys = self.tags.iter().filter(|(_, source)| matches!(source, TagSource::Key(_)));
        keys.map(|(def, _)| def.name.clone()).collect()
    }

    /// A key tag that is too short for the partition of `row`, and a type that is long enough. `None` also if no tag
    /// can be that long.
    #[must_use]
    pub fn wider_key_tag(&self, batch: &RecordBatch, row: usize) -> Option<(String, DataType)> {
        let start = batch.num_columns().checked_sub(self.identity.len())?;
        self.tags.iter().find_map(|(def, source)| {
            let TagSource::Key(index) = source else { return None };
            let length = match cell(batch, start + index, row).ok()? {
                Value::Text(text) if !def.data_type.fits(&text) => text.len(),
                Value::Bytes(bytes) if !def.data_type.fits_bytes(&bytes) => bytes.len(),
                _ => return None,
            };
            // The first length leaves room, so that growing keys do not alter the target each time.
            let mut types = [length.next_power_of_two(), length]
                .into_iter()
                .filter_map(|length| with_length(def, length));
            types.find(|wider| fits_tag(*wider)).map(|wider| (def.name.clone(), wider))
        })
    }
}

/// Whether a tag may be as long as `data_type`.
fn fits_tag(data_type: DataType) -> bool {
    let length_max = match data_type {
        DataType::NChar(_) => NCHAR_TAG_CHARS_MAX,
        _ => VARCHAR_TAG_BYTES_MAX,
    };
    data_type.length() <= length_max
}

fn with_length(tag: &ColumnDef, length: usize) -> Option<DataType> {
    let length = u16::try_from(length).ok()?;
    match tag.data_type {
        DataType::Varchar(_) => Some(DataType::Varchar(length)),
        DataType::NChar(_) => Some(DataType::NChar(length)),
        DataType::Varbinary(_) => Some(DataType::Varbinary(length)),
        DataType::Geometry(_) => Some(DataType::Geometry(length)),
        _ => None,
    }
}
