//! The orders in which the list can be sorted.

use model::{Code, Error, Result};

use super::tables::Table;

const TAG_PREFIX: &str = "tag:";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order<'a> {
    /// By table, and then by name.
    Name,
    /// Series with active alarms first, the most serious at the top.
    Alarms,
    /// Series without a reading first, and then the oldest reading.
    Silent,
    Recent,
    /// By a tag of the only table that is listed.
    Tag(&'a str),
}

impl<'a> Order<'a> {
    /// The value of the parameter `sort` and the label of each order for the `chosen` table, or for all tables.
    pub fn choices(chosen: Option<&'a Table>) -> Vec<(Self, String, String)> {
        let fixed = [
            (Self::Name, "name", "By name"),
            (Self::Alarms, "alarms", "Alarms first"),
            (Self::Silent, "silent", "Longest silent first"),
            (Self::Recent, "recent", "Newest reading first"),
        ];
        let fixed = fixed.map(|(order, value, label)| (order, value.to_owned(), label.to_owned()));
        let tags = chosen.iter().flat_map(|table| &table.tags);
        let tags = tags.filter(|tag| tag.data_type.is_string() || tag.data_type.is_numeric());
        let tags = tags
            .map(|it| (Self::Tag(&it.name), format!("{TAG_PREFIX}{}", it.name), format!("By {}", it.name)));
        fixed.into_iter().chain(tags).collect()
    }

    pub fn parse(text: Option<&str>, chosen: Option<&'a Table>) -> Result<Self> {
        let Some(text) = text else { return Ok(Self::Name) };
        match Self::choices(chosen).into_iter().find(|(_, value, _)| value == text) {
            Some((order, ..)) => Ok(order),
            // The form still sends the tag of the table that was chosen before.
            None if text.starts_with(TAG_PREFIX) => Ok(Self::Name),
            None => Err(Error::with(Code::InvalidParameters, format!("sort={text}"))
                .hint("write name, alarms, silent, recent or tag:NAME")),
        }
    }
}

/// A key that ignores case and compares digits as numbers, so that `d2` comes before `d10`.
pub(super) fn natural_key(name: &str) -> Vec<(usize, String)> {
    let chars = Vec::from_iter(name.to_lowercase().chars());
    let part = |run: &[char]| {
        let text = String::from_iter(run);
        if !run.iter().all(char::is_ascii_digit) {
            return (usize::MAX, text);
        }
        let digits = text.trim_start_matches('0');
        (digits.len(), digits.to_owned())
    };
    chars.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_as_people_count() {
        let sorted = ["7", "Attic", "d", "d2", "D3", "d007", "d10", "d10a", "d99999999999999999999999", "é"];
        let mut names = sorted;
        names.reverse();
        names.sort_by_key(|name| natural_key(name));
        assert_eq!(names, sorted);
    }
}
