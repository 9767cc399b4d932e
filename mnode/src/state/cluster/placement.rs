//! Which dnodes hold each vgroup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::{Code, DatabaseInfo, DnodeId, Error, Result, VgroupId};

use crate::state::{IntentKind, MnodeState};

/// Where a vgroup is. A vgroup that is being dropped has no placement.
#[derive(Clone, Debug, PartialEq)]
pub struct Placement {
    /// Its database. While `creating`, the layout that will contain it.
    pub database: Arc<DatabaseInfo>,
    /// The dnodes that hold it. The first is its preferred first leader. After a move was replaced, this also lists the
    /// earlier target, which may already be voting.
    pub replicas: Vec<DnodeId>,
    /// Where a running move takes it.
    pub target: Option<Vec<DnodeId>>,
    /// It is not in the catalog yet, and its replicas are built in place instead of downloaded.
    pub creating: bool,
}

impl Placement {
    /// Whether `dnode` must have a replica.
    #[must_use]
    pub fn is_hosted_on(&self, dnode: DnodeId) -> bool {
        self.replicas.iter().chain(self.target.iter().flatten()).any(|host| *host == dnode)
    }
}

impl MnodeState {
    /// Every live, retired or new vgroup.
    #[must_use]
    pub fn placements(&self) -> BTreeMap<VgroupId, Placement> {
        let mut placements = BTreeMap::new();
        let mut add = |database: &Arc<DatabaseInfo>, vgroups: &[VgroupId], creating| {
            for &vgroup in vgroups {
                let running = self.cluster.moves.get(&vgroup).filter(|pending| pending.started);
                let mut replicas = self.replicas(vgroup).to_vec();
                replicas.extend(running.iter().flat_map(|pending| &pending.abandoned));
                let target = running.map(|pending| pending.target.clone());
                let database = Arc::clone(database);
                placements.insert(vgroup, Placement { database, replicas, target, creating });
            }
        };
        for database in self.catalog.databases() {
            add(&database.info, &database.info.log_vgroups(), false);
        }
        for intent in self.intents().filter(|intent| !intent.undo) {
            match &intent.kind {
                IntentKind::CreateDatabase { database, .. } => add(database, &database.vgroups, true),
                IntentKind::SplitVgroup { parent, children } => {
                    let database = self.catalog.database_by_id(intent.database);
                    if let Some(after) = database.and_then(|d| d.info.split(*parent, *children).ok()) {
                        add(&Arc::new(after), children, true);
                    }
                }
                IntentKind::ReplaceVgroup { lost, vgroup } => {
                    if let Some(database) = self.catalog.database_by_id(intent.database) {
                        add(
                            &Arc::new(super::layout::replaced(&database.info, *lost, *vgroup)),
                            &[*vgroup],
                            true,
                        );
                    }
                }
                _ => {}
            }
        }
        placements
    }

    /// The replicas of a vgroup as of its creation or its last finished move.
    pub(crate) fn replicas(&self, vgroup: VgroupId) -> &[DnodeId] {
        self.cluster.replicas.get(&vgroup).map_or(&[DnodeId::FIRST], Vec::as_slice)
    }

    pub(in crate::state) fn place(&mut self, vgroup: VgroupId, replicas: Vec<DnodeId>) {
        if replicas == [DnodeId::FIRST] {
            self.cluster.replicas.remove(&vgroup);
        } else {
            self.cluster.replicas.insert(vgroup, replicas);
        }
    }

    pub(in crate::state) fn unplace(&mut self, vgroups: &[VgroupId]) {
        for vgroup in vgroups {
            self.cluster.replicas.remove(vgroup);
            self.cluster.moves.remove(vgroup);
        }
    }

    /// Checks that `dnodes` can be the replicas of a vgroup with REPLICA `count`.
    pub(in crate::state) fn check_replicas(&self, dnodes: &[DnodeId], count: u8) -> Result<()> {
        dnodes.iter().try_for_each(|id| self.check_staying(*id))?;
        if dnodes.iter().cold_collect::<BTreeSet<_>>().len() != dnodes.len() {
            return Err(Error::with(Code::InvalidPlacement, "a dnode is named twice"));
        }
        if dnodes.len() != usize::from(count) {
            let detail = format!("the database has REPLICA {count}: dnodes={}", dnodes.len());
            return Err(Error::with(Code::InvalidPlacement, detail)
                .hint("name one dnode for each replica; ALTER DATABASE .. REPLICA changes their number"));
        }
        Ok(())
    }
}
