//! The old INT96 timestamps of Parquet, which state neither a unit nor a zone.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::AsArray as _;
use arrow::datatypes::{DataType as Arrow, Field, Schema, TimeUnit, TimestampSecondType};
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder,
};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_schema};
use parquet::basic::Type as Physical;
use parquet::errors::ParquetError;

/// The footer keys of Spark, whose INT96 values are microseconds in UTC.
const SPARK_KEY_PREFIX: &str = "org.apache.spark.";
/// A footer key of Hive, whose INT96 values are nanoseconds in UTC.
const HIVE_KEY: &str = "writer.time.zone";
/// The seconds whose nanoseconds fit 64 bits. The decoder wraps others, such as those of 9999-12-31.
const NANOSECOND_SECONDS: Range<i64> = -9_223_372_036..9_223_372_036;

/// The same file with a unit that holds its INT96 times, and with their zone if its writer is known.
pub(super) fn with_exact_times(
    file: &File,
    metadata: ArrowReaderMetadata,
) -> Result<ArrowReaderMetadata, ParquetError> {
    let leaves = metadata.parquet_schema().columns().iter().enumerate();
    let (leaves, names): (Vec<usize>, Vec<String>) = leaves
        .filter(|(_, leaf)| leaf.physical_type() == Physical::INT96 && leaf.path().parts().len() == 1)
        .map(|(at, leaf)| (at, leaf.name().to_owned()))
        .unzip();
    if leaves.is_empty() {
        return Ok(metadata);
    }
    let entries = metadata.metadata().file_metadata().key_value_metadata();
    // Arrow's writers embed a schema. A column that has a zone there is stored in UTC.
    let embedded = parquet_to_arrow_schema(metadata.parquet_schema(), entries).ok();
    let has_zone = |name: &str| {
        let field = embedded.as_ref().and_then(|schema| schema.field_with_name(name).ok());
        field.is_some_and(|field| matches!(field.data_type(), Arrow::Timestamp(_, Some(_))))
    };
    let retyped = |unit: TimeUnit, zone: Option<&str>| {
        let fields = Vec::from_iter(metadata.schema().fields().iter().map(|field| {
            let data_type = match field.data_type() {
                Arrow::Timestamp(..) if names.contains(field.name()) => Arrow::Timestamp(
                    unit,
                    zone.or_else(|| has_zone(field.name()).then_some("UTC")).map(Arc::<str>::from),
                ),
                other => other.clone(),
            };
            Field::clone(field).with_data_type(data_type)
        }));
        let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
        ArrowReaderMetadata::try_new(Arc::clone(metadata.metadata()), options)
    };
    if entries.into_iter().flatten().any(|entry| entry.key.starts_with(SPARK_KEY_PREFIX)) {
        return retyped(TimeUnit::Microsecond, Some("UTC"));
    }
    let zone = entries.into_iter().flatten().any(|entry| entry.key == HIVE_KEY).then_some("UTC");
    let in_seconds = retyped(TimeUnit::Second, None)?;
    let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(file.try_clone()?, in_seconds)
        .with_projection(ProjectionMask::leaves(metadata.parquet_schema(), leaves))
        .build()?;
    for batch in reader {
        let batch = batch?;
        let times =
            batch.columns().iter().filter_map(|array| array.as_primitive_opt::<TimestampSecondType>());
        if times.flatten().flatten().any(|seconds| !NANOSECOND_SECONDS.contains(&seconds)) {
            return retyped(TimeUnit::Microsecond, zone);
        }
    }
    let is_utc = zone.is_some() || names.iter().any(|name| has_zone(name));
    if is_utc { retyped(TimeUnit::Nanosecond, zone) } else { Ok(metadata) }
}

#[cfg(test)]
mod tests {
    use parquet::arrow::{ARROW_SCHEMA_META_KEY, encode_arrow_schema};
    use parquet::data_type::{Int96, Int96Type};
    use parquet::file::metadata::KeyValue;
    use parquet::file::properties::WriterProperties;
    use parquet::file::writer::SerializedFileWriter;
    use parquet::schema::parser::parse_message_type;

    use super::*;

    const JULIAN_DAY_OF_1970: u32 = 2_440_588;

    /// A file with the start of one Julian day.
    fn written(day: u32, key: &str, value: &str) -> File {
        let file = tempfile::tempfile().unwrap();
        let schema = Arc::new(parse_message_type("message m { required int96 ts; }").unwrap());
        let entries = vec![KeyValue::new(key.to_owned(), value.to_owned())];
        let properties = Arc::new(WriterProperties::builder().set_key_value_metadata(Some(entries)).build());
        let mut writer = SerializedFileWriter::new(file.try_clone().unwrap(), schema, properties).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let mut time = Int96::new();
        time.set_data(0, 0, day);
        column.typed::<Int96Type>().write_batch(&[time], None, None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.close().unwrap();
        file
    }

    #[test]
    fn the_unit_holds_every_time_and_known_writers_mean_utc() {
        let days = [
            (1_721_426, TimeUnit::Microsecond),
            (JULIAN_DAY_OF_1970 - 106_752, TimeUnit::Microsecond),
            (JULIAN_DAY_OF_1970 - 106_751, TimeUnit::Nanosecond),
            (JULIAN_DAY_OF_1970 + 106_751, TimeUnit::Nanosecond),
            (JULIAN_DAY_OF_1970 + 106_752, TimeUnit::Microsecond),
            (5_373_484, TimeUnit::Microsecond),
        ];
        let embedded = |zone: Option<&str>| {
            let data_type = Arrow::Timestamp(TimeUnit::Microsecond, zone.map(Arc::<str>::from));
            encode_arrow_schema(&Schema::new(vec![Field::new("ts", data_type, false)]))
        };
        let (local, zoned) = (embedded(None), embedded(Some("Europe/Berlin")));
        for (day, unit) in days {
            for (key, value, expected) in [
                ("other", "1", Arrow::Timestamp(unit, None)),
                (ARROW_SCHEMA_META_KEY, local.as_str(), Arrow::Timestamp(unit, None)),
                (ARROW_SCHEMA_META_KEY, zoned.as_str(), Arrow::Timestamp(unit, Some("UTC".into()))),
                (HIVE_KEY, "1", Arrow::Timestamp(unit, Some("UTC".into()))),
                (
                    "org.apache.spark.version",
                    "1",
                    Arrow::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
                ),
            ] {
                let file = written(day, key, value);
                let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
                let metadata = ArrowReaderMetadata::load(&file, options).unwrap();
                let metadata = with_exact_times(&file, metadata).unwrap();
                assert_eq!(metadata.schema().field(0).data_type(), &expected, "{day} {key}");
            }
        }
    }
}
