//! DROP VGROUP: replaces a vgroup whose only replica is lost by an empty one. Its dnode stays, so the other vgroups there need
//! no spare dnode.

use model::{Code, DnodeId, Error, Result, VgroupId};

use super::view::not_enough_dnodes;
use super::wait::Progress;
use crate::node::Inner;
use crate::state::{ChangeId, ClusterCommand, Command};

impl Inner {
    pub(super) async fn drop_vgroup(&self, change: Option<ChangeId>, vgroup: VgroupId) -> Result<()> {
        let begin = async {
            self.require_lost(vgroup).await?;
            let host = self.view(|view| view.planner().place(1)).and_then(|hosts| hosts.first().copied());
            let host = host.ok_or_else(|| not_enough_dnodes(1, 0))?;
            self.submit_as(change, Command::Cluster(ClusterCommand::AbandonVgroup { vgroup, host })).await
        };
        self.once(change, Box::pin(begin)).await?;
        self.wait_until(
            |view| if view.state.is_being_replaced(vgroup) { Progress::Running } else { Progress::Done },
        )
        .await
    }

    async fn require_lost(&self, vgroup: VgroupId) -> Result<()> {
        let replicas: Vec<DnodeId> = self
            .read(|state| state.catalog().vgroup_database(vgroup).map(|_| state.replicas(vgroup).to_vec()))?;
        let &[dnode] = replicas.as_slice() else {
            return Err(Error::with(
                Code::InvalidPlacement,
                format_args!("vgroup={vgroup} has several replicas"),
            )
            .hint("start its dnodes, recover it from a surviving replica, or drop its database"));
        };
        if self.lost_with(dnode).await.contains(&vgroup) {
            return Ok(());
        }
        let detail = format!("vgroup={vgroup} is available, or is already being replaced or moved");
        Err(Error::with(Code::InvalidPlacement, detail)
            .hint("see SHOW VGROUPS and SHOW TRANSACTIONS; DROP DAMAGED FILE gives up a single data file"))
    }
}
