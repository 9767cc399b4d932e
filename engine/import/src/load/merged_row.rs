//! The one row that several lines with the same table, time and key become.
//!
//! A line replaces each earlier line that has another value in one of its columns, and is merged with the other lines. A
//! longer period neither replaces a shorter one nor is merged with it.

use model::Value;

use super::stored::are_same;

/// A valid line of the file.
pub struct Line {
    pub number: u64,
    /// Without the time and the tags.
    pub values: Vec<Value>,
    /// Whether another line has the same start and an earlier end.
    pub is_longer: bool,
    /// Whether a clock change skips its local time, which was therefore moved.
    pub is_moved: bool,
}

impl Line {
    /// For each column, whether both lines have a value, and not the same.
    fn differences(&self, other: &Self) -> impl Iterator<Item = bool> {
        self.values.iter().zip(&other.values).map(|(a, b)| !a.is_null() && !b.is_null() && !is_same(a, b))
    }
}

/// A value that the row does not keep.
pub struct Lost {
    pub column: usize,
    pub value: Value,
    pub line: u64,
    /// The line that is kept instead.
    pub kept_line: u64,
}

#[derive(Default)]
pub struct MergedRow {
    /// The lines that give its values, in file order. They agree in every column.
    kept: Vec<Line>,
    /// For each column, whether two lines had different values in it.
    pub has_differed: Vec<bool>,
    pub lines: u64,
    pub last_line: u64,
    /// The lines that lost a value.
    pub replaced_lines: u64,
    pub lost_values: u64,
    moved_line: Option<u64>,
    has_unmoved_line: bool,
}

impl MergedRow {
    /// Takes the next line in file order, and returns the values that this costs.
    pub fn add(&mut self, line: Line) -> Vec<Lost> {
        (self.lines, self.last_line) = (self.lines + 1, line.number);
        self.moved_line = self.moved_line.or(line.is_moved.then_some(line.number));
        self.has_unmoved_line |= !line.is_moved;
        self.has_differed.resize(line.values.len(), false);
        for earlier in &self.kept {
            let columns = self.has_differed.iter_mut().zip(earlier.differences(&line));
            columns.for_each(|(has_differed, differs)| *has_differed |= differs);
        }
        let shorter = self.kept.last().filter(|last| line.is_longer && !last.is_longer);
        let kept_line = shorter.unwrap_or(&line).number;
        let removed = if shorter.is_some() {
            vec![line]
        } else {
            let is_superseded = |earlier: &mut Line| {
                earlier.is_longer != line.is_longer
                    || earlier.differences(&line).any(|differs| differs)
                    || earlier
                        .values
                        .iter()
                        .zip(&line.values)
                        .all(|(old, new)| old.is_null() || !new.is_null())
            };
            let removed = self.kept.extract_if(.., is_superseded).collect();
            self.kept.reserve_exact(1);
            self.kept.push(line);
            removed
        };
        let mut lost = Vec::new();
        for Line { number, values, .. } in removed {
            let values = values.into_iter().enumerate();
            let missing =
                values.filter(|(column, value)| !value.is_null() && !is_same(value, self.value(*column)));
            lost.extend(missing.map(|(column, value)| Lost { column, value, line: number, kept_line }));
        }
        self.lost_values += lost.len() as u64;
        self.replaced_lines += lost.chunk_by(|a, b| a.line == b.line).count() as u64;
        lost
    }

    pub fn value(&self, column: usize) -> &Value {
        let mut values = self.kept.iter().filter_map(|line| line.values.get(column));
        values.find(|value| !value.is_null()).unwrap_or(&Value::Null)
    }

    /// Whether it has values that only an earlier line gave.
    pub fn is_merged(&self) -> bool {
        self.kept.len() > 1
    }

    /// Whether it is not just its last line, which the load has written.
    pub fn needs_write(&self) -> bool {
        self.kept.iter().any(|line| line.number != self.last_line)
    }

    /// A line that was moved onto the time of another one, if that cost a value.
    pub fn colliding_moved_line(&self) -> Option<u64> {
        self.moved_line.filter(|_| self.has_unmoved_line && self.lost_values > 0)
    }

    /// About the memory that it owns.
    pub fn heap_bytes(&self) -> usize {
        let values = self.kept.iter().flat_map(|line| &line.values);
        let bytes: usize = values.map(|value| size_of::<Value>() + heap_bytes(value)).sum();
        bytes + size_of_val(self.kept.as_slice()) + self.has_differed.len()
    }
}

pub fn heap_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    }
}

fn is_same(value: &Value, other: &Value) -> bool {
    are_same(std::slice::from_ref(value), std::slice::from_ref(other))
}
