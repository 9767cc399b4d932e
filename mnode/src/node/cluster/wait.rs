//! How a statement waits for the work that it has recorded.

use std::time::Duration;

use model::{Code, DnodeId, Error, Result, VgroupId};
use tokio::time::{Instant, sleep};

use super::view::View;
use super::{POLL, moves};
use crate::node::Inner;

/// How long a statement waits in all.
const WAIT_MAX: Duration = Duration::from_mins(5);
/// How long it waits for an offline dnode, which may only be restarting.
const OFFLINE_WAIT_MAX: Duration = Duration::from_secs(10);
const CONTINUES: &str = "the work continues in the background";

pub(super) enum Progress {
    Done,
    Running,
    /// It needs a dnode that is offline.
    Blocked(Error),
}

impl Progress {
    pub(super) fn offline(dnode: DnodeId) -> Self {
        let hint = format!("start that dnode, or remove it with DROP DNODE {dnode} FORCE");
        Self::Blocked(Error::with(Code::DnodeOffline, format_args!("dnode={dnode}")).hint(hint))
    }

    /// Of vgroups that must have their database's REPLICA, no replica on a leaving dnode, and no move left.
    pub(super) fn of_vgroups(view: &View<'_>, vgroups: impl IntoIterator<Item = VgroupId>) -> Self {
        let (state, leaving, available) = (view.state, view.leaving(), view.available().count());
        let placements = state.placements();
        let mut progress = Self::Done;
        for vgroup in vgroups {
            let Some(placement) = placements.get(&vgroup) else { continue };
            let replica = placement.database.options.replica;
            if let Some(pending) = state.move_of(vgroup) {
                match moves::blocker(view, vgroup, pending) {
                    Some(dnode) => return Self::offline(dnode),
                    None => progress = Self::Running,
                }
            } else if placement.replicas.len() != usize::from(replica)
                || placement.replicas.iter().any(|id| leaving.contains(id))
            {
                if available < usize::from(replica) {
                    return Self::Blocked(super::view::not_enough_dnodes(replica, available));
                }
                progress = Self::Running;
            }
        }
        progress
    }
}

impl Inner {
    /// Follows this node's copy of the state, so the wait outlasts a change of leader.
    pub(super) async fn wait_until(&self, progress: impl Fn(&View<'_>) -> Progress) -> Result<()> {
        let mut changes = self.notices.changes();
        let began = Instant::now();
        let mut unblocked = began;
        loop {
            changes.mark_unchanged();
            match self.view(&progress) {
                Progress::Done => return Ok(()),
                Progress::Running => unblocked = Instant::now(),
                Progress::Blocked(error) if unblocked.elapsed() >= OFFLINE_WAIT_MAX => {
                    return Err(error.about(format_args!("({CONTINUES})")));
                }
                Progress::Blocked(_) => {}
            }
            if began.elapsed() >= WAIT_MAX {
                let text = format!("the statement has not finished after {} s", WAIT_MAX.as_secs());
                return Err(Error::text(Code::Conflict, text)
                    .hint(format!("{CONTINUES}: SHOW TRANSACTIONS lists what is left")));
            }
            if self.is_stopping().is_err() {
                return Err(Error::with(
                    Code::OutcomeUnknown,
                    "the mnode closed before the statement finished",
                )
                .hint(format!("{CONTINUES}: SHOW TRANSACTIONS lists what is left")));
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep(POLL) => {}
            }
        }
    }
}
