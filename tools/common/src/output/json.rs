//! Rows as JSON, exact to the last digit.

use std::collections::HashMap;

use client::Column;
use model::{Value, Zone};
use text::json::Encoder;

/// Makes names unique. A repeated name gets `_2`, `_3` and so on.
#[must_use]
pub fn unique_names<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
    // The number of repeats of each name so far. The next suffix continues from it.
    let mut taken: HashMap<String, u32> = HashMap::new();
    let unique = names.map(|name| {
        let mut candidate = name.to_owned();
        let mut count = taken.get(name).copied().unwrap_or_default();
        while taken.contains_key(&candidate) {
            count += 1;
            candidate = format!("{name}_{}", count + 1);
        }
        taken.insert(candidate.clone(), 0);
        taken.insert(name.to_owned(), count);
        candidate
    });
    unique.collect()
}

/// A row as an object, columns in order.
pub fn json_row(
    names: &[String],
    columns: &[Column],
    values: impl Iterator<Item = Value>,
    zone: Zone,
) -> String {
    let fields = names.iter().zip(columns).zip(values);
    Encoder::command_line(zone)
        .row(fields.map(|((name, column), value)| (name.as_str(), value, column.data_type, column.precision)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_names_are_told_apart_also_from_given_ones() {
        assert_eq!(unique_names(["a", "a_2", "a", "a"].into_iter()), ["a", "a_2", "a_3", "a_4"]);
    }
}
