//! One rejected value, and the super table that holds them.

use std::fmt::Write as _;
use std::hash::{BuildHasher as _, RandomState};

use engine::RejectedSource;
use engine::service::SystemStable;
use ingest::RejectedValue;
use model::DataType::{BigInt, Int, Timestamp, Varchar};
use model::REJECTED_DATABASE;
use query::ast::REJECTED_TEXT_COLUMNS;

use super::fair_queue::Groups;

const TEXTS: usize = REJECTED_TEXT_COLUMNS.len();
/// For an error that has no hint.
const GENERAL_REMEDY: &str = "correct it at the sender; `tidemark manual ingest` has the rules";
/// Ends a text that was cut.
const ELLIPSIS: char = '…';
/// The `db_id` of a value whose database did not exist.
pub(super) const NO_DATABASE: i64 = -1;

/// What the log is shared by: first the names that a sender cannot choose, last those that it can change at will.
pub(super) const SENDER_COLUMNS: [&str; 7] =
    ["db_name", "user_name", "device", "client", "topic", "table_name", "key"];

/// Each node has a child table. `slot` is the start of a day plus the number of a slot, so that a write can replace
/// a row, and KEEP removes the old days. The text columns are those of SHOW REJECTED VALUES.
pub(crate) const STABLE: SystemStable = SystemStable {
    database: REJECTED_DATABASE,
    name: "rejected_values",
    columns: &[
        ("slot", Timestamp),
        ("ts", Timestamp),
        ("db_id", BigInt),
        ("protocol", Varchar(16)),
        ("db_name", Varchar(64)),
        ("table_name", Varchar(512)),
        ("user_name", Varchar(32)),
        ("device", Varchar(512)),
        ("client", Varchar(256)),
        ("topic", Varchar(512)),
        ("key", Varchar(512)),
        ("value", Varchar(1_024)),
        ("code", Varchar(8)),
        ("reason", Varchar(512)),
        ("remedy", Varchar(512)),
    ],
    tag: ("dnode", Int),
};

/// A row of the log, without its slot.
#[derive(Debug)]
pub(super) struct Entry {
    pub time_ns: i64,
    /// Tells the database from a later one of its name, whose readers must not see the value.
    pub database_id: i64,
    /// The cells of [`REJECTED_TEXT_COLUMNS`].
    pub texts: [String; TEXTS],
}

impl Entry {
    pub fn new(time_ns: i64, database_id: i64, source: &RejectedSource<'_>, value: &RejectedValue) -> Self {
        let code = format!("{:#06x}", value.reason.code().number());
        let remedy = Some(value.reason.help()).filter(|help| !help.is_empty()).unwrap_or(GENERAL_REMEDY);
        let cells: [&[u8]; TEXTS] = [
            source.protocol.name().as_bytes(),
            source.database.as_bytes(),
            source.table.as_bytes(),
            source.user.as_bytes(),
            source.device.as_bytes(),
            source.client.as_bytes(),
            source.topic.as_bytes(),
            value.key.as_bytes(),
            &value.value,
            code.as_bytes(),
            value.reason.message().as_bytes(),
            remedy.as_bytes(),
        ];
        let columns = STABLE.columns.iter().skip(STABLE.columns.len() - TEXTS);
        let mut widths = columns.map(|(_, data_type)| usize::from(data_type.length()));
        Self { time_ns, database_id, texts: cells.map(|cell| printable(cell, widths.next().unwrap_or(0))) }
    }

    pub fn groups(&self, hasher: &RandomState) -> Groups {
        let [_, database, table, user, device, client, topic, key, ..] =
            self.texts.each_ref().map(String::as_str);
        groups([database, user, device, client, topic, table, key], hasher)
    }
}

/// The groups for the cells of [`SENDER_COLUMNS`].
pub(super) fn groups(sender: [&str; SENDER_COLUMNS.len()], hasher: &RandomState) -> Groups {
    let ([database, user, device, client, topic, table, key], mut parent) = (sender, 0_u64);
    [(database, ""), (user, device), (client, ""), (topic, table), (key, "")].map(|names| {
        parent = hasher.hash_one((parent, names)).max(1);
        parent
    })
}

/// At most `bytes_max` bytes of text. A byte that is not UTF-8 becomes `\xNN`, and so do those of control characters
/// other than line breaks and tabs, which a terminal would execute.
fn printable(bytes: &[u8], bytes_max: usize) -> String {
    // A character that is split here starts behind `bytes_max`, so it is cut off below.
    let bytes = bytes.get(..bytes_max + 4).unwrap_or(bytes);
    let mut text = String::with_capacity(bytes.len());
    let escape = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            let _ = write!(text, "\\x{byte:02x}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() && !matches!(c, '\n' | '\r' | '\t') {
                escape(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                text.push(c);
            }
        }
        escape(&mut text, chunk.invalid());
    }
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max.saturating_sub(ELLIPSIS.len_utf8())));
        text.push(ELLIPSIS);
        text.shrink_to_fit();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_ends_with_the_columns_of_the_statement() {
        let names = Vec::from_iter(STABLE.columns.iter().map(|(name, _)| *name));
        assert!(names.ends_with(&REJECTED_TEXT_COLUMNS));
    }

    #[test]
    fn bytes_are_escaped_and_long_texts_are_cut() {
        assert_eq!(printable(b"a\xff\x00\x1b[2J\n\\", 32), "a\\xff\\x00\\x1b[2J\n\\");
        assert_eq!(printable("12345é7".as_bytes(), 8), "12345é7");
        assert_eq!(printable("1234é789".as_bytes(), 8), "1234…");
        assert_eq!(printable("😀".repeat(9).as_bytes(), 8), "😀…");
        assert_eq!(printable(&[0xff; 3], 8), "\\xff\\…");
    }
}
