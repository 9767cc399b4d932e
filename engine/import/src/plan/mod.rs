//! Maps the detected columns to those of the table.

pub(super) mod child_name;
pub(super) mod field;
pub(super) mod new_table;
mod parse;
pub(super) mod print;
mod readings;
pub(super) mod units;

use client::Column;
use model::{AcceptedTimes, Code, Error, Result, Value};

use super::detect::{Detected, names};
use super::message::{excerpt, list};
use super::options::Options;
use super::table::Table;
use child_name::ChildName;
use field::Field;
use readings::Readings;

/// How records become rows.
pub(super) struct Plan {
    pub time: Field,
    pub values: Vec<Field>,
    /// In the super table's order; empty for a normal table.
    pub tags: Vec<Field>,
    /// The ascending positions of the super table's tags that the file lacks. They are NULL, and not in `tags`.
    pub absent_tags: Vec<usize>,
    /// Whether one of those may tell devices apart.
    pub lacks_device_tag: bool,
    /// The position in `values` of the second column of a composite key.
    pub key: Option<usize>,
    pub name: ChildName,
    /// The ticks that each table accepts.
    pub times: AcceptedTimes,
    /// Whether some local time occurs twice because of a clock change.
    pub has_repeated_hour: bool,
    pub notes: Vec<String>,
}

impl Plan {
    /// Columns match by name; the time goes to the primary timestamp whatever that is called.
    pub fn new(detected: &Detected, table: &Table, args: &Options) -> Result<Self> {
        check_kind(table, args)?;
        let readings = Readings::new(detected, args);
        let name = ChildName::new(detected, table, args)?;
        let (primary, columns) =
            table.columns.split_first().ok_or_else(|| Error::internal("a table without columns"))?;
        let time = readings.field(detected.time, primary)?;
        let (mut values, mut untyped) = (Vec::<Field>::new(), Vec::new());
        let (tags, absent_tags) = tags(&readings, table)?;
        for &source in &detected.values {
            let label = names::label(&detected.input, source);
            match find(columns, &label) {
                Some(column) if values.iter().any(|field| field.column.name == column.name) => {
                    return Err(Error::with(Code::DuplicateColumn, excerpt(&label))
                        .hint("two columns of the file differ only in case; rename one"));
                }
                Some(column) => values.push(readings.field(source, column)?),
                None if only_names_child(detected, table, &name, source) => {}
                None if readings.has_no_type(source) => untyped.push(label),
                None => {
                    return Err(Error::with(
                        Code::InvalidColumn,
                        format!("{} in {}", excerpt(&label), args.into),
                    )
                    .hint("the table has this name for its timestamp, a tag or several columns: rename it in the file"));
                }
            }
        }
        let key = table.key.as_ref().map(|key| key_position(&values, key)).transpose()?;
        let has_repeated_hour =
            detected.profile.column(detected.time)?.times.extent(&time.times).has_repeated_hour;
        let mut notes = readings.notes(&values);
        notes.extend(readings.numbers_as_text_note(&values));
        notes.extend(readings.grouped_note(&values));
        if absent_tags
            .iter()
            .filter_map(|at| table.tags.get(*at))
            .any(|tag| tag.name == ingest::RETENTION_POLICY)
        {
            notes.push(
                "the rows go to the default retention policy; a column _rp can name another one".to_owned(),
            );
        }
        let lacking =
            absent_tags.iter().filter_map(|at| table.tags.get(*at)).filter(|tag| !table.is_hidden(tag));
        let lacking = Vec::from_iter(lacking.map(|tag| &tag.name));
        let lacks_device_tag = !lacking.is_empty();
        if lacks_device_tag {
            notes.push(format!(
                "the file has no {}: its rows go to the child table that has their other tags, or to a new one with NULL",
                list(lacking, ", ")
            ));
        }
        if !untyped.is_empty() {
            notes.push(format!(
                "no column for {} until a file has a value to choose its type; it then comes last in the table",
                list(untyped, ", ")
            ));
        }
        let times = table.times.clone();
        Ok(Self {
            time,
            values,
            tags,
            absent_tags,
            lacks_device_tag,
            key,
            name,
            times,
            has_repeated_hour,
            notes,
        })
    }

    /// Those of a child's `tags` that come from the file, with their fields.
    pub fn given_tags<'a>(&'a self, tags: &'a [Value]) -> impl Iterator<Item = (&'a Field, &'a Value)> {
        let given = tags.iter().enumerate().filter(|(at, _)| !self.absent_tags.contains(at));
        self.tags.iter().zip(given.map(|(_, tag)| tag))
    }

    /// The table's columns that the rows have.
    pub fn column_names(&self) -> Vec<&str> {
        [&self.time].into_iter().chain(&self.values).map(|field| field.column.name.as_str()).collect()
    }
}

/// Whether an input column that the table lacks has served its purpose in the name of the child.
fn only_names_child(detected: &Detected, table: &Table, name: &ChildName, source: usize) -> bool {
    let input = &detected.input;
    name.uses(source) || (names::label(input, source) == names::child_column(input) && !table.tags.is_empty())
}

fn find<'a>(columns: &'a [Column], name: &str) -> Option<&'a Column> {
    columns.get(names::position(columns.iter().map(|column| &column.name), name)?)
}

fn key_position(values: &[Field], key: &str) -> Result<usize> {
    values.iter().position(|field| field.column.name == key).ok_or_else(|| {
        Error::text(Code::InvalidOperation, "Primary key column should not be none").hint(match key {
            model::HIDDEN_KEY => {
                "the table has a hidden key, which an import cannot compute: load the file with COPY on \
                the PostgreSQL port, or import it into a new table and run INSERT INTO .. SELECT"
                    .to_owned()
            }
            _ => format!("the file needs a column {key}"),
        })
    })
}

/// [`Plan::tags`] and [`Plan::absent_tags`].
fn tags(readings: &Readings<'_>, table: &Table) -> Result<(Vec<Field>, Vec<usize>)> {
    let (detected, into) = (readings.detected, &readings.args.into);
    let labels: Vec<_> = detected.tags.iter().map(|tag| names::label(&detected.input, *tag)).collect();
    let field = |tag: &Column| match names::position(labels.iter(), &tag.name)
        .and_then(|at| detected.tags.get(at))
    {
        Some(source) => readings.field(*source, tag),
        None => Err(Error::with(Code::InvalidTag, format!("--tags does not name {} of {into}", tag.name))
            .hint("name every tag of the super table")),
    };
    let (mut fields, mut absent) = (Vec::<Field>::new(), Vec::new());
    for (at, tag) in table.tags.iter().enumerate() {
        if detected.lacks(&tag.name) {
            absent.push(at);
        } else {
            fields.push(field(tag)?);
        }
    }
    match labels.iter().find(|label| fields.iter().all(|field| field.label != **label)) {
        Some(unknown) => Err(Error::with(Code::InvalidTag, format!("{} in {into}", excerpt(unknown)))),
        None => Ok((fields, absent)),
    }
}

fn check_kind(table: &Table, args: &Options) -> Result<()> {
    let (kind, hint) = match (table.tags.is_empty(), args.tags.is_empty()) {
        (false, true) => {
            ("a super table", "select its tag columns with --tags, or import into one of its child tables")
        }
        (true, false) => ("a normal table", "remove --tags, or choose another --into"),
        _ => return Ok(()),
    };
    Err(Error::text(Code::InvalidParameters, format!("{} is {kind}", args.into)).hint(hint))
}
