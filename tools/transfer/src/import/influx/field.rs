//! A field of InfluxDB, whose type can differ between shards, and its values.

use std::collections::BTreeSet;

use model::{DOUBLE_INTEGER_MAX, DataType, Value, number_in_text};
use serde_json::Value as Json;

/// A type of InfluxDB. Numbers come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Float,
    Integer,
    Unsigned,
    Text,
    Boolean,
}

impl Kind {
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Float, Self::Integer, Self::Unsigned, Self::Text, Self::Boolean];
        all.into_iter().find(|kind| kind.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Float => "float",
            Self::Integer => "integer",
            Self::Unsigned => "unsigned",
            Self::Text => "string",
            Self::Boolean => "boolean",
        }
    }

    pub fn is_number(self) -> bool {
        self <= Self::Unsigned
    }

    /// `None` if `json` has another type. JSON alone does not tell, because it prints the float 1.0 as 1.
    fn read(self, json: Json) -> Option<Value> {
        match (self, json) {
            (_, Json::Null) => Some(Value::Null),
            (Self::Float, Json::Number(number)) => number.as_f64().map(Value::Double),
            (Self::Integer, Json::Number(number)) => number.as_i64().map(Value::Int),
            (Self::Unsigned, Json::Number(number)) => number.as_u64().map(Value::UInt),
            (Self::Text, Json::String(text)) => Some(Value::Text(text)),
            (Self::Boolean, Json::Bool(flag)) => Some(Value::Bool(flag)),
            _ => None,
        }
    }
}

/// The type of a new column for values of all `kinds`.
pub(super) fn column_type(kinds: &BTreeSet<Kind>) -> DataType {
    match Vec::from_iter(kinds.iter().copied()).as_slice() {
        [Kind::Integer] => DataType::BigInt,
        [Kind::Unsigned] => DataType::UBigInt,
        [Kind::Boolean] => DataType::Bool,
        all if all.iter().all(|kind| kind.is_number()) => DataType::Double,
        _ => DataType::Varchar(1),
    }
}

/// A field of one measurement in one retention policy.
pub(super) struct Field {
    pub name: String,
    /// The field is selected once as each of these. InfluxDB converts between numbers, and gives NULL for other types.
    pub selected: Vec<Kind>,
    /// Its types in all policies, which share the column.
    pub all_kinds: BTreeSet<Kind>,
    /// The type of a new column.
    pub data_type: DataType,
}

impl Field {
    pub fn new(name: String, mut kinds: BTreeSet<Kind>, all_kinds: BTreeSet<Kind>) -> Self {
        // The float tells which of the other numbers is the stored one.
        if kinds.iter().filter(|kind| kind.is_number()).count() > 1 {
            kinds.insert(Kind::Float);
        }
        Self { name, selected: kinds.into_iter().collect(), data_type: column_type(&all_kinds), all_kinds }
    }

    /// The types whose counts add up to the number of values.
    pub fn counted(&self) -> impl Iterator<Item = Kind> {
        let kinds = self.selected.iter().copied().enumerate();
        kinds.filter(|(at, kind)| *at == 0 || !kind.is_number()).map(|(_, kind)| kind)
    }

    /// Takes a cell for each selected type, and returns the stored value. `None` if they are not as expected.
    pub fn read(&self, cells: &mut std::vec::IntoIter<Json>) -> Option<Value> {
        let mut value = Value::Null;
        for kind in &self.selected {
            let other = kind.read(cells.next()?)?;
            // A float that is no whole number differs from its conversion. An integer beyond 2^53 has more digits.
            let is_better = match (&value, &other) {
                (Value::Double(float), Value::Int(integer)) => float.to_bits() == (*integer as f64).to_bits(),
                (Value::Double(float), Value::UInt(integer)) => {
                    float.to_bits() == (*integer as f64).to_bits()
                }
                _ => value.is_null(),
            };
            if is_better {
                value = other;
            }
        }
        Some(value)
    }
}

/// What some numbers ask of an integer column.
#[derive(Clone, Copy, Default)]
pub(super) struct Numbers {
    least: i128,
    greatest: i128,
    /// A float that has a fraction, or may be the rounding of another integer.
    needs_double: bool,
}

impl Numbers {
    #[expect(clippy::cast_possible_truncation, reason = "the float is whole and small")]
    pub fn add(&mut self, value: &Value) {
        let integer = match *value {
            Value::Int(integer) => integer.into(),
            Value::UInt(integer) => integer.into(),
            Value::Double(float) if float.fract() == 0.0 && float.abs() < DOUBLE_INTEGER_MAX as f64 => {
                float as i128
            }
            Value::Double(_) => {
                self.needs_double = true;
                return;
            }
            _ => return,
        };
        (self.least, self.greatest) = (self.least.min(integer), self.greatest.max(integer));
    }

    /// The type that live writes of these numbers would give `column`, if it is another one.
    pub fn widened(self, column: DataType) -> Option<DataType> {
        if !column.is_integer() {
            return None;
        }
        if self.needs_double {
            return Some(DataType::Double);
        }
        let holds =
            |to| [self.least, self.greatest].into_iter().all(|end| convert_integer(end, to).is_some());
        if holds(column) {
            return None;
        }
        [DataType::UBigInt, DataType::BigInt]
            .into_iter()
            .find(|wider| column.converts_to(*wider) && holds(*wider))
    }
}

/// Like [`convert`]. A number column also takes a boolean as 1 or 0, and a string as MODIFY COLUMN converts it, so that
/// a field can be copied again after that statement.
pub(super) fn convert_field(value: &Value, column: DataType) -> Option<Value> {
    match value {
        Value::Bool(flag) if column.is_numeric() => convert_integer(i128::from(*flag), column),
        Value::Text(text) if column.is_numeric() => number_in_text(text, column),
        _ => convert(value, column),
    }
}

/// `value` for a column or tag of this type. `None` if that would change it.
pub(super) fn convert(value: &Value, column: DataType) -> Option<Value> {
    match (value, column) {
        (_, DataType::Varchar(_) | DataType::NChar(_)) => {
            Some(spelling(value)).filter(|text| column.fits(text)).map(Value::Text)
        }
        (Value::Bool(_), DataType::Bool) | (Value::Double(_), DataType::Double) => Some(value.clone()),
        (Value::Double(float), _) => convert_float(*float, column),
        (Value::Int(integer), _) => convert_integer(i128::from(*integer), column),
        (Value::UInt(integer), _) => convert_integer(i128::from(*integer), column),
        _ => None,
    }
}

/// The value as a text column stores it.
pub(super) fn spelling(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Double(float) => format!("{float:?}"),
        _ => value.to_string(),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "each result is compared with the original")]
fn convert_float(float: f64, column: DataType) -> Option<Value> {
    match column {
        DataType::Double => Some(Value::Double(float)),
        DataType::Float => (f64::from(float as f32) == float).then_some(Value::Float(float as f32)),
        _ if column.is_integer() && float.fract() == 0.0 => convert_integer(float as i128, column),
        _ => None,
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the result is compared with the original")]
fn convert_integer(integer: i128, column: DataType) -> Option<Value> {
    let span = || 1_i128 << (8 * column.length());
    match column {
        DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt => i64::try_from(integer)
            .ok()
            .filter(|_| (-span() / 2..span() / 2).contains(&integer))
            .map(Value::Int),
        _ if column.is_integer() => u64::try_from(integer).ok().filter(|_| integer < span()).map(Value::UInt),
        _ if integer as f64 as i128 == integer => convert_float(integer as f64, column),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kinds: &[Kind], cells: &str) -> Option<Value> {
        let field = Field::new("v".to_owned(), kinds.iter().copied().collect(), BTreeSet::new());
        field.read(&mut serde_json::from_str::<Vec<Json>>(cells).unwrap().into_iter())
    }

    #[test]
    fn floats_are_read_exactly() {
        for text in ["1", "-0", "1e+300", "5e-324", "2.2250738585072011e-308", "100000000000000000000", "0.1"]
        {
            let Some(Value::Double(float)) = read(&[Kind::Float], &format!("[{text}]")) else {
                panic!("{text}")
            };
            assert_eq!(float.to_bits(), text.parse::<f64>().unwrap().to_bits(), "{text}");
        }
    }

    #[test]
    fn a_field_of_several_types_gives_its_stored_value() {
        let kinds = [Kind::Float, Kind::Integer, Kind::Text];
        let large = read(&kinds, "[9007199254740992,9007199254740993,null]");
        assert_eq!(large, Some(Value::Int(9_007_199_254_740_993)));
        assert_eq!(read(&kinds, "[1.5,1,null]"), Some(Value::Double(1.5)));
        assert_eq!(read(&kinds, "[1e+300,-9223372036854775808,null]"), Some(Value::Double(1e300)));
        assert_eq!(read(&kinds, r#"[null,null,"s"]"#), Some(Value::Text("s".to_owned())));
        assert_eq!(read(&kinds, "[null,null,null]"), Some(Value::Null));
        assert_eq!(read(&kinds, "[null,null,true]"), None);
        let field = Field::new("v".to_owned(), kinds.into(), kinds.into());
        assert_eq!(Vec::from_iter(field.counted()), [Kind::Float, Kind::Text]);
    }

    #[test]
    fn an_integer_column_widens_as_for_live_writes() {
        for (values, column, expected) in [
            (vec![Value::Double(2.0), Value::Int(-128)], DataType::TinyInt, None),
            (vec![Value::Int(128)], DataType::TinyInt, Some(DataType::BigInt)),
            (vec![Value::Int(256)], DataType::UTinyInt, Some(DataType::UBigInt)),
            (vec![Value::Int(256), Value::Int(-1)], DataType::UTinyInt, Some(DataType::BigInt)),
            (vec![Value::Int(-1)], DataType::UBigInt, None),
            (vec![Value::Int(1), Value::Double(1.5)], DataType::BigInt, Some(DataType::Double)),
            (vec![Value::Double(1e300)], DataType::BigInt, Some(DataType::Double)),
            (vec![Value::Double(0.1)], DataType::Float, None),
        ] {
            let mut numbers = Numbers::default();
            values.iter().for_each(|value| numbers.add(value));
            assert_eq!(numbers.widened(column), expected, "{values:?} {column}");
        }
    }

    #[test]
    fn a_column_takes_only_values_that_it_does_not_change() {
        for (value, column, expected) in [
            (Value::Int(3), DataType::Double, Some(Value::Double(3.0))),
            (Value::Int(i64::MAX), DataType::Double, None),
            (Value::Int(i64::MIN), DataType::BigInt, Some(Value::Int(i64::MIN))),
            (Value::Int(128), DataType::TinyInt, None),
            (Value::Int(-1), DataType::UBigInt, None),
            (Value::Int(1), DataType::Bool, None),
            (Value::Double(2.0), DataType::Int, Some(Value::Int(2))),
            (Value::Double(2.5), DataType::BigInt, None),
            (Value::Double(0.1), DataType::Float, None),
            (Value::Double(0.1), DataType::Varchar(8), Some(Value::Text("0.1".to_owned()))),
            (Value::Text("unknown".to_owned()), DataType::Double, None),
        ] {
            assert_eq!(convert(&value, column), expected, "{value:?} {column}");
        }
    }
}
