//! The compiled chains of this executor. A new catalog replaces them between the attempts of packs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::rules::{NodeId, Route, RuleCatalog};
use parking_lot::Mutex;
use rules::Chains;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a message for an unknown node waits for a catalog that has it. Another executor may have got that first.
const CATALOG_DELAY_MAX: Duration = Duration::from_secs(1);

/// The chains of one catalog.
pub(super) struct Version {
    pub(super) catalog: Arc<RuleCatalog>,
    pub(super) chains: Chains,
    pub(super) active: Weak<Active>,
    /// When a message first named each node that these chains lack.
    pub(super) unknown: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Version {
    /// The node at which a stored message goes on, if these chains lack it.
    pub(super) fn unknown_node(&self, route: &Route) -> Option<NodeId> {
        let node = route.before.map(|target| target.node).or(route.after.as_ref().map(|(node, _)| *node));
        node.filter(|node| self.chains.node(*node).is_none())
    }

    /// Waits briefly for a version with `node`. Only the first messages for a deleted node are delayed.
    pub(super) async fn newer_with(&self, node: NodeId) -> Option<Arc<Self>> {
        let deadline = *self.unknown.lock().entry(node).or_insert_with(Instant::now) + CATALOG_DELAY_MAX;
        let mut versions = self.active.upgrade()?.0.subscribe();
        let has_node = |version: &Option<Arc<Self>>| {
            version.as_ref().is_some_and(|version| version.chains.node(node).is_some())
        };
        let found = timeout_at(deadline, versions.wait_for(has_node)).await.ok()?.ok()?;
        found.clone()
    }
}

/// Whether the root of `queue` has changed, or a chain that its messages can reach from there or from `routes`.
pub(super) fn has_changed_for(queue: &str, routes: &[Route], old: &RuleCatalog, new: &RuleCatalog) -> bool {
    let root = |catalog: &RuleCatalog| catalog.root_of(catalog.queue(queue)?);
    let (mut open, mut seen) = (Vec::from_iter(root(old)), BTreeSet::new());
    for route in routes {
        open.extend(route.before.map(|target| target.node.chain));
        open.extend(route.after.as_ref().map(|(node, _)| node.chain));
        open.extend(route.callers.iter().map(|caller| caller.chain));
    }
    while let Some(id) = open.pop() {
        if !seen.insert(id) {
            continue;
        }
        match (old.chain(id), new.chain(id)) {
            (Some(before), Some(after)) if before.document == after.document => {
                open.extend_from_slice(&before.calls)
            }
            (None, None) => {}
            _ => return true,
        }
    }
    root(old) != root(new)
}

/// The version that packs use. There is none while a new catalog is being compiled.
#[derive(Default)]
pub(super) struct Active(pub(super) watch::Sender<Option<Arc<Version>>>);

impl Active {
    pub(super) async fn current(&self) -> Arc<Version> {
        let mut versions = self.0.subscribe();
        loop {
            if let Some(version) = versions.borrow_and_update().clone() {
                return version;
            }
            // `self` holds the sender, so this cannot fail.
            let _ = versions.changed().await;
        }
    }

    /// Waits until the version of another catalog is active.
    pub(super) async fn replaced(&self, version: &Version) {
        let is_other = |active: &Option<Arc<Version>>| {
            active.as_ref().is_some_and(|active| !Arc::ptr_eq(&active.catalog, &version.catalog))
        };
        // `self` holds the sender, so this cannot fail.
        let _ = self.0.subscribe().wait_for(is_other).await;
    }

    pub(super) fn get(&self) -> Option<Arc<Version>> {
        self.0.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use model::integration::SecretJson;
    use model::rules::{Chain, Queue, QueueSettings, Uuid};

    use super::*;

    /// The chains 1 and 2 call each other, and 3 calls 4. The chain `edited` has another document.
    fn catalog(root: u8, edited: u8) -> RuleCatalog {
        let chain = |(id, called): (u8, u8)| {
            Arc::new(Chain {
                id: Uuid([id; 16]),
                name: id.to_string(),
                owner: "root".into(),
                created_ms: 0,
                revision: 1,
                document: SecretJson((id == edited).to_string()),
                calls: vec![Uuid([called; 16])],
            })
        };
        let queue = Queue::new(Uuid::default(), "q".to_owned(), 1, QueueSettings::default());
        RuleCatalog {
            revision: 1,
            queues: vec![Arc::new(Queue { root: Some(Uuid([root; 16])), ..queue })],
            chains: [(1, 2), (2, 1), (3, 4), (4, 4)].into_iter().map(chain).collect(),
        }
    }

    #[test]
    fn only_the_chains_that_messages_can_reach_count_as_changed() {
        let changed = |routes: &[Route]| {
            [0, 1, 2, 3, 4].map(|edited| has_changed_for("q", routes, &catalog(1, 0), &catalog(1, edited)))
        };
        assert_eq!(changed(&[Route::default()]), [false, true, true, false, false]);

        let after = Some((NodeId { chain: Uuid([3; 16]), node: 0 }, "Success".to_owned()));
        assert_eq!(changed(&[Route { after, ..Route::default() }]), [false, true, true, true, true]);

        assert!(has_changed_for("q", &[], &catalog(1, 0), &catalog(2, 0)));
    }
}
