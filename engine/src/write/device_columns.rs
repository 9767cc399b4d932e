//! Guesses from its name and type whether a column names a device, or holds what the device reports.

use model::{ColumnDef, DataType};

/// The last words of names of identifiers, of any numeric type. pandas turns integers with gaps into floats.
const ID_WORDS: &str = "id uid";
/// The last words of names of integers that identify a device.
const DEVICE_WORDS: &str = "address area asset building cell channel circuit customer device floor gateway group host \
    idx inverter key line location machine meter metric module name no node nr num number panel phase plant port probe \
    pump rack region room sensor serial site slot source station store string symbol tag tank turbine unit user \
    vehicle well zone";
/// The last words of names of texts and integers that are reported.
const VALUE_WORDS: &str = "alarm comment count data description error flag flags json message mode msg note notes \
    payload quality reading reason remark result status text total val value";

/// How much suggests that a column names a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    None,
    /// Enough for two rows of one statement, which rarely correct each other.
    Weak,
    Strong,
}

/// `later` are the columns behind `column`. Frames tend to have their identifiers before their measurements.
pub(super) fn evidence(column: &ColumnDef, later: &[ColumnDef]) -> Evidence {
    let word = last_word(&column.name);
    let is_in = |words: &str, word: &str| words.split(' ').any(|known| known == word);
    let is_id =
        is_in(ID_WORDS, &word) || word.strip_suffix("id").is_some_and(|word| is_in(DEVICE_WORDS, word));
    let is_float = |column: &ColumnDef| matches!(column.data_type, DataType::Float | DataType::Double);
    match column.data_type {
        _ if is_in(VALUE_WORDS, &word) => Evidence::None,
        // Of a machine, or of a country.
        DataType::Varchar(_) | DataType::NChar(_) if word == "state" => Evidence::Weak,
        DataType::Varchar(_) | DataType::NChar(_) => Evidence::Strong,
        DataType::Timestamp | DataType::Bool => Evidence::None,
        _ if is_id => Evidence::Strong,
        other if !other.is_integer() => Evidence::None,
        _ if is_in(DEVICE_WORDS, &word) => Evidence::Strong,
        _ if later.iter().any(is_float) => Evidence::Weak,
        _ => Evidence::None,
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
        let later = [column("v", DataType::Double)];
        for (name, data_type, expected) in [
            ("anything", DataType::Varchar(9), Evidence::Strong),
            ("Status", DataType::Varchar(9), Evidence::None),
            ("state", DataType::Varchar(9), Evidence::Weak),
            ("sensor", DataType::SmallInt, Evidence::Strong),
            ("sensorid", DataType::BigInt, Evidence::Strong),
            ("boilerID", DataType::Int, Evidence::Strong),
            ("Boiler No.", DataType::BigInt, Evidence::Strong),
            ("boiler_id", DataType::Double, Evidence::Strong),
            ("no2", DataType::Double, Evidence::None),
            ("sensor", DataType::Double, Evidence::None),
            ("sensor_value", DataType::BigInt, Evidence::None),
            ("humid", DataType::BigInt, Evidence::Weak),
        ] {
            assert_eq!(evidence(&column(name, data_type), &later), expected, "{name}");
        }
        assert_eq!(evidence(&column("humid", DataType::BigInt), &[]), Evidence::None);
    }
}
