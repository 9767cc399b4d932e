//! Guesses from its name and type whether a column names a device, or holds what the device reports.

use model::{ColumnDef, DataType};

/// The last words of names of identifiers, of any numeric type. pandas turns integers with gaps into floats.
const ID_WORDS: &str = "id uid";
/// Words that only end like `bikeid`.
const NO_ID_WORDS: &str = "acid fluid grid humid invalid liquid mid paid solid valid void";
/// The last words of names of integers that identify a device.
const DEVICE_WORDS: &str = "address area asset building cell channel circuit customer device floor gateway group host \
    idx inverter key line location machine meter metric module name no node nr num number panel phase plant port probe \
    pump rack region room sensor serial site slot source station store string symbol tag tank turbine unit user \
    vehicle well zone";
/// The last words of names of columns that hold a reported value, of any type.
const VALUE_WORDS: &str = "alarm comment count data description error flag flags json message mode msg note notes \
    payload quality reading reason remark result status text total val value";

/// The last words of names of integer columns that hold a measurement.
const MEASUREMENT_WORDS: &str =
    "battery current energy humidity power pressure rpm rssi speed temp temperature v voltage";

/// Whether the column at `position` may name a device. An unclear column counts as one that does, because a refusal is
/// better than a lost row.
pub(super) fn may_name_device(columns: &[ColumnDef], position: usize) -> bool {
    let Some([column, later @ ..]) = columns.get(position..) else { return false };
    let word = last_word(&column.name);
    let is_in = |words: &str, word: &str| words.split(' ').any(|known| known == word);
    let ends_in_id = |stem: &str| {
        (column.data_type.is_integer() && !is_in(NO_ID_WORDS, &word)) || is_in(DEVICE_WORDS, stem)
    };
    let is_id = is_in(ID_WORDS, &word) || word.strip_suffix("id").is_some_and(ends_in_id);
    let is_fraction = |other: &ColumnDef| other.data_type.is_numeric() && !other.data_type.is_integer();
    match column.data_type {
        _ if is_in(VALUE_WORDS, &word) => false,
        DataType::Varchar(_) | DataType::NChar(_) => true,
        DataType::Timestamp | DataType::Bool => false,
        _ if is_id => true,
        other if !other.is_integer() || is_in(MEASUREMENT_WORDS, &word) => false,
        _ if is_in(DEVICE_WORDS, &word) => true,
        // It is surely a measurement only if no other column is more likely to be one.
        _ => columns.iter().any(is_fraction) || later.iter().any(|other| other.data_type.is_integer()),
    }
}

/// In lower case: `id` of `sensor_id`, `Sensor ID` and `sensorId`.
fn last_word(name: &str) -> String {
    let mut words = name.split(|letter: char| !letter.is_alphanumeric());
    let word = words.rfind(|word| !word.is_empty()).unwrap_or_default();
    let pairs = word.char_indices().skip(1).zip(word.chars());
    let humps = pairs.filter(|((_, letter), before)| letter.is_uppercase() && before.is_lowercase());
    let start = humps.map(|((at, _), _)| at).max().unwrap_or(0);
    word.get(start..).unwrap_or(word).to_lowercase()
}

#[cfg(test)]
mod tests {
    use model::ColumnId;

    use super::*;

    #[test]
    fn names_and_types_tell_devices_from_values() {
        let column = |name: &str, data_type| ColumnDef::column(ColumnId::TIMESTAMP, name, data_type);
        let float = column("v", DataType::Double);
        for (name, data_type, expected) in [
            ("anything", DataType::Varchar(9), true),
            ("Status", DataType::Varchar(9), false),
            ("state", DataType::Varchar(9), true),
            ("sensor", DataType::SmallInt, true),
            ("sensorid", DataType::BigInt, true),
            ("boilerID", DataType::Int, true),
            ("Boiler No.", DataType::BigInt, true),
            ("boiler_id", DataType::Double, true),
            ("no2", DataType::Double, false),
            ("sensor", DataType::Double, false),
            ("sensor_value", DataType::BigInt, false),
            ("humid", DataType::BigInt, true),
            ("voltage", DataType::Int, false),
        ] {
            assert_eq!(may_name_device(&[column(name, data_type), float.clone()], 0), expected, "{name}");
        }
        let integers = [column("boiler", DataType::BigInt), column("strokes", DataType::BigInt)];
        assert_eq!([0, 1].map(|position| may_name_device(&integers, position)), [true, false]);
        assert_eq!(
            ["bikeid", "valid"].map(|name| may_name_device(&[column(name, DataType::Int)], 0)),
            [true, false]
        );
        assert!(may_name_device(&[float, column("boiler", DataType::BigInt)], 1));
    }
}
