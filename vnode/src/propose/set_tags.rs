//! Validates ALTER TABLE .. SET TAG.

use std::collections::HashSet;

use model::invariant::Invariant as _;
use model::tag_digest::is_absent;
use model::{Code, Error, Result, TableKind, Value};

use super::{AbsentTagsOfChild, ChildTags, no_stable, tags};
use crate::record::{MetaRecord, TagChange, TagsUsing, UpdatedChild};
use crate::state::{TableEntry, VnodeState};

/// The record for one child.
pub(super) fn of_one(
    state: &VnodeState,
    entry: &TableEntry,
    values: Vec<(String, Value)>,
) -> Result<MetaRecord> {
    let UpdatedChild { uid, name, stable, schema_version, tags, changes } = updated(state, entry, values)?;
    Ok(MetaRecord::SetTags { uid, name, stable, schema_version, tags, changes })
}

/// The record for several children. `None` if none of them is left.
pub(super) fn of_many(
    state: &VnodeState,
    requests: Vec<ChildTags>,
    using: Option<TagsUsing>,
) -> Result<Option<MetaRecord>> {
    let (mut children, mut uids) = (Vec::with_capacity(requests.len()), HashSet::new());
    for ChildTags { name, uid, values } in requests {
        match state.tables.named(&name).filter(|entry| entry.info.uid == uid) {
            // The second change would start from the old tags, and undo the first.
            Some(_) if !uids.insert(uid) => {
                return Err(Error::with(Code::InvalidAlter, format_args!("{name} is named twice")));
            }
            Some(entry) => children.push(updated(state, &entry, values)?),
            None if using.is_some() => {}
            None => return Err(Error::with(Code::TableNotExist, name)),
        }
    }
    Ok((!children.is_empty()).then_some(MetaRecord::SetTagsOfMany { children, using }))
}

/// The record for the tags that have never had a value. `None` if there are none.
pub(super) fn filling(state: &VnodeState, mut requests: Vec<ChildTags>) -> Result<Option<MetaRecord>> {
    for ChildTags { name, uid, values } in &mut requests {
        let entry = state.tables.named(name).filter(|entry| entry.info.uid == *uid);
        values.retain(|(tag, _)| entry.as_deref().is_some_and(|entry| was_never_set(state, entry, tag)));
    }
    requests.retain(|child| !child.values.is_empty());
    of_many(state, requests, None)
}

/// The record for the absent tags of the children that agree with all given values. `None` if there are none.
pub(super) fn of_absent(state: &VnodeState, requests: Vec<AbsentTagsOfChild>) -> Result<Option<MetaRecord>> {
    of_many(state, requests.into_iter().filter_map(|request| absent(state, request)).collect(), None)
}

fn absent(state: &VnodeState, request: AbsentTagsOfChild) -> Option<ChildTags> {
    let AbsentTagsOfChild { name, uid, tags, values } = request;
    let entry = state.tables.named(&name).filter(|entry| entry.info.uid == uid)?;
    let TableKind::Child { stable, tags: current } = &entry.info.kind else { return None };
    let schema = &state.stables.get(*stable)?.schema;
    let current = state.stables.arrange(*stable, current, entry.tags_schema, schema.version);
    let mut changes = Vec::new();
    for (tag, value) in tags.into_iter().zip(values) {
        let stored = current.get(schema.tag(&tag)?.0)?;
        if is_absent(stored) {
            changes.push((tag, value));
        } else if *stored != value {
            return None;
        }
    }
    let is_valid = !changes.is_empty() && updated(state, &entry, changes.clone()).is_ok();
    is_valid.then(|| ChildTags { name: entry.info.name.clone(), uid, values: changes })
}

/// Whether the child's tag `name` is NULL for another reason than SET TAG. That statement stores all tags that exist at the
/// time, so afterwards this is certain only of newer ones.
fn was_never_set(state: &VnodeState, entry: &TableEntry, name: &str) -> bool {
    let TableKind::Child { stable, tags: values } = &entry.info.kind else { return false };
    let Some((_, tag)) = state.stables.get(*stable).and_then(|found| found.schema.tag(name)) else {
        return false;
    };
    let Some(stored) = state.tags_at(*stable, entry.tags_schema) else { return false };
    let is_as_created = entry.since == entry.info.created_at;
    let position = stored.iter().position(|known| known.id == tag.id);
    position.is_none_or(|at| is_as_created && values.get(at).is_some_and(Value::is_null))
}

fn updated(state: &VnodeState, entry: &TableEntry, values: Vec<(String, Value)>) -> Result<UpdatedChild> {
    let TableKind::Child { stable, tags: current, .. } = &entry.info.kind else {
        return Err(Error::of(Code::InvalidAlter));
    };
    let stable = *stable;
    let found = state.stables.get(stable).ok_or_else(|| no_stable(stable))?;
    let mut tags = state.stables.arrange(stable, current, entry.tags_schema, found.schema.version).to_vec();
    let mut changes = Vec::with_capacity(values.len());
    for (name, value) in values {
        let (at, tag) = found.schema.tag(&name).ok_or_else(|| Error::with(Code::InvalidAlter, &name))?;
        tags::check(tag, &value)?;
        tags.get_mut(at).invariant("a child has a value for each tag")?.clone_from(&value);
        changes.push(TagChange { id: tag.id, name, data_type: tag.data_type, value });
    }
    tags::check_all(&found.schema, &tags)?;
    Ok(UpdatedChild {
        uid: entry.info.uid,
        name: entry.info.name.clone(),
        stable,
        schema_version: found.schema.version,
        tags: tags.into(),
        changes,
    })
}
