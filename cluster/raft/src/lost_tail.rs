//! How a replica with a [lost tail](crate::durable_end) learns from the others which of its lost records matter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::Result;
use tokio::time::Instant;

use crate::network::Network;
use crate::shared::Shared;
use crate::types::{LogId, dnode};
use crate::wire::{self, GroupRequest, Request, Voted};

const ASK_PAUSE: Duration = Duration::from_millis(300);
/// Longer than an election, and than nodes that start together need to connect.
const FIRST_WARNING: Duration = Duration::from_secs(10);
const WARNING_PERIOD: Duration = Duration::from_mins(1);

/// Runs until the replica has no lost tail.
pub(crate) async fn resolve(shared: Arc<Shared>, network: Arc<Network>) {
    let mut warn_at = Instant::now() + FIRST_WARNING;
    while shared.durable_end.lost_tail_end().is_some() {
        let silent = ask_voters(&shared, &network).await.unwrap_or_else(|error| {
            tracing::debug!(group = shared.group, %error, "cannot ask the other replicas for their logs");
            Vec::new()
        });
        if !silent.is_empty() && Instant::now() >= warn_at && shared.liveness.lock().leader().is_none() {
            tracing::warn!(group = shared.group, dnodes = ?silent, "group has no leader and waits for dnodes that may have the only copy of lost records; start them, or see the cluster manual on lost records");
            warn_at = Instant::now() + WARNING_PERIOD;
        }
        tokio::time::sleep(ASK_PAUSE).await;
    }
    tracing::info!(group = shared.group, "replica takes full part in elections again");
}

/// A leader's log has every committed record. Without a leader, a committed record is in the log of some other voter, or
/// no copy of it is left. One silent voter may be the one that has it, so all must answer or report that they have no log.
/// Returns the voters that it still waits for.
async fn ask_voters(shared: &Arc<Shared>, network: &Network) -> Result<Vec<u64>> {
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
            limit(shared, last).await?;
            return Ok(Vec::new());
        }
        ends.insert(node, last);
    }
    let is_silent = |node: &u64| !ends.contains_key(node) && !shared.durable_end.is_log_missing(*node);
    let silent: Vec<u64> = others.iter().copied().filter(is_silent).collect();
    if silent.is_empty() {
        limit(shared, ends.into_values().max().flatten()).await?;
    }
    Ok(silent)
}

async fn limit(shared: &Arc<Shared>, upto: Option<LogId>) -> Result<()> {
    shared.durable_end.limit_lost_tail(upto);
    let update = |shared: &Shared| {
        shared.update_durable_end();
        Ok(())
    };
    shared.blocking(update).await
}
