//! Derives a table definition from Arrow arrays.

use arrow::array::ArrayRef;
use arrow::datatypes::DataType as Arrow;
use model::cold::ColdSort as _;
use model::{Code, DataType, Error, Result, TableSchema};
use query::ast::{AlterTable, ColumnSpec, ObjectName, Statement, first_schema};
use query::binding::value_lengths;
use query::collisions::Identifier;

use super::overwrites::Overwrites;

/// The length of a string or binary column, unless its values are longer.
const LENGTH_DEFAULT: u16 = 1_024;

#[derive(Debug)]
pub(super) struct Definition {
    name: ObjectName,
    columns: Vec<Column>,
    tags: Vec<Column>,
}

#[derive(Debug)]
struct Column {
    spec: ColumnSpec,
    /// The index of its array in a batch.
    source: usize,
}

impl Definition {
    /// The first timestamp column becomes the primary timestamp. `key` names a composite key.
    pub fn infer(
        name: ObjectName,
        names: &[String],
        arrays: &[ArrayRef],
        tag_names: &[String],
        key: Option<&str>,
    ) -> Result<Self> {
        if let Some(missing) = tag_names.iter().find(|tag| !names.contains(tag)) {
            return Err(Error::with(Code::InvalidTag, missing).hint("add a column for each tag"));
        }
        let (mut columns, mut tags) = (Vec::new(), Vec::new());
        for (source, (name, array)) in names.iter().zip(arrays).enumerate() {
            if name == "tbname" && tag_names.is_empty() {
                return Err(Error::with(Code::TagCount, "the data has a tbname column, but no tags")
                    .hint("create the super table first and append to it, or mark the tag columns"));
            } else if name != "tbname" {
                let data_type = DataType::from_arrow(array.data_type(), longest(array)).ok_or_else(|| {
                    Error::with(Code::WrongValueType, format!("{name} {}", array.data_type()))
                        .hint("cast the column to another type")
                })?;
                let is_key = key == Some(name);
                let spec = ColumnSpec {
                    name: name.clone(),
                    data_type,
                    encoding: None,
                    compression: None,
                    level: None,
                    is_key,
                };
                if tag_names.contains(name) { &mut tags } else { &mut columns }.push(Column { spec, source });
            }
        }
        let times = columns.iter().filter(|column| column.spec.data_type == DataType::Timestamp);
        // A date serves only if there is no timestamp: all rows of a day would have one key.
        let is_date = |source: &usize| {
            arrays
                .get(*source)
                .is_some_and(|array| matches!(array.data_type(), Arrow::Date32 | Arrow::Date64))
        };
        let time = times.map(|column| column.source).min_by_key(is_date);
        let time =
            time.ok_or_else(|| Error::of(Code::FirstColumn).hint("add a column of an Arrow timestamp type"))?;
        columns.cold_sort_by_key(|column| (column.source != time, !column.spec.is_key));
        for Column { spec, .. } in columns.iter_mut().chain(&mut tags) {
            lengthen(spec, LENGTH_DEFAULT);
        }
        Ok(Self { name, columns, tags })
    }

    pub fn create_statement(&self, if_not_exists: bool) -> Result<Statement> {
        let mut create = query::parser::create_table(
            self.name.clone(),
            specs(&self.columns),
            specs(&self.tags),
            if_not_exists,
        )?;
        if let (Statement::CreateTable { options, .. }, false) = (&mut create, self.has_declared_key()) {
            options.comment = Some(query::parser::MAY_GET_KEY_COMMENT.to_owned());
        }
        Ok(create)
    }

    /// Whether tags or a composite key tell its rows apart.
    pub fn has_declared_key(&self) -> bool {
        !self.tags.is_empty() || self.columns.iter().any(|column| column.spec.is_key)
    }

    pub fn schema(&self) -> TableSchema {
        first_schema(specs(&self.columns), specs(&self.tags))
    }

    /// The check for a load of arrays with these `names`.
    pub fn overwrites(&self, names: Vec<String>) -> Overwrites {
        let mut identifiers = vec![Identifier::No; names.len()];
        let mut key: Vec<_> = names.iter().position(|name| name == "tbname").into_iter().collect();
        for (position, Column { spec, source }) in self.columns.iter().enumerate() {
            match (spec.data_type, identifiers.get_mut(*source)) {
                _ if position == 0 || spec.is_key => key.push(*source),
                (DataType::Varchar(_), Some(identifier)) => *identifier = Identifier::Text,
                (number, Some(identifier)) if number.is_integer() => *identifier = Identifier::Integer,
                _ => {}
            }
        }
        // Tags are read only when a child is created, so they can differ between the rows of one tbname.
        for tag in &self.tags {
            if let Some(identifier) = identifiers.get_mut(tag.source) {
                *identifier = Identifier::Text;
            }
        }
        Overwrites::new(names, identifiers, key)
    }

    /// Makes room for the values of `arrays`, and returns the statements that do the same to the table.
    pub fn widen(&mut self, arrays: &[ArrayRef]) -> Vec<Statement> {
        let stable = !self.tags.is_empty();
        let mut statements = Vec::new();
        for (columns, are_tags) in [(&mut self.columns, false), (&mut self.tags, true)] {
            for Column { spec, source } in columns {
                if lengthen(spec, arrays.get(*source).map_or(0, longest)) {
                    let (name, data_type) = (spec.name.clone(), spec.data_type);
                    let change = if are_tags {
                        AlterTable::ModifyTag { name, data_type }
                    } else {
                        AlterTable::ModifyColumn { name, data_type }
                    };
                    statements.push(Statement::AlterTable { stable, name: self.name.clone(), change });
                }
            }
        }
        statements
    }
}

fn specs(columns: &[Column]) -> Vec<ColumnSpec> {
    columns.iter().map(|column| column.spec.clone()).collect()
}

fn longest(array: &ArrayRef) -> u16 {
    let longest = value_lengths(array).max().unwrap_or(0);
    u16::try_from(longest).unwrap_or(u16::MAX).clamp(1, model::VARCHAR_BYTES_MAX)
}

/// Returns whether the column was shorter than `length`.
fn lengthen(spec: &mut ColumnSpec, length: u16) -> bool {
    match &mut spec.data_type {
        DataType::Varchar(declared) | DataType::Varbinary(declared) if *declared < length => {
            *declared = length;
            true
        }
        _ => false,
    }
}
