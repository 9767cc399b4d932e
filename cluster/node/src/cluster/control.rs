//! Takes the mnode's orders to the nodes that lead or hold a vgroup.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use mnode::{FinalState, GroupKey, IdleGroup, OwnerChange, StableDdl, TopicDdl, VnodeControl};
use model::{
    ClusterLevel, Code, DatabaseInfo, DnodeId, Epoch, Error, Origin, Release, Result, TopicId, TypeCheck,
    Version, VgroupId,
};
use routing::ClusterView as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wal::Watermark;

use super::host::{Host, HostRequest};
use super::mnode::ClusterMnode;
use super::rebuild::has_no_copy;
use super::verification::{StoreOutage, has_whole, require_whole, to_verify};
use super::wire::{PeerHandler, Service, decode, encode};
use crate::local::control::{group_keys, idle_groups, owner_order, stable_order, topic_order};

/// What a vgroup's leader is asked. Each may be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Order {
    Ready,
    TransferLeader(DnodeId),
    SetReplicas(Vec<DnodeId>),
    Seal,
    IsDrained,
    HasBacklog(TopicId, String),
    /// An order that could undo a newer one if it arrived late, so it is sent with the mnode's version.
    Fenced(Box<vnode::Order>),
    FinalState,
    /// Sent with the mnode's version too, so that no late order can give a forgotten group an owner.
    ForgetGroups(Vec<(TopicId, String, Epoch)>),
    EmptyGroups(Vec<(TopicId, String, Epoch)>),
    ShowsRecords(TopicId),
}

/// The leader's side.
#[derive(Debug)]
pub(super) struct ControlService(pub Host);

impl PeerHandler for ControlService {
    fn call(&self, _from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let (vgroup, order, issued_at) = decode(&body)?;
            execute(&self.0, vgroup, &order, issued_at).await
        })
    }
}

async fn execute(host: &Host, vgroup: VgroupId, order: &Order, issued_at: Option<Version>) -> Result<Bytes> {
    let Host { peers, vnodes, .. } = host;
    match order {
        Order::Ready => encode(&vnodes.ready(vgroup).await?),
        Order::TransferLeader(to) => encode(&vnodes.transfer_leader(vgroup, *to).await?),
        Order::SetReplicas(target) => {
            // Before the vgroup is locked, because a repair needs that lock.
            verify_move(host, vgroup, target).await?;
            let catch_up = async {
                ClusterMnode::new(Arc::clone(peers), peers.mnode.clone()).read_barrier().await?;
                Ok(vnodes.lock(vgroup).await)
            };
            let serving_term = || vnodes.get(vgroup)?.serving_term();
            let is_planned = || {
                peers
                    .metadata()
                    .placement(vgroup)
                    .is_some_and(|placement| placement.target.as_ref() == Some(target))
            };
            let _changing = confirm_move(vgroup, serving_term, catch_up, is_planned).await?;
            vnodes.set_replicas(vgroup, target).await?;
            host.verifications.forget(vgroup);
            encode(&())
        }
        Order::Seal => encode(&vnodes.get(vgroup)?.seal().await?),
        Order::IsDrained => encode(&vnodes.is_drained(vgroup).await?),
        Order::FinalState => encode(&vnodes.final_state(vgroup).await?),
        Order::HasBacklog(topic, group) => encode(&vnodes.has_backlog(vgroup, *topic, group).await?),
        Order::ShowsRecords(topic) => encode(&vnodes.shows_records(vgroup, *topic).await?),
        Order::Fenced(order) => encode(&vnodes.carry_out(vgroup, (**order).clone(), issued_at).await?),
        Order::EmptyGroups(groups) => encode(&vnodes.get(vgroup)?.empty_groups(groups).await?),
        Order::ForgetGroups(groups) => encode(&vnodes.get(vgroup)?.forget_groups(groups, issued_at).await?),
    }
}

/// Fails until the replicas that stay are known to be whole, because those that leave may hold the only good copy.
async fn verify_move(host: &Host, vgroup: VgroupId, target: &[DnodeId]) -> Result<()> {
    let Host { peers, vnodes, .. } = host;
    let vnode = vnodes.get(vgroup)?;
    vnode.serving_term()?;
    // The caller's metadata has been awaited, so it has the move unless that has ended.
    let metadata = peers.metadata();
    let placement = metadata.placement(vgroup);
    let Some(placement) = placement.filter(|placement| placement.target.as_deref() == Some(target)) else {
        return Err(Error::text(
            Code::Conflict,
            format!("the move has ended or has a new target: vgroup={vgroup}"),
        ));
    };
    let is_online = |dnode: DnodeId| dnode == peers.id() || peers.network.is_reachable(dnode);
    // An abandoned move may have left a voter that the placement does not list, and that is deleted too.
    let voters = vnode.status().borrow().voters.clone();
    let mut replicas = voters.clone();
    replicas.retain(|dnode| !target.contains(dnode) && !placement.replicas.contains(dnode));
    replicas.extend(&placement.replicas);
    // The target of an abandoned move may never have got a copy. Waiting would keep the move of a damaged vgroup pending.
    let is_abandoned = |dnode: &DnodeId| !target.contains(dnode) && !voters.contains(dnode);
    if replicas.iter().any(is_abandoned) {
        let reports = host.reports().await;
        replicas.retain(|dnode| !(is_abandoned(dnode) && has_no_copy(*dnode, vgroup.0, &reports)));
    }
    let dnodes = to_verify(peers.id(), &replicas, target, is_online);
    let outage = StoreOutage::of_move(&replicas, target, is_online);
    require_whole(&host.verdicts(vgroup, &dnodes, target, outage).await?)
}

/// Fails unless each child is whole on one of the replicas that have `forked`.
async fn verify_children(host: &Host, children: [VgroupId; 2], forked: &[DnodeId]) -> Result<()> {
    for child in children {
        // Each round waits for the running scrubs.
        while !has_whole(&host.verdicts(child, forked, forked, StoreOutage::Proceed).await?)? {}
    }
    Ok(())
}

/// A late order from a deposed mnode leader could move the voters to a node that deletes its replica. The check needs current
/// metadata, because a new leader of the vgroup may not have heard of the move that replaced it. Returns what `catch_up` gives.
async fn confirm_move<T>(
    vgroup: VgroupId,
    serving_term: impl Fn() -> Result<u64>,
    catch_up: impl Future<Output = Result<T>>,
    is_planned: impl FnOnce() -> bool,
) -> Result<T> {
    let term = serving_term()?;
    let caught_up = catch_up.await?;
    // Another leader may have carried out a later move meanwhile.
    if serving_term()? != term {
        return Err(Error::not_leader(vgroup.0, None));
    }
    if !is_planned() {
        return Err(Error::text(
            Code::Conflict,
            format!("the move has ended or has a new target: vgroup={vgroup}"),
        ));
    }
    Ok(caught_up)
}

/// The version that this node's mnode replica has applied. Fails unless it leads, because its orders are then outdated.
fn version_as_leader(host: &Host) -> Result<Version> {
    let leading = host.peers.mnode.get().ok().and_then(|mnode| {
        let applied = mnode.positions().applied;
        let serving_term = mnode.status().borrow().serving_term;
        serving_term.map(|_| applied)
    });
    leading.ok_or_else(|| Error::text(Code::OutcomeUnknown, "this node no longer leads the mnode"))
}

/// The mnode's side. The host is set once the mnode is open, because it needs the metadata.
#[derive(Debug, Default)]
pub(super) struct ClusterControl(pub OnceLock<Host>);

impl ClusterControl {
    fn host(&self) -> Result<&Host> {
        self.0.get().ok_or_else(|| Error::internal("the mnode called a vnode before it was started"))
    }

    async fn order<T: DeserializeOwned>(&self, vgroup: VgroupId, order: Order) -> Result<T> {
        let (host, order) = (self.host()?, &order);
        let peers = &host.peers;
        peers.await_metadata(peers.metadata_version()).await?;
        let attempt = |dnode| async move {
            let is_fenced = matches!(order, Order::Fenced(_) | Order::ForgetGroups(_));
            let issued_at = match is_fenced.then(|| version_as_leader(host)).transpose() {
                Ok(issued_at) => issued_at,
                // The inner error is not retried.
                Err(deposed) => return Ok(Err(deposed)),
            };
            if dnode == peers.id() {
                return execute(host, vgroup, order, issued_at).await.map(Ok);
            }
            peers.call(dnode, Service::Control, encode(&(vgroup, order, issued_at))?).await.map(Ok)
        };
        decode(&peers.on_leader(vgroup.0, attempt).await??)
    }

    /// Succeeds if a majority does, and returns those nodes. The others download their replicas later.
    async fn ask_replicas(&self, replicas: &[DnodeId], request: HostRequest) -> Result<Vec<DnodeId>> {
        let host = self.host()?;
        let replies = join_all(replicas.iter().map(|dnode| host.ask(*dnode, request.clone()))).await;
        let succeeded = replicas.iter().zip(&replies).filter(|(_, reply)| reply.is_ok());
        let succeeded = Vec::from_iter(succeeded.map(|(dnode, _)| *dnode));
        let errors = Vec::from_iter(replies.into_iter().filter_map(Result::err));
        let has_majority = errors.len() * 2 < replicas.len();
        match errors.into_iter().next() {
            Some(error) if !has_majority && error.code() == Code::Unreachable => {
                Err(Error::with(Code::DnodeOffline, error.message()))
            }
            Some(error) if !has_majority => Err(error),
            _ => Ok(succeeded),
        }
    }
}

impl VnodeControl for ClusterControl {
    fn ready(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.order(vgroup, Order::Ready).await })
    }

    fn applied(&self, vgroup: VgroupId) -> Option<Arc<Watermark>> {
        self.0.get()?.vnodes.applied(vgroup)
    }

    fn is_online(&self, dnode: DnodeId) -> bool {
        self.0.get().is_some_and(|host| host.peers.network.is_reachable(dnode))
    }

    fn may_lead(&self, dnode: DnodeId) -> bool {
        self.0.get().is_some_and(|host| host.peers.network.may_lead(dnode))
    }

    fn is_stalled(&self, dnode: DnodeId) -> bool {
        self.0.get().is_some_and(|host| host.peers.network.disk_stall(dnode).is_some())
    }

    fn release_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<Release>> {
        Box::pin(async move { self.host()?.release_of(dnode).await })
    }

    fn raise_format(&self, dnode: DnodeId, level: ClusterLevel) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.host()?.ask_now(dnode, HostRequest::RaiseFormat(level.number())).await.map(drop)
        })
    }

    fn leader(&self, vgroup: VgroupId) -> BoxFuture<'_, Option<DnodeId>> {
        Box::pin(async move { self.0.get()?.peers.network.leader_of(vgroup.0) })
    }

    fn transfer_leader(&self, vgroup: VgroupId, to: DnodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.order(vgroup, Order::TransferLeader(to)).await })
    }

    fn set_replicas<'a>(&'a self, vgroup: VgroupId, target: &'a [DnodeId]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.order(vgroup, Order::SetReplicas(target.to_vec())).await })
    }

    fn create_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let request =
                HostRequest::Create { database: Arc::clone(database), vgroup, voters: replicas.to_vec() };
            self.ask_replicas(replicas, request).await.map(drop)
        })
    }

    /// Each node takes the options from its own copy of the metadata.
    fn alter_vnode<'a>(
        &'a self,
        _database: &'a Arc<DatabaseInfo>,
        _vgroup: VgroupId,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { Ok(()) })
    }

    /// Each node deletes its replica when its copy of the metadata shows the drop, so an offline one does it later.
    fn drop_vnode(&self, _vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { Ok(()) })
    }

    fn split_vnode<'a>(
        &'a self,
        database_after: &'a Arc<DatabaseInfo>,
        parent: VgroupId,
        children: [VgroupId; 2],
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let sealed_at: Version = self.order(parent, Order::Seal).await?;
            let (database, voters) = (Arc::clone(database_after), replicas.to_vec());
            let fork = HostRequest::Fork { database, parent, sealed_at, children, voters };
            let forked = self.ask_replicas(replicas, fork).await?;
            // A fork keeps the parent's files. A replica that has not forked deletes them, and may hold the only good copy.
            if forked.len() < replicas.len() {
                verify_children(self.host()?, children, &forked).await?;
            }
            Ok(())
        })
    }

    fn is_drained(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.order(vgroup, Order::IsDrained).await })
    }

    fn final_state(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<FinalState>> {
        Box::pin(async move { self.order(vgroup, Order::FinalState).await })
    }

    fn shows_records(&self, vgroup: VgroupId, topic: TopicId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.order(vgroup, Order::ShowsRecords(topic)).await })
    }

    fn has_backlog<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { self.order(vgroup, Order::HasBacklog(topic, group.to_owned())).await })
    }

    fn apply_stable<'a>(
        &'a self,
        vgroup: VgroupId,
        ddl: &'a StableDdl,
        origin: Origin,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.order(vgroup, Order::Fenced(Box::new(stable_order(ddl, origin)))).await })
    }

    fn publish_metadata(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let peers = &self.host()?.peers;
            if !peers.publish_metadata().await.is_empty() {
                peers.await_earlier_leases().await;
            }
            Ok(())
        })
    }

    fn guard_types<'a>(&'a self, vgroup: VgroupId, checks: &'a [TypeCheck]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.order(vgroup, Order::Fenced(Box::new(vnode::Order::GuardTypes(checks.to_vec())))).await
        })
    }

    fn apply_topic<'a>(&'a self, vgroup: VgroupId, ddl: &'a TopicDdl) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.order(vgroup, Order::Fenced(Box::new(topic_order(ddl)))).await })
    }

    fn drop_group<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.order(vgroup, Order::Fenced(Box::new(vnode::Order::DropGroup(topic, group.to_owned()))))
                .await
        })
    }

    fn empty_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(
            async move { self.order(vgroup, Order::EmptyGroups(idle_groups(groups))).await.map(group_keys) },
        )
    }

    fn forget_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(
            async move { self.order(vgroup, Order::ForgetGroups(idle_groups(groups))).await.map(group_keys) },
        )
    }

    fn set_owner<'a>(&'a self, vgroup: VgroupId, change: &'a OwnerChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.order(vgroup, Order::Fenced(Box::new(owner_order(change)))).await })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_move_is_checked_against_current_metadata_within_one_term() {
        for (barrier, term_after, is_planned_after, expected) in [
            (Ok(()), 1, true, Ok(())),
            (Ok(()), 1, false, Err(Code::Conflict)),
            (Ok(()), 3, true, Err(Code::NotLeader)),
            (Err(Code::Unreachable), 1, true, Err(Code::Unreachable)),
        ] {
            let (term, is_planned) = (Cell::new(1_u64), Cell::new(true));
            let catch_up = async {
                term.set(term_after);
                is_planned.set(is_planned_after);
                barrier.map_err(Error::of)
            };
            let confirmed = confirm_move(VgroupId(2), || Ok(term.get()), catch_up, || is_planned.get()).await;
            assert_eq!(confirmed.map_err(|error| error.code()), expected);
        }
    }
}
