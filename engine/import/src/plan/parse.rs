//! Reads the file of `--plan`. It is TOML, with the flags as its keys and a table `[columns]`.

use clap::ValueEnum as _;
use model::{Code, DataType, Error, Place, Result};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::export_schema::parse_type;
use crate::message::{excerpt, printable};
use crate::options::{self, ColumnChoice, Occurrence, Options};
use crate::parse::calendar::DateOrder;

/// The value of a column that is not loaded.
pub(super) const SKIP: &str = "skip";
/// In the order in which they are printed.
pub(super) const KEYS: [&str; 16] = [
    "sheet",
    "encoding",
    "delimiter",
    "header-line",
    "ts",
    "time-format",
    "date-order",
    "tz",
    "repeated-hour",
    "decimal",
    "null",
    "raw-text",
    "tags",
    "name",
    "precision",
    "allow-repeats",
];

const SYNTAX_HINT: &str =
    "write `key = \"text\"` with straight quotes, and lists as [\"a\", \"b\"], as --print-plan does";
const COLUMN_HINT: &str = "write a column as `v = \"DOUBLE\"`, `v = \"skip\"` or `v = { name = \"temp\", type = \"DOUBLE\", unit = \"°C\" }`";

/// What is wrong with a value, and the remedy.
struct Fault(String, String);

impl From<String> for Fault {
    /// The parsers of the flags write `what: remedy`.
    fn from(text: String) -> Self {
        let (what, remedy) = text.rsplit_once(": use ").unwrap_or((&text, "a valid value"));
        Self(what.to_owned(), format!("use {remedy}"))
    }
}

impl Options {
    /// Takes from a plan what the flags leave open. `file` is for messages.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] with the line, for invalid TOML, an unknown key or an invalid value.
    pub fn with_plan(mut self, file: &str, text: &str) -> Result<Self> {
        let line = |offset: usize| Place::of(text, offset).line;
        let error = |offset: usize, Fault(what, hint): Fault| {
            let detail = format!("plan={file} line={} {}", line(offset), printable(what.chars()));
            Error::with(Code::InvalidParameters, detail).hint(hint)
        };
        let plan = DeTable::parse(text).map_err(|cause| {
            let fault = Fault(format!("is not valid TOML: {}", cause.message()), SYNTAX_HINT.to_owned());
            error(cause.span().map_or(0, |span| span.start), fault)
        })?;
        file.clone_into(&mut self.plan.file);
        for (key, value) in plan.get_ref() {
            let (at, key) = (key.span().start, key.get_ref().as_ref());
            let named = |Fault(what, hint)| Fault(format!("{}: {what}", excerpt(key)), hint);
            match (key, value.get_ref().as_table()) {
                ("columns", Some(columns)) => {
                    for (column, value) in columns {
                        let (at, column) = (column.span().start, column.get_ref().as_ref());
                        let choice = choice(column, line(at), value.get_ref());
                        self.plan.columns.push(choice.map_err(|fault| error(at, in_column(column, fault)))?);
                    }
                }
                _ if self.set(key, value.get_ref()).map_err(|fault| error(at, named(fault)))? => {
                    self.plan.lines.push((key.to_owned(), line(at)));
                }
                _ => {}
            }
        }
        if self.name.is_some() && self.tags.is_empty() {
            let detail = format!("{}: only a super table has child tables", self.origin("name"));
            return Err(Error::with(Code::InvalidParameters, detail)
                .hint("name its tags in `tags`, or remove `name`"));
        }
        Ok(self)
    }

    /// Returns `false` if a flag has set the key already.
    fn set(&mut self, key: &str, value: &DeValue<'_>) -> Result<bool, Fault> {
        Ok(match key {
            "sheet" => fill(&mut self.sheet, text(value)?.to_owned()),
            "encoding" => fill(&mut self.encoding, options::parse_encoding(text(value)?)?),
            "delimiter" => fill(&mut self.delimiter, options::parse_delimiter(text(value)?)?),
            "header-line" => fill(&mut self.header_line, line_number(value)?),
            "ts" => fill_list(&mut self.ts, texts(value)?),
            "time-format" => fill(&mut self.time_format, text(value)?.parse()?),
            "date-order" => fill(&mut self.plan.date_order, date_order(text(value)?)?),
            "tz" => fill(&mut self.zone, options::parse_zone(text(value)?)?),
            "repeated-hour" => fill(&mut self.repeated_hour, occurrence(text(value)?)?),
            "decimal" => fill(&mut self.decimal, options::parse_decimal(text(value)?)?),
            "null" => fill_list(&mut self.null, texts(value)?),
            "raw-text" => fill_switch(&mut self.raw_text, value)?,
            "tags" => fill_list(&mut self.tags, texts(value)?),
            "name" => fill(&mut self.name, text(value)?.to_owned()),
            "precision" => fill(&mut self.precision, options::parse_precision(text(value)?)?),
            "allow-repeats" => fill_switch(&mut self.allow_repeats, value)?,
            "columns" => return Err(wrong_kind(value, "a line [columns], and the columns below it")),
            _ => {
                let hint =
                    format!("the keys are {}; columns belong below the line [columns]", KEYS.join(", "));
                return Err(Fault("unknown key".to_owned(), hint));
            }
        })
    }
}

fn fill<T>(flag: &mut Option<T>, value: T) -> bool {
    let is_open = flag.is_none();
    flag.get_or_insert(value);
    is_open
}

fn fill_list(flag: &mut Vec<String>, values: Vec<String>) -> bool {
    let is_open = flag.is_empty();
    if is_open {
        *flag = values;
    }
    is_open
}

fn fill_switch(flag: &mut bool, value: &DeValue<'_>) -> Result<bool, Fault> {
    let is_on = value.as_bool().ok_or_else(|| wrong_kind(value, "true or false, without quotes"))?;
    Ok(!std::mem::replace(flag, *flag || is_on))
}

fn wrong_kind(value: &DeValue<'_>, expected: &str) -> Fault {
    Fault(format!("unexpected {}", value.type_str()), format!("write {expected}"))
}

fn text<'a>(value: &'a DeValue<'_>) -> Result<&'a str, Fault> {
    value.as_str().ok_or_else(|| wrong_kind(value, "the value in quotes"))
}

/// One text is a list of one.
fn texts(value: &DeValue<'_>) -> Result<Vec<String>, Fault> {
    let item = |item: &Spanned<DeValue<'_>>| text(item.get_ref()).map(str::to_owned);
    match value.as_array() {
        Some(items) => items.iter().map(item).collect(),
        None => Ok(vec![text(value)?.to_owned()]),
    }
}

fn line_number(value: &DeValue<'_>) -> Result<u64, Fault> {
    let number =
        value.as_integer().and_then(|number| u64::from_str_radix(number.as_str(), number.radix()).ok());
    number
        .ok_or_else(|| wrong_kind(value, "the number of the line without quotes, or 0 if there is no header"))
}

fn date_order(text: &str) -> Result<DateOrder, String> {
    let order = DateOrder::ALL.into_iter().find(|order| order.as_str().eq_ignore_ascii_case(text));
    order.ok_or_else(|| format!("`{}` is not an order: use dmy, mdy or ymd", excerpt(text)))
}

fn occurrence(text: &str) -> Result<Occurrence, String> {
    Occurrence::from_str(text, true)
        .map_err(|_| format!("`{}` is not valid: use first or second", excerpt(text)))
}

fn choice(column: &str, line: u32, value: &DeValue<'_>) -> Result<ColumnChoice, Fault> {
    let mut choice = ColumnChoice { column: column.to_owned(), line, ..ColumnChoice::default() };
    match (value.as_str(), value.as_table()) {
        (Some(text), _) if text.eq_ignore_ascii_case(SKIP) => choice.is_skipped = true,
        (Some(text), _) => choice.data_type = Some(data_type(text)?),
        (_, Some(table)) => {
            for (key, value) in table {
                let (key, text) = (key.get_ref().as_ref(), text(value.get_ref())?);
                match key {
                    "name" | "unit" if text.trim().is_empty() => {
                        return Err(Fault(format!("the {key} is empty"), format!("remove `{key}`")));
                    }
                    "name" => choice.name = Some(text.to_owned()),
                    "type" if text.eq_ignore_ascii_case(SKIP) => choice.is_skipped = true,
                    "type" => choice.data_type = Some(data_type(text)?),
                    "unit" => choice.unit = Some(text.trim().to_owned()),
                    // An unquoted `PM2.5` is the key `5` of the table `PM2`.
                    _ => {
                        let hint = format!("{COLUMN_HINT}, and quote a name that has a dot");
                        return Err(Fault(format!("unknown key {}", excerpt(key)), hint));
                    }
                }
            }
        }
        _ => return Err(Fault(format!("unexpected {}", value.type_str()), COLUMN_HINT.to_owned())),
    }
    Ok(choice)
}

/// A key that is added at the end of the file becomes a column.
fn in_column(column: &str, Fault(what, hint): Fault) -> Fault {
    let moved =
        if KEYS.contains(&column) { "; if this is no column, move it above the line [columns]" } else { "" };
    Fault(format!("column {}: {what}", excerpt(column)), format!("{hint}{moved}"))
}

/// Without a length, a type has the length 0.
fn data_type(text: &str) -> Result<DataType, String> {
    let name = text.trim().to_uppercase().replace(", ", ",");
    let open = [DataType::Varchar(0), DataType::NChar(0), DataType::Varbinary(0)];
    open.into_iter().find(|open| open.name() == name).or_else(|| parse_type(&name)).ok_or_else(|| {
        format!(
            "`{}` is not a type: use one such as BIGINT, DOUBLE, BOOL, VARCHAR, VARCHAR(64) or TIMESTAMP, or \"{SKIP}\"",
            excerpt(text)
        )
    })
}
