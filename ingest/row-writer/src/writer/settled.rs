//! What the writer remembers of the table that it has chosen for a name.

use model::{ColumnId, TableUid, Value};

use crate::bound::Bound;

/// How long a choice holds if another node's statement or message can outdate it.
const RECHECK_NS: u64 = 60_000_000_000;
/// How many earlier values are kept, so that messages which alternate between them need no lookup.
const EARLIER_VALUES_MAX: usize = 16;

/// When a choice is made or used.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    /// The number of DROP TABLE statements that this node has run.
    pub drops: u64,
    pub updates_tags: bool,
}

pub(super) struct Settled {
    stable: TableUid,
    /// The existing table that takes the rows, if their own name has none.
    pub adopted: Option<String>,
    /// The values that need no further work. The first of each tag is the one that a new table gets.
    tags: Vec<(ColumnId, Value)>,
    drops: u64,
    time_ns: i64,
}

impl Settled {
    pub fn new(bound: &Bound, adopted: Option<String>, now: Moment) -> Self {
        let tags = given(bound).map(|(id, value)| (id, value.clone())).collect();
        Self { stable: bound.stable.uid, adopted, tags, drops: now.drops, time_ns: bound.checked_ns }
    }

    /// Whether it is still the choice for the name of the rows, whatever their tags.
    pub fn is_current(&self, bound: &Bound, now: Moment) -> bool {
        let expires = now.updates_tags || self.adopted.is_some();
        self.stable == bound.stable.uid
            && self.drops == now.drops
            && !(expires && self.time_ns.abs_diff(bound.checked_ns) >= RECHECK_NS)
    }

    /// Whether the tags of the rows need no work.
    pub fn covers(&self, bound: &Bound) -> bool {
        (self.adopted.is_none() || self.tags.len() == bound.child.tags.len())
            && given(bound).all(|(id, value)| self.has(id, value))
    }

    /// Adds the tags of rows for the table of their own name.
    pub fn add(&mut self, bound: &Bound, now: Moment) {
        if now.updates_tags || self.tags.len() > bound.stable.schema.tags.len() + EARLIER_VALUES_MAX {
            self.tags.retain(|(known, _)| given(bound).all(|(id, _)| id != *known));
        }
        for (id, value) in given(bound) {
            if !self.has(id, value) {
                self.tags.push((id, value.clone()));
            }
        }
    }

    /// The tags with which the first rows create the table, in the order of the schema of `bound`.
    pub fn first_tags(&self, bound: &Bound) -> Vec<Value> {
        let first = |id| self.tags.iter().find(|(known, _)| *known == id).map(|(_, value)| value.clone());
        bound.stable.schema.tags.iter().map(|tag| first(tag.id).unwrap_or(Value::Null)).collect()
    }

    fn has(&self, id: ColumnId, value: &Value) -> bool {
        self.tags.iter().any(|(known, held)| *known == id && held == value)
    }
}

fn given(bound: &Bound) -> impl Iterator<Item = (ColumnId, &Value)> {
    let tags = &bound.stable.schema.tags;
    bound.child.tags.iter().filter_map(|(position, value)| Some((tags.get(*position)?.id, value)))
}
