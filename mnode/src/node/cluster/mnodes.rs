//! Keeps the cluster at three mnodes, and warns while it has fewer.

use std::time::Duration;

use model::{DnodeId, Result};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::node::Inner;
use crate::state::{ClusterCommand, MNODES_DEFAULT, MnodeState};

/// How long a new cluster may wait for its third dnode without a warning.
const FORMING_TIME: Duration = Duration::from_mins(1);
const WARNING_INTERVAL: Duration = Duration::from_mins(10);

impl Inner {
    pub(super) async fn add_missing_mnodes(&self) -> Result<()> {
        let (mnodes, available) = self.view(|view| (view.state.mnodes(), Vec::from_iter(view.available())));
        // Read after the state, so that it has the DROP MNODE that left the gap.
        let dnodes = self.machine.read().history.mnodes_to_add(&mnodes, &available, self.clock.now_ns());
        if dnodes.is_empty() {
            return Ok(());
        }
        info!(?dnodes, "promoting dnodes to mnodes");
        self.submit_cluster(ClusterCommand::AddMnodes { dnodes }).await
    }

    pub(super) fn is_replacement(&self, dnode: DnodeId) -> bool {
        self.machine.read().history.is_replacement(dnode)
    }
}

/// When the next warning is due, while a cluster of several dnodes has too few mnodes.
#[derive(Default)]
pub(super) struct Shortage(Option<Instant>);

impl Shortage {
    pub(super) fn warn_if_due(&mut self, state: &MnodeState) {
        let (mnodes, dnodes, now) = (state.mnodes().len(), state.dnodes().count(), Instant::now());
        if mnodes >= MNODES_DEFAULT || dnodes < 2 {
            self.0 = None;
            return;
        }
        let due = self.0.get_or_insert(if state.mnodes_formed() { now } else { now + FORMING_TIME });
        if now >= *due {
            *due = now + WARNING_INTERVAL;
            let hint =
                "have three dnodes online; the cluster then adds the mnodes, or CREATE MNODE does at once";
            warn!(
                mnodes,
                dnodes, hint, "fewer than three mnodes, so the loss of one stops consumers and DDL"
            );
        }
    }
}
