//! What the user should know about a write that has succeeded.

use std::ops::AddAssign;

/// A conversion that PostgreSQL refuses, and that standard mode makes with a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leniency {
    /// A number for a TIMESTAMP.
    NumberAsTime,
    /// A timestamp for a number.
    TimeAsNumber,
    /// A number for a BOOL.
    NumberAsBool,
    /// A boolean for a number.
    BoolAsNumber,
    /// Text such as `2.7` for an integer.
    FractionText,
    /// The text `null` for a type that is no text.
    NullText,
    /// Text for bytes, with a backslash that begins no escape.
    Backslash,
    /// A selected text column for a type that is no text.
    TextColumn,
}

const LENIENCIES: [(Leniency, &str); 8] = [
    (Leniency::NumberAsTime, "a number was stored in a TIMESTAMP as ticks since 1970: write a time"),
    (Leniency::TimeAsNumber, "a timestamp was stored in a number as ticks since 1970: cast it to bigint"),
    (Leniency::NumberAsBool, "a number was stored in a BOOL, as true unless it is 0: write true or false"),
    (Leniency::BoolAsNumber, "a boolean was stored in a number as 1 or 0: cast it to integer"),
    (Leniency::FractionText, "text such as 2.0 or 2.7 was stored as the nearest integer: write only digits"),
    (Leniency::NullText, "the text 'null' was stored as NULL: write NULL without quotes"),
    (Leniency::Backslash, r"text with a backslash was stored as its bytes: write \x and hexadecimal digits"),
    (Leniency::TextColumn, "a text column was converted to the type of its target: cast it"),
];

const CORRECTED: &str = "rows of an earlier load were replaced, because they have the same time and key: to keep both, \
    send them in one load; to correct rows without this warning, declare a primary key";
const ADDED_KEY: &str = "rows of this load have the same time and key, so their table now has a hidden key: it keeps \
    every different row, and a later load adds rows instead of correcting them";

/// The warnings of one write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Warnings {
    /// Rows that were merged with another row of the write, because they have the same key.
    pub replaced: u64,
    /// Whether a row has changed one of an earlier load, in a table without a declared key.
    pub has_corrected: bool,
    /// Whether a table has been given a hidden key.
    pub has_added_key: bool,
    /// One bit for each [`Leniency`].
    leniencies: u16,
}

impl Warnings {
    /// Records a conversion.
    pub const fn insert(&mut self, leniency: Leniency) {
        self.leniencies |= 1 << leniency as u16;
    }

    /// Whether the conversion was recorded.
    #[must_use]
    pub const fn contains(self, leniency: Leniency) -> bool {
        self.leniencies & (1 << leniency as u16) != 0
    }

    /// Whether there is nothing to report.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// One line of text for each warning.
    #[must_use]
    pub fn lines(self) -> Vec<String> {
        let replaced = (self.replaced > 0).then(|| {
            format!(
                "rows with the same timestamp, at the database's precision, were merged (at least {} replaced): to keep \
                 all, use a super table with a child for each device, or a composite key",
                self.replaced
            )
        });
        let made = LENIENCIES.into_iter().filter(|(leniency, _)| self.contains(*leniency));
        let keys = [(self.has_corrected, CORRECTED), (self.has_added_key, ADDED_KEY)];
        let keys = keys.into_iter().filter_map(|(applies, text)| applies.then_some(text));
        replaced.into_iter().chain(keys.chain(made.map(|(_, text)| text)).map(str::to_owned)).collect()
    }
}

impl AddAssign for Warnings {
    fn add_assign(&mut self, other: Self) {
        self.replaced += other.replaced;
        self.has_corrected |= other.has_corrected;
        self.has_added_key |= other.has_added_key;
        self.leniencies |= other.leniencies;
    }
}
