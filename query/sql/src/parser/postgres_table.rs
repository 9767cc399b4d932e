//! PostgreSQL's type names and constraints in the table definitions of standard mode.
//!
//! A definition that is also valid in the dialect means the same in both modes, except that `float` has eight bytes here.

use model::{
    Code, DECIMAL_DIGITS_MAX, DataType, Error, Result, SqlDialect, VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX,
    check_key_type,
};

use super::table::Written;
use super::types::TypePlace;
use super::{NameKind, Parser, check_name, words};
use crate::lexer::TokenKind;

/// Ends the comment of a table in PostgreSQL's spelling that has no PRIMARY KEY. Writes recognize such a table by it, so
/// the text must not change.
pub const GUESSED_KEY_COMMENT: &str = "no primary key was declared";

/// In the comment of a table without a declared key that may still get a hidden one. Tables of releases before 0.5 lack it.
/// The text must not change either.
pub const MAY_GET_KEY_COMMENT: &str = "gets a hidden key if a load repeats a key";

/// The types that take no length.
const ALIASES: &[(&[&str], DataType)] = &[
    (&["BOOLEAN"], DataType::Bool),
    (&["INT2"], DataType::SmallInt),
    (&["INT4"], DataType::Int),
    (&["INT8"], DataType::BigInt),
    (&["REAL"], DataType::Float),
    (&["FLOAT4"], DataType::Float),
    (&["FLOAT8"], DataType::Double),
    (&["DOUBLE", "PRECISION"], DataType::Double),
    (&["DATE"], DataType::Timestamp),
    (&["UUID"], DataType::Varchar(36)),
];
const NO_REFERENCES: &str = "leave it out; what describes a device can be a tag";
/// The scale of a `numeric` that declares none.
const NUMERIC_SCALE: u64 = 10;
/// The columns in which pandas over ADBC, and dlt, identify rows. Both name the columns that they write.
const ROW_IDS: [&str; 2] = ["__index_level_0__", DLT_ID];
const DLT_ID: &str = "_dlt_id";
/// The last words of names such as `sensor_id`, whose columns say which series a row belongs to.
const SERIES_WORDS: &[&str] = &[
    "id", "name", "device", "host", "location", "machine", "meter", "metric", "sensor", "site", "station",
    "symbol",
];

/// What the text of a column says beyond its stored definition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spelling {
    pub is_date: bool,
    pub is_not_null: bool,
    /// Set for the time, if the table's key is a guess that may not keep all rows apart.
    pub is_guessed_key: bool,
}

impl Parser<'_> {
    pub(super) fn is_standard(&self) -> bool {
        self.dialect == SqlDialect::Standard
    }

    /// The name of a column in a definition. Tools do not quote words such as `timestamp`, which only the dialect reserves.
    pub(super) fn column_name(&mut self) -> Result<String> {
        let word = self.text_of(self.peek());
        let is_reserved = self.at(TokenKind::Word) && words::is_reserved(word) && !self.at_word("TBNAME");
        if !self.is_standard() || !is_reserved {
            return self.name(NameKind::Column);
        }
        self.bump();
        check_name(word, NameKind::Column).map(|()| word.to_ascii_lowercase())
    }

    /// Call this before the type is read.
    pub(super) fn spelling(&self) -> Spelling {
        Spelling { is_date: self.at_word("DATE"), ..Spelling::default() }
    }

    /// Reads a type unless the dialect reads it in the same way.
    pub(super) fn postgres_type(&mut self, place: TypePlace) -> Result<Option<DataType>> {
        let bytes_max = if place == TypePlace::Tag { VARCHAR_TAG_BYTES_MAX } else { VARCHAR_BYTES_MAX };
        let has_length = self.peek_at(1).kind == TokenKind::LeftParen;
        for word in ["SERIAL", "BIGSERIAL", "SMALLSERIAL"] {
            self.refuse_word(word, "serial", "leave the column out, because the time identifies a row")?;
        }
        // The dialect has this word too, so it does not count as PostgreSQL's syntax.
        if !has_length && self.take_word("FLOAT") {
            return Ok(Some(DataType::Double));
        }
        let data_type = if let Some((_, data_type)) = ALIASES.iter().find(|(words, _)| self.take_words(words))
        {
            *data_type
        } else if self.take_postgres_timestamp()? {
            DataType::Timestamp
        } else if self.take_word("FLOAT") {
            if self.in_parentheses(Self::integer)? <= 24 { DataType::Float } else { DataType::Double }
        } else if has_length && self.at_word("NUMERIC") {
            self.decimal_type()?
        } else if !has_length && (self.take_word("NUMERIC") || self.take_word("DECIMAL")) {
            self.remark(format!(
                "numeric without a precision is DECIMAL({DECIMAL_DIGITS_MAX},{NUMERIC_SCALE})"
            ));
            DataType::decimal(u64::from(DECIMAL_DIGITS_MAX), NUMERIC_SCALE)
                .ok_or_else(|| Error::internal("the default of numeric is invalid"))?
        } else if self.take_word("BYTEA") {
            DataType::Varbinary(bytes_max)
        } else if self.take_word("TEXT")
            || (!has_length && self.take_word("VARCHAR"))
            || (place == TypePlace::Column && (self.take_word("JSON") || self.take_word("JSONB")))
        {
            DataType::Varchar(bytes_max)
        } else if self.take_word("JSONB") {
            DataType::Json
        } else if self.take_word("CHARACTER") || self.take_word("CHAR") {
            self.take_word("VARYING");
            let has_length = self.at(TokenKind::LeftParen);
            DataType::Varchar(if has_length { self.length(place, bytes_max)? } else { bytes_max })
        } else {
            return Ok(None);
        };
        self.has_postgres_syntax = true;
        Ok(Some(data_type))
    }

    /// Takes any spelling of a timestamp but the bare word. The database decides the precision.
    fn take_postgres_timestamp(&mut self) -> Result<bool> {
        let next = self.peek_at(1);
        let goes_on =
            next.kind == TokenKind::LeftParen || self.is_word(next, "WITH") || self.is_word(next, "WITHOUT");
        if !(self.take_word("TIMESTAMPTZ") || (goes_on && self.take_word("TIMESTAMP"))) {
            return Ok(false);
        }
        if self.at(TokenKind::LeftParen) {
            self.in_parentheses(Self::integer)?;
        }
        if !self.take_words(&["WITH", "TIME", "ZONE"]) {
            self.take_words(&["WITHOUT", "TIME", "ZONE"]);
        }
        Ok(true)
    }

    /// Reads the constraints behind a column, other than PRIMARY KEY.
    pub(super) fn column_constraints(&mut self, column: &mut Written) -> Result<()> {
        if !self.is_standard() {
            return Ok(());
        }
        if self.at(TokenKind::LeftBracket) || self.at_word("ARRAY") {
            return Err(self.unsupported("arrays").hint("use a column or a row for each element, or text"));
        }
        loop {
            if self.take_words(&["NOT", "NULL"]) {
                column.spelling.is_not_null = true;
            } else if self.take_word("UNIQUE") {
                self.remark_on_unique();
            } else if !self.take_word("NULL") && !self.take_words(&["DEFAULT", "NULL"]) {
                break;
            }
            self.has_postgres_syntax = true;
        }
        self.refuse_word("DEFAULT", "DEFAULT", "leave it out, and write the value in each INSERT")?;
        self.refuse_word("CHECK", "CHECK", "leave it out")?;
        self.refuse_word("REFERENCES", "REFERENCES", NO_REFERENCES)
    }

    /// Reads `[CONSTRAINT name] {PRIMARY KEY | UNIQUE} (columns)`, and adds the columns of a primary key to `keys`.
    pub(super) fn take_table_constraint(&mut self, keys: &mut Vec<String>) -> Result<bool> {
        let start = if self.at_word("CONSTRAINT") { 2 } else { 0 };
        let is_word = |ahead: usize, word: &str| self.is_word(self.peek_at(start + ahead), word);
        if self.is_standard() && is_word(0, "FOREIGN") && is_word(1, "KEY") {
            return Err(self.unsupported("FOREIGN KEY").hint(NO_REFERENCES));
        }
        let is_key = is_word(0, "PRIMARY") && is_word(1, "KEY");
        let list = start + if is_key { 2 } else { 1 };
        let is_constraint =
            (is_key || is_word(0, "UNIQUE")) && self.peek_at(list).kind == TokenKind::LeftParen;
        if !self.is_standard() || !is_constraint {
            return Ok(false);
        }
        self.next += list;
        let names = self.in_parentheses(|p| p.comma_separated(Self::column_name))?;
        if is_key {
            keys.extend(names);
        } else {
            self.remark_on_unique();
        }
        self.has_postgres_syntax = true;
        Ok(true)
    }

    fn remark_on_unique(&mut self) {
        self.remark("UNIQUE is not enforced: a row replaces the one with the same primary key".to_owned());
    }

    /// Puts the time first, and decides the primary key. `keys` are the columns of a PRIMARY KEY clause.
    pub(super) fn arrange_columns(&mut self, columns: &mut Vec<Written>, keys: &[String]) -> Result<()> {
        for key in keys {
            let column = columns.iter_mut().find(|column| column.name == *key);
            column.ok_or_else(|| Error::with(Code::InvalidColumn, key))?.is_key = true;
        }
        let has_key = columns.iter().any(|column| column.is_key);
        let times = columns.iter().enumerate().filter(|(_, column)| column.data_type == DataType::Timestamp);
        let Some((at, _)) = times.min_by_key(|(_, column)| (!column.is_key, column.spelling.is_date)) else {
            return Err(Error::of(Code::FirstColumn).hint("every table needs a timestamp column"));
        };
        // An INSERT without a list of columns would swap the two times, and get no error.
        let begins_with_time = columns.first().is_some_and(|column| column.data_type == DataType::Timestamp);
        if at > 0 && begins_with_time && !columns.iter().any(|column| ROW_IDS.contains(&column.name.as_str()))
        {
            return Err(Error::of(Code::FirstColumn).hint(
                "put the primary timestamp before other date and time columns, \
                     or make the first column the PRIMARY KEY",
            ));
        }
        let mut time = columns.remove(at);
        let (is_moved, is_time_key) = (at > 0, std::mem::take(&mut time.is_key));
        self.has_postgres_syntax |= is_moved || is_time_key;
        // In a super table, the tags keep the rows apart.
        let needs_key = self.has_postgres_syntax && !has_key && !self.at_word("TAGS");
        let row_id = if needs_key { row_id(columns, is_moved) } else { None };
        if let Some(position) = row_id {
            let mut key = columns.remove(position);
            key.is_key = true;
            columns.insert(0, key);
        }
        if columns.iter().skip(1).any(|column| column.is_key) {
            return Err(Error::of(Code::KeyPosition).hint(
                "the primary key must be the time column, alone or with the first of the other columns",
            ));
        }
        if is_moved || row_id.is_some() {
            let key = columns.first().filter(|column| column.is_key);
            let key = key.map(|column| format!(", {}", column.name)).unwrap_or_default();
            let advice =
                if is_moved || row_id != Some(0) { ", so name the columns in INSERT and COPY" } else { "" };
            self.remark(format!(
                "the table begins with its primary key ({}{key}){advice}; rows with the same key replace each other",
                time.name
            ));
        }
        if let Some(key) =
            columns.first().filter(|column| column.is_key && has_key && is_moved && !is_time_key)
        {
            self.remark(format!(
                "{} alone is not unique: a write with another {} adds a row, so a join on it can match several",
                key.name, time.name
            ));
        }
        time.spelling.is_not_null = false;
        time.spelling.is_guessed_key =
            needs_key && !columns.iter().any(|column| column.is_key && column.name == DLT_ID);
        columns.insert(0, time);
        Ok(())
    }

    /// Call this when the primary key is known.
    pub(super) fn remark_on_not_null(&mut self, columns: &[Written]) {
        if columns.iter().any(|column| column.spelling.is_not_null && !column.is_key) {
            self.remark(
                "NOT NULL is enforced only for the primary key: other columns accept NULL".to_owned(),
            );
        }
    }

    /// The columns of CREATE INDEX. Returns the first.
    pub(super) fn index_columns(&mut self) -> Result<String> {
        let names = self.comma_separated(|p| {
            let name = p.column_name()?;
            if !p.take_word("ASC") {
                p.take_word("DESC");
            }
            Ok(name)
        })?;
        Ok(names.into_iter().next().unwrap_or_default())
    }
}

/// Among the columns other than the time, the one that tells rows of the same time apart.
fn row_id(columns: &[Written], is_time_moved: bool) -> Option<usize> {
    let can_be_key = |column: &Written| check_key_type(column.data_type).is_ok();
    let named =
        columns.iter().position(|column| ROW_IDS.contains(&column.name.as_str()) && can_be_key(column));
    // What precedes the time is pandas' index, or a device.
    let first = columns.first().filter(|column| is_time_moved || names_series(column));
    named.or(first.is_some_and(can_be_key).then_some(0))
}

/// A key refuses NULL, so a column that may hold any text does not become one.
fn names_series(column: &Written) -> bool {
    let name = column.name.to_ascii_lowercase();
    let word = name.rsplit(['_', ' ']).next().unwrap_or_default();
    SERIES_WORDS.iter().any(|known| word == *known || word.strip_suffix("id") == Some(*known))
        || (column.spelling.is_not_null && matches!(column.data_type, DataType::Varchar(_)))
}
