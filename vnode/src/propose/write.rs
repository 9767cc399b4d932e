//! Validates a write in two steps: its values without the proposer's lock, and then its tables under the lock.

use std::sync::Arc;

use arrow_array::ArrayRef;
use hashbrown::HashMap;
use model::{Code, ColumnId, Error, Result, TableSchema, TableUid};
use parking_lot::RwLock;
use proto::size::rows_bytes;
use proto::write::{TableName, TableRun, WriteBlock};
use store::{BlockRun, RowBlock};
use wal::SchemaBlock;

use super::overlay::PendingChild;
use super::rows::{self, bad_request};
use super::{Context, NewChildren, Overlay, SchemaBlocks, WriteRequest, no_stable, tags};
use crate::record::{NewTable, NewTableKind, WriteId, WriteRecord};
use crate::state::VnodeState;

/// A write whose values are valid.
pub(crate) struct ValidatedWrite<'a> {
    blocks: Vec<ValidatedBlock<'a>>,
    rows: u64,
    replicated: bool,
    mark: u32,
    id: Option<WriteId>,
    new_children: &'a NewChildren,
}

struct ValidatedBlock<'a> {
    owner: TableUid,
    owner_name: String,
    is_stable: bool,
    schema: Arc<TableSchema>,
    columns: Vec<(ColumnId, ArrayRef)>,
    complete: bool,
    runs: &'a [TableRun],
}

/// A write whose table names are resolved to uids.
#[derive(Debug)]
pub(crate) struct ResolvedWrite {
    pub(super) record: WriteRecord,
    pub(super) blocks: Vec<RowBlock>,
    /// The ascending indexes of the blocks with generated timestamps, once those are final.
    pub(super) generated: Vec<usize>,
    /// May repeat.
    pub(super) schemas: Vec<SchemaBlock>,
    /// The child tables that it creates.
    pub(crate) children: Vec<(String, PendingChild)>,
}

impl ValidatedWrite<'_> {
    /// The size of its rows.
    pub(crate) fn bytes(&self) -> usize {
        let columns = self.blocks.iter().flat_map(|block| &block.columns);
        columns.map(|(_, column)| rows_bytes(column, 0..column.len())).fold(0, usize::saturating_add)
    }
}

/// Validates columns and runs against the current schemas.
///
/// The state is locked only for schema lookups, because checking many rows takes long.
pub(crate) fn validate<'a>(
    state: &RwLock<VnodeState>,
    context: &Context,
    id: Option<WriteId>,
    request: &'a WriteRequest,
) -> Result<ValidatedWrite<'a>> {
    context.check_not_sealed(&state.read())?;
    if request.blocks.is_empty() {
        return Err(bad_request("the write has no rows"));
    }
    let as_of_ns = request.as_of_ns.unwrap_or(context.now_ns);
    let validate = |block| validate_block(state, context, as_of_ns, &request.new_children, block);
    let blocks = request.blocks.iter().map(validate).collect::<Result<_>>()?;
    Ok(ValidatedWrite {
        blocks,
        rows: request.rows(),
        replicated: request.replicated,
        mark: request.mark,
        id,
        new_children: &request.new_children,
    })
}

fn owner_of(
    state: &VnodeState,
    context: &Context,
    block: &WriteBlock,
) -> Result<(TableUid, String, Arc<TableSchema>)> {
    match block.stable {
        Some(uid) => {
            let stable = state.stables.get(uid).ok_or_else(|| no_stable(uid))?;
            Ok((uid, stable.name.clone(), Arc::clone(&stable.schema)))
        }
        None => {
            let [run] = &block.runs[..] else {
                return Err(bad_request("a block for a normal table must have exactly one run"));
            };
            context.check_not_moved(state, &run.table.name)?;
            normal_table(state, &run.table.name)
        }
    }
}

fn validate_block<'a>(
    state: &RwLock<VnodeState>,
    context: &Context,
    as_of_ns: i64,
    new_children: &NewChildren,
    block: &'a WriteBlock,
) -> Result<ValidatedBlock<'a>> {
    let (owner, owner_name, schema) = owner_of(&state.read(), context, block)?;
    let validated =
        rows::validate_columns(&schema, context.precision(), context.blob_bytes_max(), &block.columns)?;
    let timestamps = validated.columns.iter().find(|(id, _)| *id == ColumnId::TIMESTAMP);
    let (_, timestamps) =
        timestamps.ok_or_else(|| bad_request("the first column must be the primary timestamp"))?;
    let options = &context.database.options;
    let check_keep = |table: &TableName, tick: i64| {
        let state = state.read();
        let policy = match state.policy_tag(options, owner) {
            Some(tag) => policy_of(&state, (owner, &schema), tag, new_children, table),
            None => Some(String::new()),
        };
        options.check_table_tick(block.stable, &table.name, policy.as_deref(), tick, as_of_ns)
    };
    rows::check_runs(context, as_of_ns, &check_keep, timestamps, &validated.keys, &block.runs)?;
    Ok(ValidatedBlock {
        owner,
        owner_name,
        is_stable: block.stable.is_some(),
        schema,
        columns: validated.columns,
        complete: validated.complete,
        runs: &block.runs,
    })
}

/// The value of `tag`, which is `_rp`, in a child that exists or that the write creates.
fn policy_of(
    state: &VnodeState,
    (stable, schema): (TableUid, &TableSchema),
    tag: ColumnId,
    new_children: &NewChildren,
    table: &TableName,
) -> Option<String> {
    if let Some(found) = state.tables.find(&table.name) {
        return state.policy(stable, tag, found.uid);
    }
    let place =
        match table.tag_ids.as_deref().or_else(|| new_children.tag_ids.get(&stable).map(Vec::as_slice)) {
            Some(ids) => ids.iter().position(|id| *id == tag),
            None => schema.tag_by_id(tag).map(|(at, _)| at),
        };
    let values = table.create_tags.as_ref()?;
    match place.and_then(|place| values.get(place)) {
        Some(model::Value::Text(name)) => Some(name.clone()),
        _ => Some(String::new()),
    }
}

fn normal_table(state: &VnodeState, name: &str) -> Result<(TableUid, String, Arc<TableSchema>)> {
    let table = state.tables.find(name).ok_or_else(|| Error::with(Code::TableNotExist, name))?;
    let schema = state.tables.normal_schema(table.uid);
    let schema = schema.ok_or_else(|| Error::with(Code::OtherStable, name))?;
    Ok((table.uid, name.to_owned(), Arc::clone(schema)))
}

/// Resolves or creates the tables, including those that writes in flight create.
pub(crate) fn resolve(
    state: &VnodeState,
    overlay: &Overlay,
    known: &mut SchemaBlocks,
    context: &Context,
    mut validated: ValidatedWrite<'_>,
) -> Result<ResolvedWrite> {
    context.check_not_sealed(state)?;
    for block in &mut validated.blocks {
        block.refresh(state, context)?;
        state.type_guards.admit(block.owner, &block.columns)?;
    }
    let new_children = validated.new_children;
    let mut resolver =
        Resolver { state, overlay, context, new_children, created: HashMap::new(), creates: Vec::new() };
    let mut blocks = Vec::with_capacity(validated.blocks.len());
    let mut schemas: Vec<SchemaBlock> = Vec::new();
    for block in validated.blocks {
        if schemas.last().is_none_or(|last| last.key.owner != block.owner.0) {
            schemas.extend(known.get(block.owner, &block.owner_name, &block.schema, block.columns.len())?);
        }
        blocks.push(resolver.block(block)?);
    }
    let children = resolver.created.into_iter().collect();
    let record = WriteRecord {
        received_ns: context.now_ns,
        affected_rows: validated.rows,
        replicated: validated.replicated,
        mark: validated.mark,
        id: validated.id,
        creates: resolver.creates,
    };
    Ok(ResolvedWrite { record, blocks, generated: Vec::new(), schemas, children })
}

impl ValidatedBlock<'_> {
    /// Validates the columns again if DDL changed the schema between the first validation and the lock.
    fn refresh(&mut self, state: &VnodeState, context: &Context) -> Result<()> {
        let current = state.current_schema(self.owner);
        let current = current.ok_or_else(|| Error::with(Code::TableNotExist, &self.owner_name))?;
        if current.version != self.schema.version {
            let validated = rows::validate_columns(
                current,
                context.precision(),
                context.blob_bytes_max(),
                &self.columns,
            )?;
            self.columns = validated.columns;
            self.complete = validated.complete;
            self.schema = Arc::clone(current);
        }
        Ok(())
    }
}

struct Resolver<'a> {
    state: &'a VnodeState,
    overlay: &'a Overlay,
    context: &'a Context,
    new_children: &'a NewChildren,
    created: HashMap<String, PendingChild>,
    creates: Vec<NewTable>,
}

impl Resolver<'_> {
    fn block(&mut self, block: ValidatedBlock<'_>) -> Result<RowBlock> {
        let mut runs = Vec::with_capacity(block.runs.len());
        let mut children = self.state.tables.finder(block.owner);
        for run in block.runs {
            // The uid that is cached with the name is valid as long as that table exists.
            let found = run.table.found.get().filter(|uid| children.has(*uid));
            let table = match found {
                Some(uid) => uid,
                None if block.is_stable => self.child(block.owner, &block.schema, &run.table)?,
                None => normal_table(self.state, &run.table.name)?.0,
            };
            runs.push(BlockRun { table, end: run.end });
        }
        if repeats_a_table(&runs) {
            return Err(bad_request("a table may have only one run per block"));
        }
        Ok(RowBlock {
            owner: block.owner,
            schema_version: block.schema.version,
            runs,
            columns: block.columns,
            complete: block.complete,
        })
    }

    fn child(&mut self, stable: TableUid, schema: &TableSchema, table: &TableName) -> Result<TableUid> {
        let TableName { name, create_tags, tag_ids, found } = table;
        let known = match self.state.tables.find(name) {
            Some(table) => {
                found.set(table.uid);
                Some((table.uid, table.stable))
            }
            None => {
                self.context.check_not_moved(self.state, name)?;
                let in_flight = self.overlay.get(name).or_else(|| self.created.get(name).copied());
                in_flight.map(|child| (child.uid, Some(child.stable)))
            }
        };
        match (known, create_tags) {
            (Some((uid, Some(parent))), _) if parent == stable => Ok(uid),
            (Some(_), _) => Err(Error::with(Code::OtherStable, name)),
            (None, None) => Err(Error::with(Code::TableNotExist, name)),
            (None, Some(values)) => self.create_child(stable, schema, name, tag_ids.as_deref(), values),
        }
    }

    fn create_child(
        &mut self,
        stable: TableUid,
        schema: &TableSchema,
        name: &str,
        tag_ids: Option<&[ColumnId]>,
        values: &[model::Value],
    ) -> Result<TableUid> {
        check_new_name(self.state, self.context, name)?;
        let kind = match tag_ids.or_else(|| self.new_children.tag_ids.get(&stable).map(Vec::as_slice)) {
            Some(ids) => tags::child_with(stable, schema, ids, values)?,
            None => {
                tags::check_all(schema, values)?;
                NewTableKind::Child { stable, schema_version: schema.version, tags: values.into() }
            }
        };
        let uid = self.context.uid(self.overlay.next_table.saturating_add(self.creates.len() as u64))?;
        self.created.insert(name.to_owned(), PendingChild { uid, stable });
        self.creates.push(NewTable {
            uid,
            name: name.to_owned(),
            kind,
            ttl_days: self.new_children.ttl_days,
            comment: None,
        });
        Ok(uid)
    }
}

fn repeats_a_table(runs: &[BlockRun]) -> bool {
    if runs.is_sorted_by(|a, b| a.table < b.table) {
        return false;
    }
    let uids = || runs.iter().map(|run| run.table.0);
    let (first, last) = (uids().min().unwrap_or(0), uids().max().unwrap_or(0));
    let word = |uid: u64| usize::try_from((uid - first) / 64).unwrap_or(usize::MAX);
    if word(last) > 4 * runs.len() {
        let mut uids = Vec::from_iter(uids());
        uids.sort_unstable();
        return !uids.is_sorted_by(|a, b| a < b);
    }
    let mut seen = vec![0_u64; word(last) + 1];
    uids().any(|uid| {
        let (bits, bit) = (&mut seen[word(uid)], 1_u64 << ((uid - first) % 64));
        let is_repeat = *bits & bit != 0;
        *bits |= bit;
        is_repeat
    })
}

/// Validates the name of a new table. The caller checks that no table has it already.
pub(super) fn check_new_name(state: &VnodeState, context: &Context, name: &str) -> Result<()> {
    model::limits::check_table_name(name)?;
    if state.stables.named(name).is_some() {
        return Err(Error::with(Code::TableExists, name));
    }
    if !context.is_placed_here(name) {
        return Err(bad_request(format!(
            "table belongs to another vgroup: table={name} vgroup={}",
            context.vgroup
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn a_repeated_table_is_found_among_near_and_distant_uids() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for step in [1, 32, 1 << 40] {
            for count in 0..400 {
                let run = |end| BlockRun { table: TableUid(7 + step * random.random_range(0..40_u64)), end };
                let runs = Vec::from_iter((0..count % 16).map(run));
                let distinct = BTreeSet::from_iter(runs.iter().map(|run| run.table));
                assert_eq!(repeats_a_table(&runs), distinct.len() < runs.len(), "{runs:?}");
            }
        }
    }
}
