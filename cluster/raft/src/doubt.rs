//! How a replica [in doubt](crate::durable_end) learns from the others which of its lost records matter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::Result;

use crate::network::Network;
use crate::shared::Shared;
use crate::types::{LogId, dnode};
use crate::wire::{self, GroupRequest, Request, Voted};

const ASK_PAUSE: Duration = Duration::from_millis(300);

/// Runs until the doubt has ended.
pub(crate) async fn resolve(shared: Arc<Shared>, network: Arc<Network>) {
    while shared.durable_end.doubt().is_some() {
        if let Err(error) = ask_voters(&shared, &network).await {
            tracing::debug!(group = shared.group, %error, "cannot ask the other replicas for their logs");
        }
        tokio::time::sleep(ASK_PAUSE).await;
    }
    tracing::info!(group = shared.group, "replica takes full part in elections again");
}

/// A leader's log has every committed record. Without a leader, a committed record is in the log of some other voter, or
/// no copy of it is left. One silent voter may be the one that has it, so all must answer or report that they have no log.
async fn ask_voters(shared: &Arc<Shared>, network: &Network) -> Result<()> {
    // Every release refuses this vote without a change of state, and its answer says where its log ends.
    let request = Request::Group(shared.group, GroupRequest::Vote { term: 0, last: None });
    let message = wire::encode_request(&request, &[])?;
    let others: Vec<u64> = shared.members().voter_ids().filter(|id| *id != shared.node).collect();
    let ask = |node: u64| {
        let answer = network.call::<Voted>(dnode(node), message.clone());
        async move { (node, answer.await) }
    };
    let mut answers: FuturesUnordered<_> = others.iter().copied().map(ask).collect();
    let mut ends = BTreeMap::new();
    while let Some((node, answer)) = answers.next().await {
        let Ok(Voted { vote, last, .. }) = answer else { continue };
        let vote = vote.checked()?.leader_id;
        let last = wire::checked_id(last, vote.term)?;
        let leader = shared.liveness.lock().leader();
        if leader == Some(node) && vote.voted_for == node {
            return limit(shared, last).await;
        }
        ends.insert(node, last);
    }
    if others.iter().any(|node| !ends.contains_key(node) && !shared.durable_end.is_log_missing(*node)) {
        return Ok(());
    }
    limit(shared, ends.into_values().max().flatten()).await
}

async fn limit(shared: &Arc<Shared>, upto: Option<LogId>) -> Result<()> {
    shared.durable_end.limit_doubt(upto);
    let update = |shared: &Shared| {
        shared.update_durable_end();
        Ok(())
    };
    shared.blocking(update).await
}
