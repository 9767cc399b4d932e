//! Answers the calls about a state table while this node leads its vgroup.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Result, VgroupId};
use routing::{LeaderHandler, LeaderService};

use crate::alarms::Alarms;
use crate::held::HeldMessages;
use crate::service::{AlertStatus, RuleState};
use crate::state::{Header, Kind, Writer, malformed};

/// This node's writers of alarms and held messages. It answers calls until it is dropped.
pub struct StateLeader {
    rules: Arc<RuleState>,
    alarms: Writer<Alarms>,
    held: Writer<HeldMessages>,
}

impl StateLeader {
    /// Makes itself this node's handler of calls about rule state.
    #[must_use]
    pub fn register(rules: Arc<RuleState>) -> Arc<Self> {
        let leader = Arc::new(Self { rules, alarms: Writer::new(), held: Writer::new() });
        leader.rules.leaders.set_handler(LeaderService::RuleState, Arc::<Self>::downgrade(&leader));
        leader
    }
}

#[async_trait]
impl LeaderHandler for StateLeader {
    async fn answer(&self, vgroup: VgroupId, request: Bytes) -> Result<Bytes> {
        let (Header { kind, attempt }, operations) =
            postcard::take_from_bytes(&request).map_err(malformed)?;
        match kind {
            Kind::Alarms => self.alarms.call(&self.rules, vgroup, attempt, operations).await,
            Kind::Held => self.held.call(&self.rules, vgroup, attempt, operations).await,
            Kind::Alerts => {
                self.rules.leaders.confirm(vgroup).await?;
                AlertStatus::encode_all(&self.rules.alert_statuses.lock()).map(Bytes::from)
            }
        }
    }
}

impl fmt::Debug for StateLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateLeader").finish_non_exhaustive()
    }
}
