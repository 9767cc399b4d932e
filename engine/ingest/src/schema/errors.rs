//! The reasons for rejected values, each with its remedy.

use model::{Code, DataType, Error, quote_name};

use super::cache::Obstacle;
use super::needed::Style;
use crate::convert::Misfit;

/// Telegraf drops a point with these words instead of sending it again.
const CONFLICT: &str = "field type conflict";
/// The length of the text column that a remedy suggests. Every number fits.
const TEXT_LENGTH: u16 = 64;

/// The column that a value was meant for.
pub(super) struct Subject<'a> {
    pub table: &'a str,
    pub is_normal: bool,
    /// As it was written.
    pub name: &'a str,
    pub stored_name: &'a str,
    pub data_type: DataType,
    /// False if an earlier value of the same request has asked for the column.
    pub is_stored: bool,
    /// Whether MODIFY COLUMN can give it another type.
    pub is_alterable: bool,
}

impl Subject<'_> {
    /// `given` is the type of the value, if its protocol has types.
    #[cold]
    pub fn misfit(&self, misfit: Misfit, given: Option<DataType>, style: Style) -> Error {
        let (name, column) = (self.name, self.data_type.name());
        let conflict = |but: &str| {
            let words = given.and_then(|given| self.influxdb_words(given)).unwrap_or_default();
            Error::with(Code::LineFormat, format!("{CONFLICT}: {name} is {column}, but {but}{words}"))
        };
        match misfit {
            Misfit::Kind(kind) if style == Style::Points && !self.is_stored => {
                Error::with(Code::LineType, format!("{name}: {column} and {kind}"))
                    .hint(format!("{CONFLICT}: use one type in all points"))
            }
            Misfit::Kind(kind) => {
                // These are TDengine's words.
                let prefix = if style == Style::Points { "point type and db type mismatch: " } else { "" };
                let for_tag = if style == Style::Points && !self.is_alterable {
                    "; only InfluxDB's routes, such as /write, read the text of a tag as a number or BOOL, and only if it is one"
                } else {
                    ""
                };
                conflict(&format!("the value is {kind}")).hint(format!("{prefix}{}{for_tag}", self.remedy()))
            }
            Misfit::OutOfRange => conflict("the number is out of its range").hint(self.remedy()),
            Misfit::Rounded => conflict("that would round the integer").hint(self.remedy()),
            Misfit::NotUtf8 => Error::with(Code::LineFormat, format!("the value is not UTF-8: key={name}"))
                .hint("send UTF-8, or create a VARBINARY or BLOB column for it"),
            Misfit::TooManyBytes(max) => {
                Error::with(Code::ValueTooLong, name).hint(if self.data_type.is_blob() {
                    format!("shorten it to {max} bytes")
                } else {
                    format!("shorten it to {max} bytes, or raise max_string_bytes")
                })
            }
            Misfit::Time(error) => error.about(format_args!("key={name}")),
        }
    }

    #[cold]
    pub fn cannot_widen(&self, to: DataType, obstacle: &Obstacle) -> Error {
        let (name, from) = (self.name, self.data_type);
        let recreate = "create the column with enough room before writing to it";
        let (why, hint) = match obstacle {
            Obstacle::Refused(error) => return Error::clone(error).about(format_args!("key={name}")),
            Obstacle::Tag => ("a tag keeps its type", self.remedy()),
            Obstacle::Key => ("a composite key keeps its type", recreate.to_owned()),
            Obstacle::Geometry => ("a GEOMETRY keeps its length", recreate.to_owned()),
            Obstacle::AutoColumnsOff => ("auto_columns is off", format!("run {}", self.modify(to))),
            Obstacle::LargeIntegers => ("that would round its integers beyond 2^53", self.remedy()),
        };
        let detail = format!("{name} is {from} and cannot be widened to {to}: {why}");
        let error = match to.has_length() {
            true => Error::text(Code::AlterLength, detail),
            false => Error::with(Code::LineFormat, format!("{CONFLICT}: {detail}")),
        };
        error.hint(hint)
    }

    #[cold]
    pub fn respelled(&self, number: &str) -> Error {
        let hint = match self.as_text() {
            Some(statement) => format!("to keep the spelling, run {statement}"),
            None => "to keep the spelling, send it under another name".to_owned(),
        };
        Error::text(Code::LineFormat, format!("stored as {number}")).hint(hint)
    }

    /// How InfluxDB describes the conflict of a field. ioBroker reads both types from it, and sends the value again in the
    /// column's type.
    fn influxdb_words(&self, given: DataType) -> Option<String> {
        let (given, stored) = (influxdb_type(given)?, influxdb_type(self.data_type)?);
        (self.is_alterable && given != stored).then(|| {
            let (name, table) = (self.name, self.table);
            format!(r#": input field "{name}" on measurement "{table}" is type {given}, already exists as type {stored}"#)
        })
    }

    fn remedy(&self) -> String {
        match self.as_text() {
            Some(statement) => {
                format!("send it under another name, or run {statement}, which takes every value")
            }
            None => format!("send a value that fits {}, or use another name", self.data_type),
        }
    }

    /// The statement that makes the column text, if there is one.
    fn as_text(&self) -> Option<String> {
        let text = DataType::Varchar(TEXT_LENGTH);
        (self.is_alterable && self.data_type.converts_to(text)).then(|| self.modify(text))
    }

    fn modify(&self, to: DataType) -> String {
        let kind = if self.is_normal { "TABLE" } else { "STABLE" };
        format!("ALTER {kind} {} MODIFY COLUMN {} {to}", quote_name(self.table), quote_name(self.stored_name))
    }
}

const fn influxdb_type(data_type: DataType) -> Option<&'static str> {
    use DataType::{BigInt, Bool, Double, Float, Int, NChar, SmallInt, TinyInt, Varchar};
    match data_type {
        Bool => Some("boolean"),
        Float | Double => Some("float"),
        TinyInt | SmallInt | Int | BigInt => Some("integer"),
        Varchar(_) | NChar(_) => Some("string"),
        _ if data_type.is_integer() => Some("unsigned"),
        _ => None,
    }
}
