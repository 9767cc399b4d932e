//! Names that take two lines in a table aligned by spaces, such as `Hi` above `Temp`.

use std::collections::HashSet;
use std::ops::Range;

use model::Result;

use crate::read::csv_table::CsvLayout;
use crate::read::lines::Lines;

/// For each column, the word that stands above its name. Empty unless the header repeats a name, and each word of the line
/// above stands over one column.
pub fn upper_words(mut lines: Lines, layout: &CsvLayout) -> Result<Vec<String>> {
    let names: HashSet<_> = layout.first.cells().map(|cell| cell.text).collect();
    let is_shifted = (1..layout.first.len()).contains(&layout.above.len());
    if !(layout.has_header
        && layout.dialect.delimiter == b' '
        && is_shifted
        && names.len() < layout.first.len())
    {
        return Ok(Vec::new());
    }
    while lines.number() < layout.above.line && lines.advance()? {}
    let upper = words(lines.text());
    lines.advance()?;
    let lower = words(lines.text());
    Ok(place(upper, &lower).filter(|placed| placed.len() == layout.first.len()).unwrap_or_default())
}

struct Word {
    text: String,
    /// Counted in characters.
    positions: Range<usize>,
}

fn words(line: &str) -> Vec<Word> {
    let mut next = 0;
    let word = |text: &str| {
        let positions = next..next + text.chars().count();
        next = positions.end + 1;
        (!text.is_empty()).then(|| Word { text: text.to_owned(), positions })
    };
    line.split(' ').filter_map(word).collect()
}

fn place(upper: Vec<Word>, lower: &[Word]) -> Option<Vec<String>> {
    let mut placed = vec![String::new(); lower.len()];
    for Word { text, positions } in upper {
        let column = lower.partition_point(|word| word.positions.end <= positions.start);
        let overlaps =
            |column| lower.get(column).is_some_and(|word: &Word| word.positions.start < positions.end);
        let slot = placed
            .get_mut(column)
            .filter(|slot| slot.is_empty() && overlaps(column) && !overlaps(column + 1))?;
        *slot = text;
    }
    Some(placed)
}
