//! The messages that nodes keep for later, and the state of generators.

mod node;
mod table;

use model::rules::{Call, CallId, HeldCall, Reply, Request};
use model::{Error, Result};

pub(crate) use self::table::HeldMessages;
use crate::service::RuleState;

impl RuleState {
    /// Answers a [`Call::Held`]. A chain reaches only what its own nodes keep, so that needs no privilege.
    pub(crate) async fn held_call(&self, request: &Request, id: Option<CallId>) -> Result<Reply> {
        let (node, call) = match &request.call {
            Call::Held { node, call } if node.chain == request.chain => (*node, call),
            _ => return Err(Error::internal("not a call about the chain's held messages")),
        };
        if matches!(call, HeldCall::Hold { .. } | HeldCall::SaveState(_)) {
            self.ensure_state_table::<HeldMessages>().await?;
        }
        let reply = self.on_state_table_for::<HeldMessages>(&Some((node, call.clone())), id).await?;
        Ok(reply.unwrap_or(match call {
            HeldCall::Due { .. } => Reply::Held(Vec::new()),
            _ => Reply::Done,
        }))
    }

    /// Has the leader load the table and compare it with the chains, in case no node is left to call.
    pub(crate) async fn check_held_messages(&self) -> Result<()> {
        self.on_state_table::<HeldMessages>(&None).await.map(drop)
    }
}
