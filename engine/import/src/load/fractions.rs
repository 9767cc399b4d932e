//! The spelling of a FLOAT or DOUBLE tag. `1.1` and `1.10` are one number, but may be two devices.

use model::Value;

/// Longer parts of a name are not read as numbers.
const NUMBER_BYTES_MAX: usize = 32;
/// The length of the hash in a name that line protocol gives.
const HASH_DIGITS: usize = 32;

/// A tag and its cell, both without a minus sign.
pub struct Fraction {
    /// The cell, with a point as its decimal mark.
    spelled: String,
    shortest: String,
}

impl Fraction {
    /// `None` for a tag of another type.
    pub fn of(tag: &Value, cell: &str) -> Option<Self> {
        let shortest = match tag {
            Value::Float(number) => number.abs().to_string(),
            Value::Double(number) => number.abs().to_string(),
            _ => return None,
        };
        Some(Self { spelled: cell.trim_start_matches('-').replace(',', "."), shortest })
    }

    /// Whether the cell has the spelling that programs print: `1.1`, `2` or `2.0`.
    pub fn is_plain(&self) -> bool {
        self.spelled == self.shortest || self.spelled.strip_suffix(".0") == Some(self.shortest.as_str())
    }

    /// Whether the cell may mean the child `name`, which has its number as a tag. A name without the number
    /// stands for the plain spelling.
    pub fn fits(&self, name: &str) -> bool {
        self.spelling_in(&dotted(name)).map_or_else(|| self.is_plain(), |own| own == self.spelled)
    }

    /// Like [`Self::fits`], but `2.0` also fits a name with `2`.
    pub fn fits_loosely(&self, name: &str) -> bool {
        self.fits(name)
            || (self.is_plain() && self.spelling_in(&dotted(name)) == Some(self.shortest.as_str()))
    }

    /// The longest part of `name` that is this number, and has no digit beside it.
    fn spelling_in<'n>(&self, name: &'n str) -> Option<&'n str> {
        let bits = |text: &str| text.parse::<f64>().ok().map(f64::to_bits);
        let number = bits(&self.shortest)?;
        let is_digit = |at: usize| name.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
        let starts = name.match_indices(|c: char| c.is_ascii_digit() || c == '+').map(|(at, _)| at);
        starts
            .filter(|start| !start.checked_sub(1).is_some_and(is_digit))
            .flat_map(|start| (start..start + NUMBER_BYTES_MAX).map(move |last| (start, last + 1)))
            .filter(|(_, end)| is_digit(end - 1) && !is_digit(*end))
            .filter_map(|(start, end)| name.get(start..end))
            .filter(|part| bits(part) == Some(number))
            .max_by_key(|part| part.len())
    }
}

/// `name` with points for all that may be a decimal mark, and without a final hash, whose digits spell no tag.
fn dotted(name: &str) -> String {
    let is_hash = |hash: &str| hash.len() == HASH_DIGITS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hashed = name.rsplit_once("t_").filter(|(_, hash)| is_hash(hash));
    hashed.map_or(name, |(start, _)| start).replace(['_', ','], ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_fits_only_the_names_with_its_spelling() {
        let spellings = [
            (1.1, ["1.1", "1.10", "01.1", "+1.1", "11e-1"]),
            (-1000.0, ["-1000", "-1000.0", "-1e3", "-1E3", "-1.0e3"]),
        ];
        for (number, cells) in spellings {
            for (cell, other) in cells.into_iter().flat_map(|cell| cells.map(|other| (cell, other))) {
                let fraction = Fraction::of(&Value::Double(number), cell).unwrap();
                for template in ["t_#", "t_#_north", "t_7_#", "pump#"] {
                    let name = template.replace('#', other).replace('.', "_");
                    assert_eq!(fraction.fits(&name), cell == other, "{cell} {name}");
                }
                assert_eq!(fraction.fits("pump"), matches!(cell, "1.1" | "-1000" | "-1000.0"), "{cell}");
            }
        }
    }
}
