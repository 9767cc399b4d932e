//! openraft's compile-time configuration, and the responder that it names.

use std::sync::Arc;

use model::Error;
use openraft::errors::ClientWriteError;
use openraft::impls::{BoxedErrorSource, ChangeMembers, EmptyNode, InlineBatch, leader_id_std};
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;

use crate::entry::{Command, Content, Entry, Proposed};
use crate::error::outcome_unknown;
use crate::runtime::Runtime;
use crate::types::{Membership, Vote, dnode};

/// Everything openraft wants to know at compile time. The standard leader id allows one leader per term, so a record
/// stores only its term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Command;
    type R = ();
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, u64>;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers<u64, EmptyNode>;
    type Payload = Content;
    type Entry = Entry;
    type AsyncRuntime = Runtime;
    type Responder<T: Send + 'static> = Refusal<T>;
    type Batch<T: Send + 'static> = InlineBatch<T>;
    type ErrorSource = BoxedErrorSource;
}

/// How openraft refuses a proposal. Success is answered where the record is applied (`machine`), which saves the way
/// back through openraft's core; if the core ends, dropping the last handle of the proposal is the answer.
pub(crate) struct Refusal<T> {
    group: u32,
    proposed: Arc<Proposed>,
    /// openraft wants a responder for any `T`, and uses it for write results only.
    error_of: fn(u32, T) -> Option<Error>,
}

impl Refusal<ClientWriteResult<TypeConfig>> {
    pub(crate) fn new(group: u32, proposed: Arc<Proposed>) -> Self {
        let error_of = |group, result: ClientWriteResult<TypeConfig>| match result.err()? {
            ClientWriteError::ForwardToLeader(to) => Some(Error::not_leader(group, to.leader_id.map(dnode))),
            // Truncated here, but another node may still commit it.
            _ => Some(outcome_unknown(group)),
        };
        Self { group, proposed, error_of }
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for Refusal<T> {
    fn on_complete(self, result: T) {
        if let Some(error) = (self.error_of)(self.group, result) {
            self.proposed.abandon(error);
        }
    }
}
