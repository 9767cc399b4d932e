//! The search of a tail. `assets/tail-search.js` applies the same rules to the rows that a page already has.

const TERMS_MAX: usize = 16;

/// Words that a row must all have, in any case. `column=value` also matches a column that has exactly that value.
#[derive(Clone, Debug, Default)]
pub(super) struct Search(Vec<String>);

impl Search {
    pub fn new(text: &str) -> Self {
        Self(text.split_whitespace().take(TERMS_MAX).map(str::to_lowercase).collect())
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `cells` are the names and values of a row.
    pub fn matches(&self, cells: &mut dyn Iterator<Item = (&str, &str)>) -> bool {
        let mut missing = Vec::from_iter(&self.0);
        while !missing.is_empty() {
            let Some((name, value)) = cells.next() else { return false };
            let value = value.to_lowercase();
            let is_exact = |(column, wanted): (&str, &str)| wanted == value && column == name.to_lowercase();
            missing
                .retain(|term| !value.contains(term.as_str()) && !term.split_once('=').is_some_and(is_exact));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_must_be_in_a_value_or_name_a_whole_one() {
        let row = [("tbname", "d12"), ("Note", "Überlast a=b"), ("v", "7")];
        let matches = |text| Search::new(text).matches(&mut row.into_iter());
        assert_eq!(["", " D1  über ", "V=7", "a=b", "tbname=d12 7"].map(matches), [true; 5]);
        assert_eq!(["note", "d12 8", "tbname=d1", "v=", "note=7"].map(matches), [false; 5]);
    }
}
