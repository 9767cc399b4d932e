//! Faults at the moments that random runs reach only now and then. Each ends with the checks of a recovery.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use mnode::{ClusterChange, StableSpec};
use model::{DnodeId, Error, Result, TableUid, VgroupId};
use routing::{MNODE_GROUP, MetadataChange};
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES, Node};
use crate::common::runtime::ensure;
use crate::faults::{Fault, Faults, YEAR_MS};
use crate::schema::{self, Kind, LONG_KEEP_MINUTES, METER, Wal};
use crate::workload::{create_and_look_up, delete_and_rewrite, short_keep, write_old_rows};
use crate::world::{expect_service, recover, set_up, wait_until};
use crate::{interfaces, run};

/// Longer than the interval at which a vnode applies KEEP.
const EXPIRY_TIME: Duration = Duration::from_secs(5);

/// A vgroup on the three mnodes, whose leader does not lead the mnode.
pub struct Cast {
    pub vgroup: VgroupId,
    pub mnode_leader: DnodeId,
    pub leader: DnodeId,
    /// It leads neither.
    pub follower: DnodeId,
}

async fn cast(faults: &mut Faults) -> Result<Cast> {
    let cluster = Arc::clone(&faults.cluster);
    let leader_of = |group| cluster.leader(group).map(|node| node.boot.dnode);
    let mnode_leader = leader_of(MNODE_GROUP).ok_or_else(|| Error::not_leader(MNODE_GROUP, None))?;
    let (metadata, mnodes) = (cluster.metadata().unwrap(), &DNODES[..3]);
    let is_on_mnodes = |replicas: &[DnodeId]| replicas.iter().all(|dnode| mnodes.contains(dnode));
    let vgroup = metadata.placements().find(|(_, placement)| is_on_mnodes(&placement.replicas)).unwrap().0;
    let mut others = mnodes.iter().copied().filter(|dnode| *dnode != mnode_leader);
    let (leader, follower) = others.next().zip(others.next()).unwrap();
    faults.inject(Fault::TransferLeader { group: vgroup.0, to: leader }).await;
    wait_until("the leadership moves", || leader_of(vgroup.0) == Some(leader)).await?;
    // The heartbeats tell the others.
    sleep(Duration::from_millis(500)).await;
    Ok(Cast { vgroup, mnode_leader, leader, follower })
}

/// The WAL is retained, so that no snapshot repairs a replica before it is checked.
pub fn play(scenario: impl AsyncFnOnce(&mut Faults, &Arc<Cluster>, Cast) -> Result<()>) {
    let outcome = run(0, None, async |faults: &mut Faults| {
        let cluster = Arc::clone(&faults.cluster);
        set_up(&cluster, Wal::Retained).await?;
        let cast = cast(faults).await?;
        scenario(faults, &cluster, cast).await?;
        recover(faults).await;
        Ok(())
    });
    assert!(outcome.violation.is_none(), "{outcome:?}");
}

#[test]
fn a_replica_that_misses_a_longer_keep_keeps_its_rows() {
    play(async |faults, cluster, Cast { vgroup, mnode_leader, follower, .. }| {
        let client = Client::on(cluster, mnode_leader)?;
        let ancient = write_old_rows(&client).await?;
        let (keep_minutes, expiry_ms) = short_keep(cluster.now_ms() + 10_000);
        client.shorten_keep(keep_minutes).await?;
        sleep(EXPIRY_TIME).await;

        faults.inject(Fault::Isolate(follower)).await;
        client.restore_keep().await?;
        ensure(cluster.now_ms() + 1_000 < expiry_ms, "KEEP is restored before the rows at the edge expire")?;
        sleep(Duration::from_millis((expiry_ms - cluster.now_ms()).cast_unsigned()) + EXPIRY_TIME).await;

        // What did expire is gone from every replica, and the longer KEEP does not bring it back.
        recover(faults).await;
        let replicas = client.read_replicas(vgroup).await?;
        let has_ancient = replicas.iter().flatten().any(|number| ancient.contains(number));
        ensure(replicas.len() == 3 && !has_ancient, "the ancient rows have expired")
    });
}

#[test]
fn a_clock_that_is_a_year_ahead_deletes_no_rows() {
    play(async |faults, cluster, Cast { leader, follower, .. }| {
        write_old_rows(&Client::on(cluster, leader)?).await?;
        for dnode in [follower, leader] {
            faults.inject(Fault::WrongClock { dnode, error_ms: YEAR_MS }).await;
            sleep(EXPIRY_TIME).await;
        }
        Ok(())
    });
}

#[test]
fn a_cluster_that_starts_a_year_ahead_deletes_no_rows() {
    play(async |faults, cluster, Cast { leader, .. }| {
        write_old_rows(&Client::on(cluster, leader)?).await?;
        for dnode in DNODES {
            faults.inject(Fault::PowerLoss(dnode)).await;
            cluster.set_clock_error(dnode, YEAR_MS);
        }
        DNODES.into_iter().for_each(|dnode| cluster.power_on(dnode, &DNODES));
        wait_until("the cluster starts", || cluster.is_whole()).await?;
        sleep(2 * EXPIRY_TIME).await;
        Ok(())
    });
}

#[test]
fn two_nodes_that_disagree_about_the_time_delete_no_rows() {
    play(async |faults, cluster, Cast { leader, follower, .. }| {
        write_old_rows(&Client::on(cluster, leader)?).await?;
        // The clocks of the nodes that are gone must not decide the dispute.
        for fault in [Fault::PowerLoss(follower), Fault::PowerLoss(DNODES[3])] {
            faults.inject(fault).await;
        }
        sleep(EXPIRY_TIME).await;
        faults.inject(Fault::WrongClock { dnode: leader, error_ms: YEAR_MS }).await;
        sleep(Duration::from_secs(1)).await;
        cluster.nodes().iter().for_each(|node| interfaces::confirm(&node.components.clock));
        sleep(EXPIRY_TIME).await;
        Ok(())
    });
}

/// The deletion reaches the leader, and its answer does not come back.
async fn lose_the_answer(faults: &mut Faults, kind: Kind, number: i64, nodes: [DnodeId; 3]) -> Result<()> {
    let [leader, deleter, observer] = nodes;
    let deleter = Client::on(&faults.cluster, deleter)?;
    // It also opens the connection.
    deleter.write(kind, number).await?;
    faults.inject(Fault::BreakDirection { from: leader, to: deleter.dnode() }).await;
    let heal = async {
        sleep(Duration::from_secs(4)).await;
        faults.inject(Fault::Heal).await;
    };
    join(delete_and_rewrite(&deleter, observer, kind, number), heal).await.0?;
    let now = deleter.cluster.oracle.lock().moment();
    ensure(deleter.cluster.oracle.lock().was_present(number + 1, now), "the slot is written again")
}

#[test]
fn a_resent_delete_spares_a_later_row() {
    play(async |faults, cluster, Cast { vgroup, mnode_leader, leader, follower }| {
        let number = Client::on(cluster, leader)?.next_slot_in(vgroup)?;
        lose_the_answer(faults, Kind::Row, number, [leader, follower, mnode_leader]).await
    });
}

#[test]
fn a_resent_drop_spares_a_later_super_table() {
    play(async |faults, cluster, Cast { mnode_leader, leader, .. }| {
        let number = Client::on(cluster, leader)?.next_slot();
        // The mnode's leader needs nothing from a node that leads no vgroup.
        let deleter = DNODES[3];
        for vgroup in Client::on(cluster, leader)?.layout()?.vgroups.clone() {
            faults.inject(Fault::TransferLeader { group: vgroup.0, to: mnode_leader }).await;
        }
        sleep(Duration::from_secs(1)).await;
        lose_the_answer(faults, Kind::Stable, number, [mnode_leader, deleter, leader]).await
    });
}

#[test]
fn a_connected_majority_serves_across_a_broken_link() {
    play(async |faults, cluster, Cast { mnode_leader, leader, .. }| {
        let fault = Fault::BreakLink(mnode_leader, leader);
        faults.inject(fault).await;
        // Now the vgroup's leader has older metadata than its callers.
        Client::on(cluster, mnode_leader)?.shorten_keep(LONG_KEEP_MINUTES - 1).await?;
        expect_service(cluster, fault).await;
        Ok(())
    });
}

#[test]
fn a_node_without_the_mnode_leader_denies_no_new_table() {
    play(async |faults, cluster, Cast { mnode_leader, .. }| {
        let client = Client::on(cluster, mnode_leader)?;
        for vgroup in client.layout()?.vgroups.clone() {
            faults.inject(Fault::TransferLeader { group: vgroup.0, to: mnode_leader }).await;
        }
        sleep(Duration::from_secs(1)).await;
        for fault in [Fault::BreakLink(mnode_leader, DNODES[3]), Fault::Isolate(DNODES[3])] {
            faults.inject(fault).await;
            create_and_look_up(client.clone()).await?;
        }
        Ok(())
    });
}

#[test]
fn a_node_with_a_lease_of_the_previous_mnode_leader_denies_no_new_table() {
    play(async |faults, cluster, Cast { follower, .. }| {
        // Too short for a relay, so the next leader does not see the last leases being granted.
        faults.inject(Fault::BreakLink(follower, DNODES[3])).await;
        sleep(Duration::from_millis(400)).await;
        faults.inject(Fault::Isolate(DNODES[3])).await;
        faults.inject(Fault::TransferLeader { group: MNODE_GROUP, to: follower }).await;
        let has_moved = || cluster.leader(MNODE_GROUP).is_some_and(|node| node.boot.dnode == follower);
        wait_until("the leadership moves", has_moved).await?;
        create_and_look_up(Client::on(cluster, follower)?).await
    });
}

#[test]
fn a_node_without_the_mnode_leader_uses_no_old_schema() {
    play(async |faults, cluster, Cast { vgroup, mnode_leader, follower, .. }| {
        let (client, reader) = (Client::on(cluster, mnode_leader)?, Client::on(cluster, follower)?);
        faults.inject(Fault::BreakLink(mnode_leader, follower)).await;
        client.add_column().await?;
        let number = client.next_slot_in(vgroup)?;
        client.write(Kind::Row, number).await?;
        // It may refuse or wait, and the oracle checks an answer.
        let _ = timeout(Duration::from_secs(10), reader.read(Kind::Row, number)).await;
        Ok(())
    });
}

/// Moves the leaderships of `dnode` to other nodes, so that DDL does not need it.
async fn move_leaders_from(faults: &mut Faults, dnode: DnodeId) -> Result<()> {
    let cluster = Arc::clone(&faults.cluster);
    let metadata = cluster.metadata().unwrap();
    for (vgroup, placement) in metadata.placements() {
        let is_led_elsewhere = || cluster.leader(vgroup.0).is_some_and(|node| node.boot.dnode != dnode);
        if !is_led_elsewhere() {
            let to = placement.replicas.iter().copied().find(|other| *other != dnode).unwrap();
            faults.inject(Fault::TransferLeader { group: vgroup.0, to }).await;
            wait_until("the leadership moves", is_led_elsewhere).await?;
        }
    }
    // The heartbeats tell the others.
    sleep(Duration::from_millis(500)).await;
    Ok(())
}

#[test]
fn a_node_with_a_lease_uses_no_old_schema_before_the_change_is_acknowledged() {
    play(async |faults, cluster, Cast { vgroup, mnode_leader, .. }| {
        let (writer, reader) = (Client::on(cluster, mnode_leader)?, Client::on(cluster, DNODES[3])?);
        move_leaders_from(faults, reader.dnode()).await?;
        wait_until("the reader has a lease", || !reader.cache().may_lack_schemas()).await?;
        let old = writer.schema_version()?;
        // The reader keeps its lease for a while, and gets no metadata until a relay takes over.
        faults.inject(Fault::BreakLink(mnode_leader, reader.dnode())).await;
        let write_and_read = async {
            let changed = async {
                while writer.schema_version().is_ok_and(|version| version == old) {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            ensure(timeout(Duration::from_secs(20), changed).await.is_ok(), "the writer has the column")?;
            let is_warned = reader.cache().may_lack_schemas() || reader.schema_version()? > old;
            ensure(is_warned, "the reader has the column, or knows that it may lack it")?;
            let number = writer.next_slot_in(vgroup)?;
            writer.write(Kind::Row, number).await?;
            // It may refuse, and the oracle checks an answer.
            let _ = reader.read(Kind::Row, number).await;
            Ok(())
        };
        let (altered, checked) = join(writer.add_column(), write_and_read).await;
        altered.and(checked)
    });
}

#[test]
fn a_node_that_has_missed_a_schema_catches_up_or_refuses() {
    play(async |faults, cluster, Cast { vgroup, mnode_leader, leader, .. }| {
        let (writer, reader) = (Client::on(cluster, mnode_leader)?, Client::on(cluster, DNODES[3])?);
        move_leaders_from(faults, reader.dnode()).await?;
        let (cache, layout) = (reader.cache(), reader.layout()?);
        let old = Arc::clone(cache.catalog().database(schema::DATABASE)?.stable(METER)?);
        faults.inject(Fault::Isolate(reader.dnode())).await;
        writer.add_column().await?;
        let number = writer.next_slot_in(vgroup)?;
        writer.write(Kind::Row, number).await?;
        ensure(reader.schema_version()? == old.schema.version, "the reader has missed the column")?;
        ensure(cache.may_lack_schemas(), "the reader has no lease")?;

        // As if the vgroup's leader answered before any heartbeat: it is asked through its own node.
        let vnode = Client::on(cluster, leader)?.node.components.router.route(vgroup)?;
        let refresh = || cache.refresh_schema(&*reader.node.components.mnode, &*vnode, layout.id, &old);
        ensure(refresh().await.is_err_and(|error| error.may_retry()), "the old schema is refused")?;

        faults.inject(Fault::Heal).await;
        // It may still refuse, and the oracle checks an answer.
        let _ = reader.read(Kind::Row, number).await;
        wait_until("the reader has a lease", || !cache.may_lack_schemas()).await?;
        ensure(refresh().await?, "the table is looked up again")
    });
}

#[test]
fn a_split_finishes_across_a_broken_link() {
    play(async |faults, cluster, Cast { vgroup, mnode_leader, leader, .. }| {
        let client = Client::on(cluster, mnode_leader)?;
        client.write(Kind::Row, client.next_slot_in(vgroup)?).await?;
        let (parent, fault) =
            (cluster.node(leader).unwrap().server.vnode(vgroup)?, Fault::BreakLink(mnode_leader, leader));
        let break_link = async {
            let sealed = async {
                while parent.sealed_at().is_none() {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            ensure(timeout(Duration::from_secs(10), sealed).await.is_ok(), "the vgroup is sealed")?;
            faults.inject(fault).await;
            expect_service(cluster, fault).await;
            Ok(())
        };
        // The statement may fail while the split goes on.
        join(break_link, client.change_cluster(ClusterChange::SplitVgroup(vgroup))).await.0
    });
}

#[test]
fn a_node_that_hears_only_a_deposed_mnode_leader_denies_no_new_table() {
    play(async |faults, cluster, Cast { mnode_leader, leader, follower, .. }| {
        // A table needs every vgroup, so both must be on the side of the majority.
        let client = Client::on(cluster, leader)?;
        for vgroup in client.layout()?.vgroups.clone() {
            if cluster.metadata().unwrap().placement(vgroup).unwrap().is_hosted_on(DNODES[3]) {
                client
                    .change_cluster(ClusterChange::Redistribute { vgroup, dnodes: DNODES[..3].to_vec() })
                    .await?;
            }
        }
        faults.inject(Fault::Partition(leader, follower)).await;
        let has_moved = || cluster.leader(MNODE_GROUP).is_some_and(|node| node.boot.dnode != mnode_leader);
        wait_until("the majority elects a leader", has_moved).await?;
        create_and_look_up(client).await
    });
}

#[test]
fn replicas_delete_wal_segments_once_the_others_have_told_their_keep_version() {
    let outcome = run(0, None, async |faults: &mut Faults| {
        let cluster = Arc::clone(&faults.cluster);
        set_up(&cluster, Wal::UntilFlushed).await?;
        let Cast { vgroup, leader, follower, .. } = cast(faults).await?;
        let client = Client::on(&cluster, leader)?;
        let mut replicas = Vec::new();
        for dnode in [leader, follower] {
            let vnode = cluster.node(dnode).unwrap().server.vnode(vgroup)?;
            replicas.push((vnode.positions().retained, vnode));
        }
        for _ in 0..150 {
            client.write(Kind::Row, client.next_slot_in(vgroup)?).await?;
        }
        client.flush().await?;
        let have_deleted = || replicas.iter().all(|(first, vnode)| vnode.positions().retained > *first);
        wait_until("segments are deleted", have_deleted).await
    });
    assert!(outcome.violation.is_none(), "{outcome:?}");
}

/// A database beside the simulated one, which the oracle does not follow.
const LONE: &str = "lone";

/// Creates [`LONE`] with its only replica on `host`. Returns its vgroup and its super table.
async fn create_lone(client: &Client, host: DnodeId) -> Result<(VgroupId, TableUid)> {
    let mut spec = schema::database(Wal::Retained);
    (spec.name, spec.options.vgroups, spec.options.replica) = (LONE.into(), 1, 1);
    client.execute("CREATE DATABASE", MetadataChange::CreateDatabase(Box::new(spec))).await?;
    let stable = StableSpec { database: LONE.into(), ..schema::stable(METER.into(), None) };
    client.execute("CREATE STABLE", MetadataChange::CreateStable(stable)).await?;
    let metadata = client.node.metadata();
    let database = metadata.catalog().database(LONE)?;
    let (vgroup, meter) = (database.info.vgroups[0], database.stable(METER)?.uid);
    let change = ClusterChange::Redistribute { vgroup, dnodes: vec![host] };
    client.execute("REDISTRIBUTE VGROUP", MetadataChange::Cluster(change)).await?;
    Ok((vgroup, meter))
}

async fn write_lone(node: &Node, (vgroup, meter): (VgroupId, TableUid)) -> Result<()> {
    let request = Arc::new(schema::row(meter, 0, schema::recent_ms(0)));
    let pending = node.components.router.route(vgroup)?.begin_write(request).await?;
    pending.await.map(drop)
}

#[test]
fn a_cut_off_node_acknowledges_nothing_once_its_database_is_dropped() {
    play(async |faults, cluster, Cast { mnode_leader, .. }| {
        let (client, host) = (Client::on(cluster, mnode_leader)?, Client::on(cluster, DNODES[3])?);
        let lone = create_lone(&client, host.dnode()).await?;
        faults.inject(Fault::Isolate(host.dnode())).await;
        write_lone(&host.node, lone).await?;
        let statement = MetadataChange::DropDatabase { name: LONE.into(), if_exists: false };
        client.execute("DROP DATABASE", statement).await?;

        let (vgroup, meter) = lone;
        let vnode = host.node.components.router.route(vgroup)?;
        let (written, deleted) =
            join(write_lone(&host.node, lone), vnode.delete(schema::delete_slot(meter, 0))).await;
        ensure(written.is_err() && deleted.is_err(), "the changes are refused")?;
        ensure(vnode.commit_rows(Vec::new()).await.is_err(), "offsets are refused")
    });
}

#[test]
fn half_of_the_nodes_take_writes_without_an_mnode_majority() {
    play(async |faults, cluster, Cast { mnode_leader, leader, .. }| {
        let (client, host) = (Client::on(cluster, mnode_leader)?, Client::on(cluster, DNODES[3])?);
        let lone = create_lone(&client, host.dnode()).await?;
        for dnode in [mnode_leader, leader] {
            faults.inject(Fault::PowerLoss(dnode)).await;
        }
        sleep(Duration::from_secs(10)).await;
        write_lone(&host.node, lone).await?;

        // Queries go on too, because the vgroup confirms the schema.
        let (cache, components) = (host.cache(), &host.node.components);
        let (catalog, vnode) = (cache.catalog(), components.router.route(lone.0)?);
        let database = catalog.database(LONE)?;
        let is_old = cache
            .refresh_schema(&*components.mnode, &*vnode, database.info.id, database.stable(METER)?)
            .await?;
        ensure(cache.may_lack_schemas() && !is_old, "the schema is confirmed without a lease")
    });
}
