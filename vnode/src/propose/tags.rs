//! Validates tag values against their declared types. They come from other processes and are stored unchanged.

use model::invariant::Invariant as _;
use model::{Code, ColumnDef, ColumnId, DataType, Error, Result, TableSchema, TableUid, Value};

use crate::record::NewTableKind;
use crate::record::meta::all_tags;

/// A child stores a NULL for each tag that it lacks, up to this many more than it has values.
const SPARE_NULLS_MAX: usize = 16;

/// A new child with checked `values` for the tags `ids`. Its other tags are NULL, and a dropped tag is ignored.
pub(super) fn child_with(
    stable: TableUid,
    schema: &TableSchema,
    ids: &[ColumnId],
    values: &[Value],
) -> Result<NewTableKind> {
    let (mut tags, mut bytes) = (Vec::with_capacity(values.len()), 0);
    for (id, value) in ids.iter().zip(values).filter(|(_, value)| !value.is_null()) {
        // Ids ascend, because a new tag is appended.
        let found = schema.tags.binary_search_by_key(id, |tag| tag.id).ok();
        let Some(at) = found.or_else(|| schema.tags.iter().position(|tag| tag.id == *id)) else { continue };
        let placed = schema.tags.get(at).zip(u16::try_from(at).ok());
        let (tag, at) = placed.invariant("a schema has the tag that it found")?;
        check(tag, value)?;
        bytes += model::limits::value_bytes(tag.data_type, value);
        tags.push((at, value.clone()));
    }
    model::limits::check_tag_bytes(bytes)?;
    tags.sort_by_key(|(at, _)| *at);
    tags.dedup_by_key(|(at, _)| *at);
    let (schema_version, tag_count) =
        (schema.version, u16::try_from(schema.tags.len()).map_err(Error::internal)?);
    Ok(if schema.tags.len() > 2 * tags.len() + SPARE_NULLS_MAX {
        NewTableKind::SparseChild { stable, schema_version, tag_count, tags }
    } else {
        NewTableKind::Child { stable, schema_version, tags: all_tags(tag_count, tags) }
    })
}

/// Checks the tags of one child.
pub(super) fn check_all(schema: &TableSchema, tags: &[Value]) -> Result<()> {
    if tags.len() != schema.tags.len() {
        let counts = format!("given={} wanted={}", tags.len(), schema.tags.len());
        return Err(Error::with(Code::TagsNotMatched, counts));
    }
    schema.tags.iter().zip(tags).try_for_each(|(tag, value)| check(tag, value))?;
    model::limits::check_tag_values(&schema.tags, tags)
}

/// Checks one value.
pub(super) fn check(tag: &ColumnDef, value: &Value) -> Result<()> {
    let is_of_type = match (tag.data_type, value) {
        (_, Value::Null)
        | (DataType::Bool, Value::Bool(_))
        | (DataType::BigInt, Value::Int(_))
        | (DataType::UBigInt, Value::UInt(_))
        | (DataType::Float, Value::Float(_))
        | (DataType::Double, Value::Double(_))
        | (DataType::Timestamp, Value::Timestamp(_)) => true,
        (DataType::TinyInt, Value::Int(v)) => i8::try_from(*v).is_ok(),
        (DataType::SmallInt, Value::Int(v)) => i16::try_from(*v).is_ok(),
        (DataType::Int, Value::Int(v)) => i32::try_from(*v).is_ok(),
        (DataType::UTinyInt, Value::UInt(v)) => u8::try_from(*v).is_ok(),
        (DataType::USmallInt, Value::UInt(v)) => u16::try_from(*v).is_ok(),
        (DataType::UInt, Value::UInt(v)) => u32::try_from(*v).is_ok(),
        (DataType::Varbinary(_) | DataType::Geometry(_), Value::Bytes(bytes)) => {
            if !tag.data_type.fits_bytes(bytes) {
                return Err(Error::with(Code::ValueTooLong, &tag.name));
            }
            true
        }
        (DataType::Varchar(_) | DataType::NChar(_) | DataType::Json, Value::Text(text)) => {
            if !tag.data_type.fits(text) {
                return Err(Error::with(Code::ValueTooLong, &tag.name));
            }
            true
        }
        _ => false,
    };
    if is_of_type { Ok(()) } else { Err(Error::with(Code::WrongValueType, &tag.name)) }
}
