//! The parts of every run: forming the cluster, expecting service during a fault, and recovering at the end.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use model::{Code, DnodeId, Error, Result};
use rand::RngExt as _;
use routing::{MNODE_GROUP, MetadataChange};
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::ensure;
use crate::faults::{Fault, Faults};
use crate::oracle::Violation;
use crate::schema::{self, Kind, METER, Wal};

const POLL: Duration = Duration::from_millis(50);
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a connected majority may take to serve again.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// A node that takes longer to write to and read every group does not serve.
const PROBE_MAX: Duration = Duration::from_secs(3);
/// It covers the longest pause between two attempts to restore a replica.
const RECOVERY_MAX: Duration = Duration::from_mins(2);

pub async fn wait_until(what: &str, condition: impl Fn() -> bool) -> Result<()> {
    let deadline = Instant::now() + WAIT_MAX;
    while !condition() {
        ensure(Instant::now() < deadline, what)?;
        sleep(POLL).await;
    }
    Ok(())
}

/// Starts the nodes in the order of their ids, and creates the database.
pub async fn set_up(cluster: &Arc<Cluster>, wal: Wal) -> Result<()> {
    for dnode in DNODES {
        cluster.power_on(dnode, &DNODES[..1]);
        wait_until("the node joins", || cluster.node(dnode).is_some()).await?;
    }
    let voters = || cluster.leader(MNODE_GROUP)?.status(MNODE_GROUP).map(|status| status.voters.len());
    let client = Client::on(cluster, DNODES[0])?;
    let are_online = || DNODES.into_iter().all(|dnode| client.node.components.cluster.is_online(dnode));
    wait_until("three mnodes vote", || voters() == Some(3) && are_online()).await?;
    client
        .execute("CREATE DATABASE", MetadataChange::CreateDatabase(Box::new(schema::database(wal))))
        .await?;
    client.execute("CREATE STABLE", MetadataChange::CreateStable(schema::stable(METER.into(), None))).await?;
    wait_until("all replicas open", || cluster.is_whole()).await
}

/// Writes to and reads every group through one node.
async fn probe(cluster: &Arc<Cluster>, dnode: DnodeId) -> Result<()> {
    let client = Client::on(cluster, dnode)?;
    let mut targets = vec![(Kind::Stable, client.next_slot())];
    for &vgroup in &client.layout()?.vgroups {
        targets.push((Kind::Row, client.next_slot_in(vgroup)?));
    }
    let client = &client;
    let write_and_read = |(kind, number)| async move {
        client.write(kind, number).await?;
        client.read(kind, number).await
    };
    let probes = timeout(PROBE_MAX, try_join_all(targets.into_iter().map(write_and_read))).await;
    probes.map_err(|_| Error::text(Code::OutcomeUnknown, "no answer in time"))?.map(drop)
}

/// Waits until all nodes serve, except perhaps one of those that `fault` involves.
pub async fn expect_service(cluster: &Arc<Cluster>, fault: Fault) {
    let (deadline, suspects) = (Instant::now() + OUTAGE_MAX, fault.suspects());
    loop {
        let outcomes = DNODES.into_iter().zip(join_all(DNODES.map(|dnode| probe(cluster, dnode))).await);
        let failures = Vec::from_iter(outcomes.filter_map(|(dnode, outcome)| Some((dnode, outcome.err()?))));
        match &failures[..] {
            [] => return,
            [(dnode, _)] if suspects.contains(dnode) => return,
            _ if Instant::now() > deadline => return cluster.report(Violation::NotServed(failures)),
            _ => sleep(Duration::from_millis(500)).await,
        }
    }
}

/// One fault of a whole cluster, sometimes during a split, that lasts until the majority has served.
pub async fn lasting_fault(faults: &mut Faults) -> Result<()> {
    let (fault, vgroup) = (faults.choose_single(), faults.choose_vgroup());
    let (with_split, lead_ms) = (faults.random.random_ratio(1, 3), faults.random.random_range(0..100));
    if with_split {
        faults.inject(Fault::Split(vgroup)).await;
        sleep(Duration::from_millis(lead_ms)).await;
    }
    faults.inject(fault).await;
    sleep(Duration::from_millis(faults.random.random_range(2_000..6_000))).await;
    expect_service(&faults.cluster, fault).await;
    faults.inject(Fault::Heal).await;
    sleep(Duration::from_secs(1)).await;
    let cluster = Arc::clone(&faults.cluster);
    wait_until("the cluster is whole again", move || cluster.is_whole()).await
}

/// Faults that overlap and follow each other quickly.
pub async fn storm(faults: &mut Faults, count: usize) {
    for _ in 0..count {
        let fault = faults.choose_any();
        faults.inject(fault).await;
        sleep(Duration::from_millis(faults.random.random_range(50..3_500))).await;
    }
}

/// Ends all faults, and waits until every node serves and the replicas of every group are equal.
pub async fn recover(faults: &mut Faults) {
    faults.inject(Fault::Heal).await;
    let (cluster, deadline) = (&faults.cluster, Instant::now() + RECOVERY_MAX);
    while let Err(error) = check_recovered(cluster).await {
        if Instant::now() > deadline {
            return cluster.report(Violation::NoRecovery(format!("{error}{}", describe(cluster))));
        }
        tracing::debug!(%error, "not recovered yet");
        sleep(Duration::from_millis(500)).await;
    }
}

async fn check_recovered(cluster: &Arc<Cluster>) -> Result<()> {
    ensure(cluster.is_whole(), "the cluster is whole")?;
    let leader = cluster.leader(MNODE_GROUP).ok_or_else(|| Error::not_leader(MNODE_GROUP, None))?;
    let client = Client::new(cluster, leader);
    client.restore_keep().await?;
    try_join_all(DNODES.map(|dnode| probe(cluster, dnode))).await?;
    for &vgroup in &client.layout()?.vgroups {
        let replicas = client.read_replicas(vgroup).await?;
        client.check(vgroup).await?;
        ensure(replicas.len() == 3 && replicas.iter().all(|rows| *rows == replicas[0]), "equal vnodes")?;
    }
    let stables = client.read_stables().await?;
    ensure(cluster.nodes().iter().all(|node| schema::stables(&node.metadata()) == stables), "equal metadata")
}

/// The placement and the state of every replica.
pub fn describe(cluster: &Cluster) -> String {
    let mut groups = vec![(MNODE_GROUP, String::new())];
    for (vgroup, placement) in cluster.metadata().iter().flat_map(|metadata| metadata.placements()) {
        let mnode::Placement { replicas, target, creating, .. } = placement;
        groups.push((vgroup.0, format!("replicas={replicas:?} target={target:?} creating={creating}")));
    }
    let describe_group = |(group, placement): (u32, String)| {
        let statuses = DNODES.map(|dnode| (dnode, cluster.node(dnode).map(|node| node.status(group))));
        let lines = statuses.map(|(dnode, status)| format!("\n  dnode {dnode}: {status:?}"));
        format!("\ngroup {group} {placement}{}", lines.concat())
    };
    groups.into_iter().map(describe_group).collect()
}

/// Watches the terms, and returns at the first violation.
pub async fn until_violation(cluster: &Cluster) {
    while cluster.oracle.lock().violation.is_none() {
        let vgroups =
            cluster.metadata().map(|metadata| Vec::from_iter(metadata.placements().map(|(id, _)| id.0)));
        for group in vgroups.into_iter().flatten().chain([MNODE_GROUP]) {
            for (term, node) in cluster.leaders(group) {
                cluster.oracle.lock().note_leader(group, term, node.boot.dnode);
            }
        }
        sleep(2 * POLL).await;
    }
}
