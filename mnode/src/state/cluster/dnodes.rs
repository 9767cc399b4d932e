//! Dnodes join, change their address, become mnodes and leave.

use model::{Code, DnodeId, Error, Result};
use serde::{Deserialize, Serialize};

use crate::state::MnodeState;
use crate::state::intent::stale;

/// The number of mnodes that a cluster gets by itself.
pub(crate) const MNODES_DEFAULT: usize = 3;
const DNODES_MAX: usize = 1_024;
/// Begins the endpoint of a dnode whose address another one has taken. No release dials a text with spaces.
const NO_ADDRESS: &str = "unknown for dnode ";

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dnode {
    /// Never reused.
    pub id: DnodeId,
    /// What `SHOW DNODES` prints. To connect, use [`Self::address`].
    pub endpoint: String,
    /// When it was registered, in nanoseconds since the epoch.
    pub create_time_ns: i64,
    /// Whether it should be a voter of the mnode group. The group's membership follows.
    pub is_mnode: bool,
    /// DROP DNODE is moving its replicas away.
    pub leaving: bool,
}

impl Dnode {
    /// The `host:port` at which peers and clients reach it. `None` from when another dnode takes its address until it
    /// registers a new one.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        (!self.endpoint.starts_with(NO_ADDRESS)).then_some(&self.endpoint)
    }

    /// The endpoint of `id` while it has no address. Endpoints are unique.
    pub(crate) fn no_address(id: DnodeId) -> String {
        format!("{NO_ADDRESS}{id}")
    }
}

impl MnodeState {
    /// `None` on a node that has never been part of a cluster.
    #[must_use]
    pub const fn cluster_id(&self) -> Option<u64> {
        self.cluster.id
    }

    /// All dnodes in id order. Empty without a cluster.
    pub fn dnodes(&self) -> impl Iterator<Item = &Dnode> {
        self.cluster.dnodes.values()
    }

    pub(crate) fn dnode(&self, id: DnodeId) -> Result<&Dnode> {
        self.cluster.dnodes.get(&id).ok_or_else(|| unknown_dnode(id))
    }

    pub(crate) fn dnode_at(&self, endpoint: &str) -> Option<&Dnode> {
        self.dnodes().find(|dnode| dnode.endpoint.eq_ignore_ascii_case(endpoint))
    }

    pub(crate) fn mnodes(&self) -> Vec<DnodeId> {
        self.dnodes().filter(|dnode| dnode.is_mnode).map(|dnode| dnode.id).collect()
    }

    pub(crate) const fn mnodes_formed(&self) -> bool {
        self.cluster.mnodes_formed
    }

    /// The dnodes that may hold replicas: all but the leaving ones.
    pub(crate) fn staying_dnodes(&self) -> Vec<DnodeId> {
        if self.cluster.id.is_none() {
            return vec![DnodeId::FIRST];
        }
        self.dnodes().filter(|dnode| !dnode.leaving).map(|dnode| dnode.id).collect()
    }

    pub(crate) fn require_cluster(&self) -> Result<()> {
        if self.cluster.id.is_some() {
            return Ok(());
        }
        Err(Error::not_supported("this server is not part of a cluster")
            .hint("restart it with TIDEMARK_CLUSTER_SECRET set, then start other servers with --join"))
    }

    /// Checks that a dnode exists and is not leaving.
    pub(super) fn check_staying(&self, id: DnodeId) -> Result<()> {
        if self.cluster.id.is_none() && id == DnodeId::FIRST {
            return Ok(());
        }
        if self.dnode(id)?.leaving {
            return Err(Error::with(Code::InvalidPlacement, format_args!("dnode={id} is being dropped")));
        }
        Ok(())
    }

    pub(super) fn apply_init(&mut self, id: u64, endpoint: &str, time_ns: i64) {
        if self.cluster.id.is_none() {
            self.cluster.id = Some(id);
            self.apply_register(None, endpoint, time_ns);
            self.set_mnode(DnodeId::FIRST, true);
        }
    }

    pub(super) fn check_register(&self, known: Option<DnodeId>, endpoint: &str) -> Result<()> {
        self.require_cluster()?;
        let holder = self.dnode_at(endpoint).map(|dnode| dnode.id);
        match (known, holder) {
            (Some(id), _) if !self.cluster.dnodes.contains_key(&id) => Err(unknown_dnode(id).hint(
                "this dnode was dropped: start it with an empty data directory to join as a new dnode",
            )),
            (Some(id), Some(holder)) if id != holder => {
                let detail = format!("dnode={id} cannot take the address of dnode={holder}: {endpoint}");
                Err(Error::with(Code::ClusterMismatch, detail)
                    .hint("advertise another address, or drop the other dnode first"))
            }
            (None, None)
                if self.cluster.dnodes.len() >= DNODES_MAX || self.cluster.last_dnode.0 == u32::MAX =>
            {
                Err(Error::with(Code::InvalidPlacement, format_args!("dnodes_max={DNODES_MAX}"))
                    .hint("drop dnodes that are no longer used"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn apply_register(&mut self, known: Option<DnodeId>, endpoint: &str, time_ns: i64) {
        let id = known.or_else(|| self.dnode_at(endpoint).map(|dnode| dnode.id)).unwrap_or_else(|| {
            self.cluster.last_dnode.0 += 1;
            self.cluster.last_dnode
        });
        let new =
            Dnode { id, endpoint: String::new(), create_time_ns: time_ns, is_mnode: false, leaving: false };
        endpoint.clone_into(&mut self.cluster.dnodes.entry(id).or_insert(new).endpoint);
    }

    pub(super) fn check_add_mnode(&self, id: DnodeId) -> Result<()> {
        self.require_cluster()?;
        self.check_staying(id)?;
        if self.dnode(id)?.is_mnode {
            return Err(Error::with(Code::MnodeExists, format_args!("dnode={id}")));
        }
        Ok(())
    }

    pub(super) fn check_drop_mnode(&self, id: DnodeId) -> Result<()> {
        self.require_cluster()?;
        if !self.dnode(id)?.is_mnode {
            return Err(Error::with(Code::MnodeNotExist, format_args!("dnode={id}")));
        }
        if self.mnodes() == [id] {
            return Err(Error::with(Code::InvalidPlacement, format_args!("dnode={id} is the last mnode"))
                .hint("run CREATE MNODE on another online dnode first"));
        }
        Ok(())
    }

    pub(super) fn set_mnode(&mut self, id: DnodeId, is_mnode: bool) {
        if let Some(dnode) = self.cluster.dnodes.get_mut(&id) {
            dnode.is_mnode = is_mnode;
        }
        self.cluster.mnodes_formed |= self.mnodes().len() >= MNODES_DEFAULT;
    }

    pub(super) fn check_drain(&self, id: DnodeId, successor: Option<DnodeId>) -> Result<()> {
        self.require_cluster()?;
        match (self.dnode(id)?.is_mnode, successor) {
            (true, Some(successor)) => self.check_add_mnode(successor),
            (true, None) => self.check_drop_mnode(id),
            (false, _) => Ok(()),
        }
    }

    pub(super) fn apply_drain(&mut self, id: DnodeId, successor: Option<DnodeId>) {
        let Some(dnode) = self.cluster.dnodes.get_mut(&id) else { return };
        dnode.leaving = true;
        if std::mem::take(&mut dnode.is_mnode)
            && let Some(successor) = successor
        {
            self.set_mnode(successor, true);
        }
    }

    pub(super) fn check_cancel_drain(&self, id: DnodeId) -> Result<()> {
        if self.dnode(id)?.leaving {
            return Ok(());
        }
        Err(Error::with(Code::InvalidPlacement, format_args!("dnode={id} is not being dropped")))
    }

    pub(super) fn cancel_drain(&mut self, id: DnodeId, time_ns: i64) {
        let Some(dnode) = self.cluster.dnodes.get_mut(&id) else { return };
        dnode.leaving = false;
        self.take_back_moves_off(id, time_ns);
    }

    pub(super) fn check_remove_dnode(&self, id: DnodeId) -> Result<()> {
        let is_used = self.placements().values().any(|placement| placement.is_hosted_on(id))
            || self.cluster.moves.values().any(|pending| pending.target.contains(&id));
        if self.dnode(id)?.leaving && !is_used { Ok(()) } else { Err(stale("dnode removal")) }
    }
}

pub(crate) fn unknown_dnode(name: impl std::fmt::Display) -> Error {
    Error::with(Code::DnodeNotExist, format_args!("dnode={name}"))
}
