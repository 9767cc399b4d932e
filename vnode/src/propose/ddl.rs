//! Validates DDL statements on child and normal tables.

use std::sync::Arc;

use hashbrown::HashSet;
use model::invariant::Invariant as _;
use model::{
    Code, ColumnDef, ColumnId, ColumnStorage, DataType, Error, Result, SchemaVersion, TableKind, TableSchema,
    TableUid, limits,
};
use wal::Kind;

use super::write::check_new_name;
use super::{
    Checked, Context, CreateTable, CreateTableKind, DropTable, Overlay, ReplaceTable, TableChange, TableDdl,
    no_stable, set_tags, stables, tags,
};
use crate::record::{DroppedTable, MetaRecord, NewTable, NewTableKind, SchemaChange, SchemaStep};
use crate::state::{TableKey, VnodeState};

pub(super) fn meta(records: &[MetaRecord]) -> Result<Vec<Checked>> {
    records.iter().map(|record| Checked::new(Kind::Meta, record.encode())).collect()
}

/// Validates a change of child and normal tables.
pub(crate) fn tables(
    state: &VnodeState,
    context: &Context,
    overlay: &mut Overlay,
    ddl: TableDdl,
) -> Result<Vec<Checked>> {
    context.check_not_sealed(state)?;
    let not_moved = |name: &str| context.check_not_moved(state, name);
    match ddl {
        TableDdl::Create(tables) | TableDdl::CreateClaimed(tables, _) => {
            tables.iter().try_for_each(|table| not_moved(&table.name))?;
            create_tables(state, context, overlay, tables)
        }
        TableDdl::Drop(tables) | TableDdl::DropClaimed(tables, _) => {
            tables.iter().try_for_each(|table| not_moved(&table.name))?;
            drop_tables(state, tables)
        }
        TableDdl::Replace(table) => {
            not_moved(&table.0.name)?;
            replace_table(state, context, overlay, table.0)
        }
        TableDdl::Alter { name, change } => not_moved(&name).and_then(|()| alter_table(state, &name, change)),
        TableDdl::Claim { name, .. } => not_moved(&name).map(|()| Vec::new()),
        TableDdl::SetTags { children, using } => {
            children.iter().try_for_each(|child| not_moved(&child.name))?;
            meta(set_tags::of_many(state, children, using)?.as_slice())
        }
        TableDdl::FillTags(children) => {
            children.iter().try_for_each(|child| not_moved(&child.name))?;
            meta(set_tags::filling(state, children)?.as_slice())
        }
        TableDdl::SetAbsentTags(change) => {
            change.0.children.iter().try_for_each(|child| not_moved(&child.name))?;
            meta(set_tags::of_absent(state, change.0.children)?.as_slice())
        }
    }
}

/// Validates CREATE TABLE. The record lists the new tables in statement order.
fn create_tables(
    state: &VnodeState,
    context: &Context,
    overlay: &mut Overlay,
    tables: Vec<CreateTable>,
) -> Result<Vec<Checked>> {
    let mut names = HashSet::with_capacity(tables.len());
    let mut created = Vec::with_capacity(tables.len());
    for table in tables {
        let known = state.tables.find(&table.name);
        if known.is_some() || !names.insert(table.name.clone()) {
            let has_other_stable = |known: TableKey| match table.kind {
                CreateTableKind::Child { stable, .. } => known.stable.is_some_and(|found| found != stable),
                CreateTableKind::Normal(_) => false,
            };
            if known.is_some_and(has_other_stable) {
                return Err(Error::with(Code::OtherStable, &table.name));
            }
            if table.if_not_exists {
                continue;
            }
            return Err(Error::with(Code::TableExists, &table.name));
        }
        check_new_name(state, context, &table.name)?;
        created.push(new_table(state, context.uid(overlay.next_table)?, table)?);
        overlay.next_table += 1;
    }
    if created.is_empty() { Ok(Vec::new()) } else { meta(&[MetaRecord::CreateTables(created)]) }
}

/// Nothing is dropped unless the new table is valid.
fn replace_table(
    state: &VnodeState,
    context: &Context,
    overlay: &mut Overlay,
    ReplaceTable { name, schema, ttl_days, comment, .. }: ReplaceTable,
) -> Result<Vec<Checked>> {
    let mut records = drop_tables(state, vec![DropTable { name: name.clone(), if_exists: false }])?;
    let kind = CreateTableKind::Normal(schema);
    let table = CreateTable { name, if_not_exists: false, kind, ttl_days, comment };
    let table = new_table(state, context.uid(overlay.next_table)?, table)?;
    overlay.next_table += 1;
    records.extend(meta(&[MetaRecord::CreateTables(vec![table])])?);
    Ok(records)
}

fn new_table(state: &VnodeState, uid: TableUid, table: CreateTable) -> Result<NewTable> {
    let kind = match table.kind {
        CreateTableKind::Child { stable, tags } => {
            let found = state.stables.get(stable).ok_or_else(|| no_stable(stable))?;
            tags::check_all(&found.schema, &tags)?;
            NewTableKind::Child { stable, schema_version: found.schema.version, tags: tags.into() }
        }
        CreateTableKind::Normal(schema) => {
            check_schema(&schema, None)?;
            NewTableKind::Normal { schema: Arc::new(schema) }
        }
    };
    Ok(NewTable { uid, name: table.name, kind, ttl_days: table.ttl_days, comment: table.comment })
}

/// Checks the rules that storage depends on; the parser checks the rest. `changed` is the column that an ALTER changes.
fn check_schema(schema: &TableSchema, changed: Option<&str>) -> Result<()> {
    let first = schema.columns.first();
    if !first.is_some_and(|c| c.id == ColumnId::TIMESTAMP && c.data_type == DataType::Timestamp) {
        return Err(Error::of(Code::FirstColumn));
    }
    limits::check_columns(schema.columns.iter().map(ColumnDef::named), changed)?;
    schema.check_key()?;
    schema.columns.iter().try_for_each(|column| limits::check_column_name(&column.name))?;
    let mut names = HashSet::new();
    let is_distinct = schema.columns.is_sorted_by(|one, next| one.id < next.id)
        && schema.columns.iter().all(|column| names.insert(&column.name));
    if is_distinct { Ok(()) } else { Err(Error::of(Code::DuplicateColumn)) }
}

fn drop_tables(state: &VnodeState, tables: Vec<DropTable>) -> Result<Vec<Checked>> {
    let (mut dropped, mut uids) = (Vec::new(), HashSet::new());
    for table in tables {
        match state.tables.find(&table.name) {
            Some(found) if !uids.insert(found.uid) => {}
            Some(TableKey { uid, stable }) => {
                dropped.push(DroppedTable { uid, name: table.name, stable });
            }
            None if table.if_exists => {}
            None => return Err(Error::with(Code::TableNotExist, &table.name)),
        }
    }
    if dropped.is_empty() { Ok(Vec::new()) } else { meta(&[MetaRecord::DropTables(dropped)]) }
}

fn alter_table(state: &VnodeState, name: &str, change: TableChange) -> Result<Vec<Checked>> {
    let entry = state.tables.named(name).ok_or_else(|| Error::with(Code::TableNotExist, name))?;
    match (&entry.info.kind, change) {
        (TableKind::Child { .. }, TableChange::SetTags(values)) => {
            meta(&[set_tags::of_one(state, &entry, values)?])
        }
        (_, TableChange::Options { comment, ttl_days }) => {
            let info = &entry.info;
            meta(&[MetaRecord::AlterTable {
                uid: info.uid,
                name: info.name.clone(),
                schema: None,
                ttl_days: ttl_days.unwrap_or(info.ttl_days),
                comment: comment.or_else(|| info.comment.clone()),
                change: SchemaChange::Options,
            }])
        }
        (TableKind::Child { .. }, TableChange::DropColumn { .. }) => Err(Error::of(Code::TableActionInvalid)),
        (TableKind::Child { .. }, _) => Err(Error::of(Code::InvalidAlter)
            .hint("a child table inherits its columns; use ALTER STABLE to change them for all children")),
        (TableKind::Normal { .. }, TableChange::SetTags(_)) => Err(Error::of(Code::InvalidAlter)),
        (TableKind::Normal { schema }, change) => {
            let (schema, steps) = changed_schema(schema, change)?;
            meta(&stables::column_changes(entry.info.uid, name, false, schema.version, steps))
        }
    }
}

/// The schema after a change of a normal table, and the steps that lead there.
fn changed_schema(schema: &TableSchema, change: TableChange) -> Result<(TableSchema, Vec<SchemaStep>)> {
    if let TableChange::Extend(columns) = change {
        let edits = schema.edits_for(&columns, &[])?;
        return Ok((schema.edited(&edits), edits.into_iter().map(SchemaStep::from).collect()));
    }
    let (schema, change) = apply_change(schema, change)?;
    let step = SchemaStep::leading_to(&schema, change);
    Ok((schema, vec![step]))
}

/// The schema after a change of one column.
fn apply_change(schema: &TableSchema, change: TableChange) -> Result<(TableSchema, SchemaChange)> {
    let mut new = schema.clone();
    new.version = SchemaVersion(schema.version.0.saturating_add(1));
    let missing = |name: &str| Error::with(Code::InvalidColumn, name);
    let change = match change {
        TableChange::AddColumn { name, data_type, encoding, compression, level } => {
            if schema.column(&name).is_some() {
                return Err(Error::with(Code::DuplicateColumn, &name));
            }
            let mut column = ColumnDef::column(schema.next_column_id, name, data_type);
            let storage_given = encoding.is_some() || compression.is_some() || level.is_some();
            column.encoding = encoding.or(column.encoding);
            column.compression = compression.or(column.compression);
            column.level = level.or(column.level);
            new.next_column_id =
                ColumnId(schema.next_column_id.0.checked_add(1).ok_or_else(|| {
                    Error::with(Code::TooManyColumns, "this table has run out of column ids")
                })?);
            new.columns.push(column.clone());
            SchemaChange::AddColumn { column, storage_given }
        }
        TableChange::DropColumn { name } => {
            let (at, column) = schema.column(&name).ok_or_else(|| missing(&name))?;
            if column.id == ColumnId::TIMESTAMP {
                return Err(Error::of(Code::AlterTimestamp));
            }
            if column.is_key {
                return Err(Error::of(Code::KeyChange));
            }
            if schema.columns.len() <= 2 {
                return Err(Error::of(Code::NothingLeft));
            }
            new.columns.remove(at);
            SchemaChange::DropColumn { name }
        }
        TableChange::ModifyColumn { name, data_type } => {
            let (_, column) = schema.column(&name).ok_or_else(|| missing(&name))?;
            new.replace(column.modified(data_type)?, false);
            SchemaChange::ModifyColumn { name, data_type }
        }
        TableChange::ModifyStorage { name, storage } => {
            let (at, column) = schema.column(&name).ok_or_else(|| missing(&name))?;
            storage.check(column.data_type)?;
            storage.apply(new.columns.get_mut(at).invariant("a copy of a schema has its columns")?);
            let ColumnStorage { encoding, compression, level } = storage;
            SchemaChange::Storage { name, encoding, compression, level }
        }
        TableChange::RenameColumn { name, new_name } => {
            let (at, _) = schema.column(&name).ok_or_else(|| missing(&name))?;
            if schema.column(&new_name).is_some() {
                return Err(Error::with(Code::DuplicateColumn, &new_name));
            }
            new.columns
                .get_mut(at)
                .invariant("a copy of a schema has its columns")?
                .name
                .clone_from(&new_name);
            SchemaChange::RenameColumn { name, new_name }
        }
        TableChange::SetTags(_) | TableChange::Options { .. } | TableChange::Extend(_) => {
            return Err(Error::of(Code::InvalidAlter));
        }
    };
    let changed = match &change {
        SchemaChange::AddColumn { column, .. } => Some(column.name.as_str()),
        SchemaChange::ModifyColumn { name, .. } => Some(name.as_str()),
        _ => None,
    };
    check_schema(&new, changed)?;
    Ok((new, change))
}
