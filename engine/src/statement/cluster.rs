//! Statements on dnodes, mnodes and the placement of vgroups. The mnode authorizes and runs them.

use futures::future::BoxFuture;
use mnode::{ClusterChange, DnodeRef};
use model::Result;
use query::ast::{ClusterStatement, DnodeName, DropMode};
use routing::MetadataChange;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

impl Engine {
    pub(super) fn change_cluster<'a>(
        &'a self,
        session: &'a Session,
        statement: ClusterStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let may_drop_mnode =
                matches!(statement, ClusterStatement::DropMnode(_) | ClusterStatement::DropDnode(..));
            let offline =
                Vec::from_iter(self.dnodes().into_iter().filter(|dnode| !self.cluster.is_online(dnode.id)));
            self.change_metadata(session, MetadataChange::Cluster(change(statement))).await?;
            let dropped = offline.iter().filter(|dnode| self.metadata().dnode(dnode.id).is_none());
            let mut notes = Vec::from_iter(dropped.map(|dnode| {
                format!(
                    "dnode {} was unreachable: stop its process and disable its restart, or it may go on \
                     acknowledging writes that are lost",
                    dnode.id
                )
            }));
            notes.extend(self.mnode_warning().filter(|_| may_drop_mnode));
            Ok(if notes.is_empty() { Outcome::Done } else { Outcome::Noted(notes.join("; ")) })
        })
    }

    fn mnode_warning(&self) -> Option<String> {
        let dnodes = self.dnodes();
        let mnodes = dnodes.iter().filter(|dnode| dnode.is_mnode).count();
        (mnodes < 3 && dnodes.len() > 1).then(|| {
            format!(
                "the cluster has {mnodes} of 3 mnodes, so the loss of one stops consumers and DDL; with three \
                 dnodes online it adds the others, or CREATE MNODE does at once"
            )
        })
    }
}

fn change(statement: ClusterStatement) -> ClusterChange {
    match statement {
        ClusterStatement::CreateDnode(endpoint) => ClusterChange::CreateDnode { endpoint },
        ClusterStatement::DropDnode(name, mode) => ClusterChange::DropDnode {
            dnode: match name {
                DnodeName::Id(id) => DnodeRef::Id(id),
                DnodeName::Endpoint(endpoint) => DnodeRef::Endpoint(endpoint),
            },
            force: mode != DropMode::Drain,
            allow_data_loss: mode == DropMode::Unsafe,
        },
        ClusterStatement::CreateMnode(dnode) => ClusterChange::CreateMnode(dnode),
        ClusterStatement::DropMnode(dnode) => ClusterChange::DropMnode(dnode),
        ClusterStatement::Redistribute(vgroup, dnodes) => ClusterChange::Redistribute { vgroup, dnodes },
        ClusterStatement::BalanceVgroups => ClusterChange::BalanceVgroups,
        ClusterStatement::BalanceLeaders { vgroup, database } => {
            ClusterChange::BalanceLeaders { vgroup, database }
        }
        ClusterStatement::SplitVgroup(vgroup) => ClusterChange::SplitVgroup(vgroup),
        ClusterStatement::DropVgroup(vgroup) => ClusterChange::DropVgroup(vgroup),
        ClusterStatement::KillTransaction(id) => ClusterChange::KillTransaction(id),
        ClusterStatement::FinalizeUpgrade => ClusterChange::FinalizeUpgrade,
    }
}
