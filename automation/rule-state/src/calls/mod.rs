//! Executes a batch of calls from rule nodes.
//!
//! The calls are divided into sequences, which run concurrently. Within a sequence they take effect in order. Writes
//! are queued without waiting for each other, so the writer commits those of a batch together.

pub(crate) mod debug;
mod rpc;
mod sequence;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use engine::Session;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use mnode::Metadata;
use model::invariant::Invariant as _;
use model::rules::{AlarmCall, Call, CallId, Chain, HeldCall, NodeId, Originator, Reply, Request, Uuid};
use model::{Code, Error, Result};

use self::sequence::Sequence;
use crate::service::RuleState;

/// How long a node of a cluster waits to learn of a chain that an executor already has.
const CATALOG_WAIT: Duration = Duration::from_secs(1);

/// What the calls of one batch share.
struct Batch<'a> {
    rules: &'a RuleState,

    metadata: Arc<Metadata>,
    /// By chain.
    owners: BTreeMap<Uuid, Result<Owner>>,
    /// By position. Empty if the executor has sent none.
    ids: Vec<CallId>,
}

/// The user for whom a chain acts.
struct Owner {
    chain: Arc<Chain>,
    session: Session,
}

/// Identifies a sequence. Calls in different sequences cannot observe each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key<'a> {
    /// The database and name of a table.
    Table(&'a str, &'a str),
    Log(&'a str, &'a str),
    Alarm(&'a str, &'a str, &'a str),
    Held(NodeId, Option<(&'a str, &'a str)>),
    Debug,
    /// The position of a call that needs no order.
    Alone(usize),
}

impl<'a> Key<'a> {
    fn of(position: usize, call: &'a Call) -> Self {
        let names = |originator: &'a Originator| (originator.database.as_str(), originator.name.as_str());
        match call {
            Call::SaveTelemetry { originator, .. }
            | Call::SaveAttributes { originator, .. }
            | Call::DeleteAttributes { originator, .. }
            | Call::Latest { originator, .. }
            | Call::History { originator, .. } => Self::Table(&originator.database, &originator.name),
            Call::Device { database, name } => Self::Table(database, name),
            Call::Enqueue { queued, .. } => {
                Self::Log(&queued.message.originator.database, &queued.message.originator.name)
            }
            Call::Alarm(AlarmCall { originator, kind, .. }) => {
                Self::Alarm(&originator.database, &originator.name, kind)
            }
            Call::Held { node, call: HeldCall::Hold { queued, .. } } => {
                Self::Held(*node, Some(names(&queued.message.originator)))
            }
            Call::Held { node, .. } => Self::Held(*node, None),
            Call::Debug(_) => Self::Debug,
            Call::RpcRequest { .. } | Call::RpcReply { .. } => Self::Alone(position),
        }
    }
}

impl RuleState {
    /// Executes the calls of an executor's rule nodes, each with the privileges of its chain's owner, and returns their
    /// results in the same order. `ids` has one for each request, or is empty.
    ///
    /// # Errors
    /// [`Code::PermissionDenied`] unless an executor has opened the session.
    #[inline(never)]
    pub fn rule_calls<'a>(
        &'a self,
        session: &'a Session,
        requests: Vec<Request>,
        ids: Vec<CallId>,
    ) -> BoxFuture<'a, Result<Vec<Result<Reply>>>> {
        Box::pin(async move {
            if !session.is_executor() {
                return Err(Error::of(Code::PermissionDenied).hint("only executors run rule chains"));
            }
            let chains = BTreeSet::from_iter(requests.iter().map(|request| request.chain));
            let metadata = self.metadata_with(&chains).await;
            let owners = chains.into_iter().map(|id| (id, self.chain_owner(&metadata, id))).collect();
            let batch = Batch { rules: self, metadata, owners, ids };
            let mut sequences = divide(&batch, &requests)?;
            sequence::look_up_tables(&batch, &mut sequences).await;
            let mut running = FuturesUnordered::from_iter(sequences.into_iter().map(Sequence::run));
            let mut replies = Vec::with_capacity(requests.len());
            while let Some(finished) = running.next().await {
                replies.extend(finished);
            }
            replies.sort_unstable_by_key(|(position, _)| *position);
            Ok(replies.into_iter().map(|(_, reply)| reply).collect())
        })
    }

    /// The metadata, once it has these chains or the wait is over.
    async fn metadata_with(&self, chains: &BTreeSet<Uuid>) -> Arc<Metadata> {
        let has_all = |metadata: &Metadata| chains.iter().all(|id| metadata.rules().chain(*id).is_some());
        if !has_all(&self.engine.metadata()) && self.engine.is_clustered() {
            let mut cache = self.engine.cache().clone();
            let arrival = async {
                loop {
                    cache.take_change();
                    if has_all(&cache.metadata()) || cache.changed().await.is_err() {
                        break;
                    }
                }
            };
            // After that, the chain has been dropped.
            let _ = tokio::time::timeout(CATALOG_WAIT, arrival).await;
        }
        self.engine.metadata()
    }

    fn chain_owner(&self, metadata: &Metadata, id: Uuid) -> Result<Owner> {
        let chain = metadata.rules().chain(id);
        let chain = chain.ok_or_else(|| Error::with(Code::RuleNotExist, format_args!("chain={id}")))?;
        let user = metadata.user(&chain.owner).filter(|user| user.enable);
        let user =
            user.ok_or_else(|| Error::with(Code::UserDisabled, format_args!("owner={}", chain.owner)))?;
        Ok(Owner {
            chain: Arc::clone(chain),
            session: self.engine.owner_session(&chain.owner, user.credential_version),
        })
    }
}

fn divide<'a>(batch: &'a Batch<'a>, requests: &'a [Request]) -> Result<Vec<Sequence<'a>>> {
    let (mut sequences, mut indexes, mut previous) = (Vec::new(), HashMap::new(), None);
    for (position, request) in requests.iter().enumerate() {
        let key = Key::of(position, &request.call);
        let index = match previous {
            Some((same, index)) if same == key => index,
            _ => previous.insert((key, *indexes.entry(key).or_insert(sequences.len()))).1,
        };
        if index == sequences.len() {
            sequences.push(Sequence::new(batch));
        }
        sequences.get_mut(index).invariant("each key has a sequence")?.push(position, request);
    }
    Ok(sequences)
}
