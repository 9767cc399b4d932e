//! The first rows of a file, for a preview.

use model::{DataType, Result, Value, Zone, format_timestamp};

use crate::detect::names;
use crate::export_schema::Role;
use crate::load::{Job, first_rows};
use crate::message::excerpt;
use crate::plan::field::Field;
use crate::read::Input;
use crate::read::block::Block;

/// The columns of a file, and its first rows.
#[derive(Debug, Default)]
pub struct Sample {
    /// The names of all columns in the file's order, as `--ts` and `--tags` take them.
    pub names: Vec<String>,
    /// The columns that the rows show.
    pub columns: Vec<SampleColumn>,
    /// In the file's order.
    pub rows: Vec<SampleRow>,
}

/// A column of a [`Sample`].
#[derive(Debug)]
pub struct SampleColumn {
    /// Its name in the table, or before planning in the file.
    pub name: String,
    /// `None` before planning.
    pub data_type: Option<DataType>,
    /// What it is in the table.
    pub role: Role,
}

/// A row of a [`Sample`].
#[derive(Debug)]
pub struct SampleRow {
    /// Where it starts in the file.
    pub line: u64,
    /// An excerpt of each value; `None` for NULL.
    pub cells: Vec<Option<String>>,
}

impl Sample {
    /// The cells as the file spells them.
    pub(super) fn of_input(input: &Input, rows_max: usize) -> Result<Self> {
        let has_names = input.csv().is_none_or(|csv| csv.has_header);
        let name = |column| if has_names { names::label(input, column) } else { names::numbered(column) };
        let names: Vec<_> = (0..input.names.len()).map(name).collect();
        let (mut reader, mut block) = (input.reader()?, Block::default());
        while reader.next(&mut block)? && block.rows() == 0 {}
        let rows = (0..block.rows().min(rows_max)).map(|row| block.row(row)).map(|row| SampleRow {
            line: row.line,
            cells: (0..names.len()).map(|column| Some(excerpt(row.cell(column).text))).collect(),
        });
        let column = |name: &String| SampleColumn { name: name.clone(), data_type: None, role: Role::Value };
        Ok(Self { columns: names.iter().map(column).collect(), rows: rows.collect(), names })
    }

    /// The values as they will be stored: the time, the tags, and then the others. Invalid lines are left out.
    pub(super) fn of_job(job: &Job<'_>, rows_max: usize) -> Result<Self> {
        let (plan, zone) = (&job.plan, job.args.zone());
        let with_role = |role| move |field| (field, role);
        let fields: Vec<(&Field, Role)> = [(&plan.time, Role::Time)]
            .into_iter()
            .chain(plan.tags.iter().map(with_role(Role::Tag)))
            .chain(plan.values.iter().map(with_role(Role::Value)))
            .collect();
        let rows = first_rows(job, rows_max)?.into_iter().map(|(line, values)| SampleRow {
            line,
            cells: values.iter().zip(&fields).map(|(value, (field, _))| shown(value, field, zone)).collect(),
        });
        let columns = fields.iter().map(|(field, role)| SampleColumn {
            name: field.column.name.clone(),
            data_type: Some(field.column.data_type),
            role: *role,
        });
        let names = (0..job.input.names.len()).map(|column| names::label(job.input, column)).collect();
        Ok(Self { names, columns: columns.collect(), rows: rows.collect() })
    }
}

fn shown(value: &Value, field: &Field, zone: Zone) -> Option<String> {
    Some(match value {
        Value::Null => return None,
        Value::Timestamp(ticks) => format_timestamp(*ticks, field.column.precision, zone),
        Value::Float(number) => format!("{number:?}"),
        Value::Double(number) => format!("{number:?}"),
        other => excerpt(&other.to_string()),
    })
}
