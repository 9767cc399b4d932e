//! Chooses the topics through which all alerts of a table get their rows. Does no I/O.
//!
//! An alert's topic delivers every row, with the columns and tags that its own condition reads. So a few topics have all
//! that the alerts need. The topic of an alert on a child table has only that child's rows. That of an alert on the
//! default retention policy lacks the rows of the other policies.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{ColumnId, TableUid};
use query::source::ScanColumn;

use super::definition::Definition;

/// The columns and tags that an alert reads.
pub(super) struct Need {
    pub definition: Arc<Definition>,
    pub columns: BTreeSet<ColumnId>,
}

/// The topics to read for a set of alerts.
pub(super) struct Cover {
    /// For the alerts on all of the super or normal table, and those on a child that need nothing else. It may be empty.
    pub all: Vec<Need>,
    /// For the alerts on the super table's default retention policy. It may be empty.
    pub default_policy: Vec<Need>,
    /// For the alerts on the other children, by name. They are read only if the child has rows.
    pub children: BTreeMap<String, Vec<Need>>,
    /// Set if all alerts watch this child.
    pub only_child: Option<TableUid>,
    /// Whether an alert follows changes of tags.
    pub needs_tags: bool,
}

impl Need {
    pub fn new(definition: &Arc<Definition>, required: &[ScanColumn]) -> Self {
        let id = |column: &ScanColumn| match *column {
            ScanColumn::Column(id) | ScanColumn::Tag(id) => Some(id),
            ScanColumn::Tbname => None,
        };
        Self { definition: Arc::clone(definition), columns: required.iter().filter_map(id).cold_collect() }
    }
}

impl Cover {
    pub fn new(needs: Vec<Need>, needs_tags: bool) -> Self {
        let targets = BTreeSet::from_iter(needs.iter().map(|need| need.definition.child));
        let only_child = targets.first().copied().flatten().filter(|_| targets.len() == 1);
        let (mut all, mut children) = (Vec::new(), BTreeMap::<String, Vec<Need>>::new());
        let mut default_policy = Vec::new();
        for need in needs {
            match need.definition.child {
                Some(_) => children.entry(need.definition.alert.table.clone()).or_default().push(need),
                None if need.definition.source.reads_default_policy => default_policy.push(need),
                None => all.push(need),
            }
        }
        let all = fewest(all, |need| &need.columns);
        let covered = BTreeSet::from_iter(all.iter().flat_map(|need| need.columns.iter().copied()));
        children.retain(|_, needs| all.is_empty() || needs.iter().any(|it| !it.columns.is_subset(&covered)));
        for needs in children.values_mut() {
            *needs = fewest(std::mem::take(needs), |need| &need.columns);
        }
        let default_policy = fewest(default_policy, |need| &need.columns);
        Self { all, default_policy, children, only_child, needs_tags }
    }
}

/// Some of `items` that together have the columns of all. It keeps at least one, and otherwise at most one for each column.
fn fewest<T>(mut items: Vec<T>, columns: fn(&T) -> &BTreeSet<ColumnId>) -> Vec<T> {
    items.cold_sort_by_key(|item| Reverse(columns(item).len()));
    let (mut chosen, mut covered) = (Vec::new(), BTreeSet::<ColumnId>::new());
    for item in items {
        if chosen.is_empty() || !columns(&item).is_subset(&covered) {
            covered.extend(columns(&item));
            chosen.push(item);
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_read_only_for_a_column_that_no_other_has() {
        let chosen = |sets: &[&[u16]]| {
            let sets = sets.iter().map(|ids| BTreeSet::from_iter(ids.iter().copied().map(ColumnId)));
            let chosen = fewest(Vec::from_iter(sets.enumerate()), |(_, columns)| columns);
            Vec::from_iter(chosen.into_iter().map(|(index, _)| index))
        };
        assert_eq!(chosen(&[&[2], &[2], &[], &[2, 3], &[4], &[3]]), [3, 4]);
        assert_eq!(chosen(&[&[], &[]]), [0]);
    }
}
