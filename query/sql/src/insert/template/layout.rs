//! Matches the values of a template with the current columns and tags of its table.

use std::collections::{HashMap, HashSet};

use model::limits::NAME_TYPE;
use model::tag_digest::is_server_tag;
use model::{Code, ColumnDef, DataType, Error, Result, TableSchema};

use super::syntax::{InsertTemplate, Slot, Table};
use super::table_name::parse_table_name;
use crate::ast::ObjectName;
use crate::binding::{ParameterInfo, Role};
use crate::insert::rows::column_places;
use crate::insert::scan::Names;
use crate::insert::{InsertCatalog, InsertTarget, TargetKind};

const TBNAME: &str = "tbname";

/// Where the values of one row of VALUES go. Each index refers to the schema.
#[derive(Default)]
pub(super) struct Layout<'t> {
    /// The child's name in an INSERT into a super table.
    pub tbname: Option<&'t Slot>,
    pub tags: Vec<(usize, &'t Slot)>,
    /// Ascending.
    pub columns: Vec<usize>,
    /// The value of each of `columns`.
    pub values: Vec<&'t Slot>,
}

pub(super) fn schema_of(target: &InsertTarget) -> &TableSchema {
    match &target.kind {
        TargetKind::Normal(schema) => schema,
        TargetKind::Child(stable) | TargetKind::Stable(stable) => &stable.schema,
    }
}

impl InsertTemplate {
    /// Spells out the column and tag lists, so that the parameters keep their meaning after ALTER TABLE.
    ///
    /// # Errors
    /// If the table cannot be resolved.
    pub fn with_current_columns(mut self, catalog: &mut dyn InsertCatalog) -> Result<Self> {
        let Some(target) = self.fixed_target(catalog)? else { return Ok(self) };
        let schema = schema_of(&target);
        self.columns.get_or_insert_with(|| names_of(schema.visible_columns().map(|(_, column)| column)));
        if let Some(using) = &mut self.using {
            let count = positional_tags(schema, using.values.len());
            using.tags.get_or_insert_with(|| names_of(schema.tags.iter().take(count)));
        }
        Ok(self)
    }

    /// Describes each `?`. The columns of `INSERT INTO ? VALUES` are known only if the bound `table` is given.
    ///
    /// # Errors
    /// If the statement does not match its table.
    pub fn describe(
        &self,
        table: Option<&str>,
        catalog: &mut dyn InsertCatalog,
    ) -> Result<Vec<ParameterInfo>> {
        let mut parameters = vec![ParameterInfo::untyped(Role::Column); self.parameters];
        let target = match (self.fixed_target(catalog)?, &self.table, table) {
            (None, Table::Parameter { database }, Some(table)) => {
                Some(bound_target(&parse_table_name(table, database.as_deref(), true)?, catalog)?)
            }
            (target, ..) => target,
        };
        let precision = target.as_ref().map(|target| target.database.options.precision).unwrap_or_default();
        let mut describe = |slot: &Slot, role, column: Option<(&str, DataType)>| {
            if let (Slot::Parameter(index), Some((name, data_type))) = (slot, column)
                && let Some(parameter) = parameters.get_mut(*index)
            {
                *parameter =
                    ParameterInfo { role, name: name.to_owned(), data_type: Some(data_type), precision };
            }
        };
        if let Table::Parameter { .. } = self.table {
            describe(&Slot::Parameter(0), Role::TableName, Some((TBNAME, NAME_TYPE)));
        }
        let Some(target) = target else { return Ok(parameters) };
        let schema = schema_of(&target);
        for layout in self.layouts(&target)? {
            if let Some(slot) = layout.tbname {
                describe(slot, Role::TableName, Some((TBNAME, NAME_TYPE)));
            }
            for (index, slot) in layout.tags {
                describe(slot, Role::Tag, schema.tags.get(index).map(ColumnDef::named));
            }
            for (index, slot) in layout.columns.into_iter().zip(layout.values) {
                describe(slot, Role::Column, schema.columns.get(index).map(ColumnDef::named));
            }
        }
        Ok(parameters)
    }

    /// The target of all rows. `None` if it depends on the bound table name.
    pub(super) fn fixed_target(&self, catalog: &mut dyn InsertCatalog) -> Result<Option<InsertTarget>> {
        let name = match (&self.using, &self.table) {
            (Some(using), _) => &using.stable,
            (None, Table::Named(name)) => name,
            (None, Table::Parameter { .. }) => return Ok(None),
        };
        let InsertTarget { database, kind } =
            catalog.target(name, None).map_err(|error| error.or_at(name.at.0))?;
        let kind = match kind {
            kind if self.using.is_none() => kind,
            TargetKind::Stable(stable) => TargetKind::Child(stable),
            _ => return Err(Error::with(Code::StableNotExist, name).or_at(name.at.0)),
        };
        Ok(Some(InsertTarget { database, kind }))
    }

    /// One layout for each row of VALUES.
    pub(super) fn layouts(&self, target: &InsertTarget) -> Result<Vec<Layout<'_>>> {
        let schema = schema_of(target);
        let is_stable = matches!(target.kind, TargetKind::Stable(_));
        let roles: &[Role] =
            if is_stable { &[Role::Column, Role::Tag, Role::TableName] } else { &[Role::Column] };
        let columns = self.resolve(self.columns.as_ref(), schema, roles)?;
        if is_stable && !columns.contains(&(Role::TableName, 0)) {
            return Err(Error::text(Code::InvalidOperation, "tbname column should not be null").hint(
                "add a tbname column that names the child table of each row, or insert into a child table",
            ));
        }
        check_count(Code::ColumnCount, "columns", columns.len(), self.rows.first().map_or(0, Vec::len))?;
        let mut using_tags = Vec::new();
        if let Some(using) = &self.using {
            let mut tags = self.resolve(using.tags.as_ref(), schema, &[Role::Tag])?;
            if using.tags.is_none() {
                tags.truncate(positional_tags(schema, using.values.len()));
            }
            check_count(Code::TagsNotMatched, "tags", tags.len(), using.values.len())?;
            using_tags.extend(tags.into_iter().zip(&using.values));
        }
        let layouts = self.rows.iter().map(|row| {
            let layout =
                Layout::new(columns.iter().copied().zip(row).chain(using_tags.iter().copied()).collect());
            column_places(schema, &layout.columns).map(|_| layout)
        });
        layouts.collect()
    }

    /// The role and schema index of each name. Without a list, these are all tags or else all visible columns.
    fn resolve(
        &self,
        names: Option<&Names>,
        schema: &TableSchema,
        roles: &[Role],
    ) -> Result<Vec<(Role, usize)>> {
        let columns =
            schema.columns.iter().enumerate().map(|(index, column)| (&*column.name, (Role::Column, index)));
        let tags = schema.tags.iter().enumerate().map(|(index, tag)| (&*tag.name, (Role::Tag, index)));
        let known = columns.chain(tags).chain([(TBNAME, (Role::TableName, 0))]);
        let Some(names) = names else {
            let hidden = schema.hidden_key().map(|_| (Role::Column, 1));
            return Ok(known
                .map(|(_, found)| found)
                .filter(|found| Some(*found) != hidden)
                .filter(|(role, _)| roles.first() == Some(role))
                .collect());
        };
        let known: HashMap<_, _> = known.filter(|(_, (role, _))| roles.contains(role)).collect();
        let mut seen = HashSet::new();
        let resolved = names.iter().map(|(name, offset)| match known.get(name.as_str()) {
            Some(&found) if seen.insert(name) => Ok(found),
            Some(_) => Err(Error::with(Code::DuplicateColumn, name).hint("name each column once")),
            None => Err(Error::with(Code::InvalidColumn, name)
                .or_at(self.place(*offset))
                .hint_case(name, known.keys().copied())),
        });
        resolved.collect()
    }
}

impl<'t> Layout<'t> {
    fn new(mut slots: Vec<((Role, usize), &'t Slot)>) -> Self {
        slots.sort_unstable_by_key(|((_, index), _)| *index);
        let mut layout = Self::default();
        for ((role, index), slot) in slots {
            match role {
                Role::TableName => layout.tbname = Some(slot),
                Role::Tag => layout.tags.push((index, slot)),
                Role::Column | Role::Constant => {
                    layout.columns.push(index);
                    layout.values.push(slot);
                }
            }
        }
        layout
    }
}

/// The existing child or normal table that was bound to `INSERT INTO ?`.
pub(super) fn bound_target(name: &ObjectName, catalog: &mut dyn InsertCatalog) -> Result<InsertTarget> {
    let target = catalog.target(name, None)?;
    if let TargetKind::Stable(_) = target.kind {
        return Err(Error::with(Code::InvalidOperation, format!("{name} is a super table"))
            .hint("bind the name of a child table"));
    }
    Ok(target)
}

/// How many tags a list of `given` values without names is for. It may omit the server's tags at its end.
fn positional_tags(schema: &TableSchema, given: usize) -> usize {
    if schema.tags.iter().skip(given).all(|tag| is_server_tag(&tag.name)) { given } else { schema.tags.len() }
}

fn names_of<'c>(columns: impl Iterator<Item = &'c ColumnDef>) -> Names {
    columns.map(|column| (column.name.clone(), 0)).collect()
}

fn check_count(code: Code, what: &str, expected: usize, given: usize) -> Result<()> {
    if expected == given {
        return Ok(());
    }
    Err(Error::with(code, format!("{given} values for {expected} {what}"))
        .hint(format!("list the {what} that the values are for")))
}
