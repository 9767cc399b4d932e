//! The columns that COPY reads or writes.

use engine::{TableDescription, TableType};
use model::limits::NAME_TYPE;
use model::{Code, ColumnDef, ColumnId, DataType, Error, Result};

pub(super) const TBNAME: &str = "tbname";

/// A column, a tag or `tbname`.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub name: String,
    pub data_type: DataType,
    /// Whether it must not be NULL.
    pub is_key: bool,
    /// Whether it is the primary timestamp.
    pub is_row_time: bool,
}

/// The visible columns of a table. Those of a super table are followed by its tags and `tbname`, as in the catalog.
pub(super) fn all_targets(table: &TableDescription) -> Vec<Target> {
    let target = |column: &ColumnDef, is_row_time| Target {
        name: column.name.clone(),
        data_type: column.data_type,
        is_key: column.is_key || is_row_time,
        is_row_time,
    };
    let columns =
        table.schema.visible_columns().map(|(_, column)| target(column, column.id == ColumnId::TIMESTAMP));
    let mut targets = Vec::from_iter(columns);
    if table.table_type == TableType::Stable {
        targets.extend(table.schema.tags.iter().map(|tag| target(tag, false)));
        targets.push(Target {
            name: TBNAME.to_owned(),
            data_type: NAME_TYPE,
            is_key: true,
            is_row_time: false,
        });
    }
    targets
}

/// The columns with the given names, or else all.
pub(super) fn targets(table: &TableDescription, names: Option<&[String]>) -> Result<Vec<Target>> {
    let all = all_targets(table);
    let Some(names) = names else { return Ok(all) };
    let mut chosen: Vec<Target> = Vec::new();
    for name in names {
        if chosen.iter().any(|target| target.name == *name) {
            return Err(Error::with(Code::DuplicateColumn, name).hint("name each column once"));
        }
        let known = all.iter().map(|target| target.name.as_str());
        let found = all.iter().find(|target| target.name == *name);
        chosen.push(
            found.ok_or_else(|| Error::with(Code::InvalidColumn, name).hint_case(name, known))?.clone(),
        );
    }
    Ok(chosen)
}
