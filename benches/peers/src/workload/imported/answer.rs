//! Compares the answers of two systems cell by cell, in any order of rows.

use std::cmp::Ordering;

use model::Value;

use crate::peer::driver::Cell;
use crate::workload::storage::number;

/// The relative difference that another order of additions can explain.
const TOLERANCE: f64 = 1e-9;
/// From here on, a number is a timestamp and must be equal.
const EXACT_FROM: f64 = 1e12;

/// A timestamp becomes its milliseconds, as in the peers' driver.
pub fn cell(value: &Value) -> Cell {
    match value {
        Value::Null => Cell::Null,
        Value::Text(text) => Cell::Text(text.clone()),
        Value::Timestamp(ms) => Cell::Number(number(&Value::Int(*ms))),
        other => Cell::Number(number(other)),
    }
}

/// Describes the first difference, if there is one.
pub fn difference(mut ours: Vec<Vec<Cell>>, mut theirs: Vec<Vec<Cell>>) -> Option<String> {
    if ours.len() != theirs.len() {
        return Some(format!("{} and {} rows", ours.len(), theirs.len()));
    }
    for rows in [&mut ours, &mut theirs] {
        rows.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    }
    let is_same = |(one, other): &(&Vec<Cell>, &Vec<Cell>)| {
        one.len() == other.len() && one.iter().zip(*other).all(|(one, other)| is_close(one, other))
    };
    ours.iter().zip(&theirs).find(|pair| !is_same(pair)).map(|(one, other)| format!("{one:?} and {other:?}"))
}

fn is_close(one: &Cell, other: &Cell) -> bool {
    match (one, other) {
        (Cell::Number(one), Cell::Number(other)) if other.abs() < EXACT_FROM => {
            (one - other).abs() <= TOLERANCE * other.abs()
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(rows: &[(&str, f64)]) -> Vec<Vec<Cell>> {
        rows.iter().map(|(key, value)| vec![Cell::Text((*key).into()), Cell::Number(*value)]).collect()
    }

    #[test]
    fn only_row_order_and_rounding_may_differ() {
        let ours = || rows(&[("a", 0.1 + 0.2), ("b", 1.7e12)]);
        assert_eq!(difference(ours(), rows(&[("b", 1.7e12), ("a", 0.3)])), None);
        assert!(difference(ours(), rows(&[("a", 0.3)])).is_some());
        assert!(difference(ours(), rows(&[("a", 0.31), ("b", 1.7e12)])).is_some());
        assert!(difference(ours(), rows(&[("a", 0.3), ("b", 1.7e12 + 1.0)])).is_some());
        assert!(difference(ours(), rows(&[("a", 1.7e12), ("b", 0.3)])).is_some());
    }
}
