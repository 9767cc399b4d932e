//! Builds the records for changes of super tables, which the mnode has validated.
//!
//! Each table that is created and each column that changes has its own record, so that consumers get every event at its
//! own position. If only some of an order's records reach the WAL, its resend adds the others.

use std::sync::Arc;

use model::{DefinedStable, Result, SchemaVersion, StableInfo, TableSchema, TableUid};

use super::{Checked, StableDdl, ddl, schema_diff};
use crate::record::{ColumnChange, MetaRecord, SchemaChange, SchemaStep};
use crate::state::VnodeState;

/// The records for what is not applied yet.
pub(super) fn records(state: &VnodeState, change: StableDdl) -> Vec<MetaRecord> {
    match change {
        StableDdl::Create(stable) => created(state, stable),
        StableDdl::Alter { stable, change } => {
            let step = SchemaStep::leading_to(&stable.schema, change);
            altered(state, stable, vec![step])
        }
        StableDdl::Drop { uid } => Vec::from_iter(state.stables.get(uid).map(|found| dropped(found))),
        StableDdl::Define(stables) => stables.into_iter().flat_map(|it| defined(state, it)).collect(),
    }
}

/// The records that bring a vnode up to the catalog's definitions, if its WAL has lost some.
pub(crate) fn restored(state: &VnodeState, stables: &[Arc<StableInfo>]) -> Result<Vec<Checked>> {
    let mut records = Vec::new();
    for stable in stables {
        let whole = || StableInfo::clone(stable);
        match state.stables.named(&stable.name) {
            Some(known) if known.uid == stable.uid && known.schema.version < stable.schema.version => {
                let changes = schema_diff::changes(&known.schema, &stable.schema);
                records.extend(replaced(whole(), changes));
            }
            Some(known) if known.uid >= stable.uid => {}
            older => {
                records.extend(older.map(|older| dropped(older)));
                records.extend(created(state, whole()));
            }
        }
    }
    ddl::meta(&records)
}

fn dropped(stable: &StableInfo) -> MetaRecord {
    MetaRecord::DropStable { uid: stable.uid, name: stable.name.clone() }
}

fn created(state: &VnodeState, stable: StableInfo) -> Vec<MetaRecord> {
    if state.stables.entry(stable.uid).is_some() {
        Vec::new()
    } else {
        vec![MetaRecord::CreateStable(stable)]
    }
}

fn defined(state: &VnodeState, DefinedStable { stable, edits }: DefinedStable) -> Vec<MetaRecord> {
    let stable = Arc::unwrap_or_clone(stable);
    if edits.is_empty() {
        return created(state, stable);
    }
    altered(state, stable, edits.into_iter().map(SchemaStep::from).collect())
}

/// `stable` is the definition after the `steps`.
fn altered(state: &VnodeState, stable: StableInfo, mut steps: Vec<SchemaStep>) -> Vec<MetaRecord> {
    if let Some(entry) = state.stables.entry(stable.uid) {
        let missing = stable.schema.version.0.checked_sub(entry.info.schema.version.0);
        let Some(missing) = missing.filter(|_| entry.dropped_at.is_none() && *entry.info != stable) else {
            return Vec::new();
        };
        if missing > 0 {
            steps.drain(..steps.len().saturating_sub(missing as usize));
            let mut schema = TableSchema::clone(&entry.info.schema);
            for step in &steps {
                step.apply(&mut schema);
            }
            if schema == *stable.schema && entry.info.comment == stable.comment {
                return column_changes(stable.uid, &stable.name, true, schema.version, steps);
            }
        }
    }
    replaced(stable, steps.into_iter().map(|step| step.change).collect())
}

/// The first record holds the whole definition, and the others are only events.
fn replaced(stable: StableInfo, changes: Vec<SchemaChange>) -> Vec<MetaRecord> {
    let mut changes = changes.into_iter();
    let Some(change) = changes.next() else { return Vec::new() };
    let events = changes.map(|change| SchemaStep { change, modified: None }).collect();
    let mut records = column_changes(stable.uid, &stable.name, true, stable.schema.version, events);
    records.insert(0, MetaRecord::AlterStable { stable, change });
    records
}

/// A record for each of the `steps` that lead to the version `last`.
pub(super) fn column_changes(
    owner: TableUid,
    name: &str,
    is_stable: bool,
    last: SchemaVersion,
    steps: Vec<SchemaStep>,
) -> Vec<MetaRecord> {
    let count = u32::try_from(steps.len()).unwrap_or(u32::MAX);
    let record = |(step, later): (SchemaStep, u32)| {
        let (name, version) = (name.to_owned(), SchemaVersion(last.0.saturating_sub(later)));
        MetaRecord::ChangeColumn(ColumnChange { owner, name, is_stable, version, step, has_more: later > 0 })
    };
    steps.into_iter().zip((0..count).rev()).map(record).collect()
}
