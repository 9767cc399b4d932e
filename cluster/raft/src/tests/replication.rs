//! What followers store and apply, on healthy and failing disks.

use std::path::Path;

use bytes::Bytes;
use model::{Code, Result};
use wal::{SchemaBlock, SchemaKey, Version};
use wal_sim::{Op, SimFault};

use super::cluster::{Cluster, DIR, pass, until};
use super::support::data;
use crate::{Proposal, adopt_snapshot};

const EIO: SimFault = SimFault::Errno(5);

fn schema(owner: u64, content: &'static str) -> SchemaBlock {
    SchemaBlock { key: SchemaKey { owner, version: 1 }, bytes: content.into() }
}

#[tokio::test(start_paused = true)]
async fn followers_store_flags_schemas_and_the_time_of_the_leader() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    // Node 2 is served from memory. Node 3 catches up from the disk, in segments that end elsewhere.
    cluster.close(3).await;
    let mut written = Vec::new();
    for n in 0..40_u8 {
        let schemas = vec![schema((n % 3).into(), "columns")];
        let proposal = Proposal { flags: n, time_ns: 1_100 + i64::from(n), schemas, ..data(vec![n; 301]) };
        written.push((cluster.group(1).propose(proposal.clone()).await?, proposal));
    }
    pass(5).await;
    cluster.write(1).await;
    cluster.open(3).await?;
    cluster.converge().await;
    for (id, (version, proposal)) in [2, 3].into_iter().flat_map(|id| written.iter().map(move |w| (id, w))) {
        let record = cluster.group(id).log().get(*version).unwrap().unwrap();
        assert_eq!((record.flags, record.time_ns), (proposal.flags, proposal.time_ns));
        assert_eq!(record.schema(proposal.schemas[0].key).unwrap(), Some("columns".into()), "node {id}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_applies_a_log_of_several_batches() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    for n in 0..20_u8 {
        cluster.group(1).propose(data(vec![n; 200_000])).await?;
    }
    cluster.converge().await;
    cluster.crash(3, 0);
    cluster.write(1).await;
    cluster.open(3).await?;
    assert_eq!(cluster.converge().await.bodies().len(), 21);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_record_survives_power_loss_on_all_nodes() -> Result<()> {
    for seed in 0..4 {
        let mut cluster = Cluster::of_three().await;
        let last = cluster.write(5).await;
        let before = cluster.seen(1).bodies();
        (1..=3).for_each(|id| cluster.crash(id, seed * 3 + u64::from(id)));
        cluster.open(2).await?;
        cluster.open(3).await?;
        assert_eq!(cluster.converge().await.bodies(), before);
        assert_eq!(
            cluster.write(1).await,
            Version(last.0 + 2),
            "one no-op of the new leader, and no padding"
        );
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn nothing_is_acknowledged_or_applied_until_a_quorum_has_synced() -> Result<()> {
    let cluster = Cluster::of_three().await;
    for id in [2, 3] {
        (0..500).for_each(|nth| cluster.nodes[&id].disk.fail_nth(Op::Sync, nth, EIO));
    }
    let error = cluster.group(1).propose(data("unsynced")).await.unwrap_err();
    assert_eq!(error.code(), Code::OutcomeUnknown);
    assert!((1..=3).all(|id| cluster.seen(id).bodies().is_empty()));

    // The followers recover without a proposal or a restart.
    cluster.nodes.values().for_each(|node| node.disk.clear_faults());
    cluster.write(1).await;
    cluster.converge().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn concurrent_proposals_share_fsyncs_and_messages_stay_small() -> Result<()> {
    let mut cluster = Cluster::new(3);
    cluster.options.wal.segment_bytes_max = 64 << 20;
    let cluster = cluster.with_voters(&[1, 2, 3]).await;
    let syncs = || cluster.nodes[&2].disk.counts().of(Op::Sync);
    let (before, mut pending) = (syncs(), Vec::new());
    for _ in 0..200 {
        pending.push(cluster.group(1).enqueue(data(vec![1; 20_000])).await?);
    }
    futures::future::try_join_all(pending).await?;
    cluster.converge().await;
    assert!(syncs() - before < 50, "{} fsyncs", syncs() - before);
    assert!(cluster.links.lock().message_bytes_max < (1 << 20) + 30_000);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_uncommitted_record_is_neither_replayed_nor_kept() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    cluster.isolate(1);
    let lost = Proposal { schemas: vec![schema(9, "lost")], ..data("lost") };
    assert_eq!(cluster.group(1).propose(lost).await.unwrap_err().code(), Code::OutcomeUnknown);
    cluster.close(1).await;
    cluster.open(1).await?;
    assert!(cluster.seen(1).bodies().is_empty());

    // The new leader uses the same schema key for something else.
    let kept = Proposal { schemas: vec![schema(9, "kept")], ..data("kept") };
    let version = cluster.group(cluster.leader().await).propose(kept.clone()).await?;
    cluster.heal();
    assert_eq!(cluster.converge().await.bodies(), [Bytes::from("kept")]);
    let record = cluster.group(1).log().get(version).unwrap().unwrap();
    assert_eq!(record.schema(kept.schemas[0].key).unwrap(), Some("kept".into()));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_full_disk_catches_up_once_it_has_room() {
    let cluster = Cluster::of_three().await;
    cluster.nodes[&3].disk.set_capacity(Some(1));
    let last = cluster.write(30).await;
    pass(5).await;
    assert!(cluster.group(3).positions().applied < last);
    cluster.nodes[&3].disk.set_capacity(None);
    cluster.converge().await;
    assert_eq!(cluster.status(1).serving_term, Some(1), "the leader was not disturbed");
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_full_disk_hands_over() {
    let cluster = Cluster::of_three().await;
    pass(1).await;
    cluster.nodes[&1].disk.set_capacity(Some(10_000));
    let error = cluster.group(1).propose(data(vec![0; 2 << 20])).await.unwrap_err();
    assert_eq!(error.code(), Code::NotLeader);
    assert_ne!(cluster.leader().await, 1);
    cluster.write(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_fsync_fails_is_replaced_and_recovers() {
    let cluster = Cluster::of_three().await;
    (0..500).for_each(|nth| cluster.nodes[&1].disk.fail_nth(Op::Sync, nth, EIO));
    if let Err(error) = cluster.group(1).propose(data("either")).await {
        assert_eq!(error.code(), Code::OutcomeUnknown);
    }
    until("node 1 stops serving", || cluster.group(1).serving_term().err()).await;
    cluster.write(3).await;
    cluster.nodes[&1].disk.clear_faults();
    cluster.converge().await;
    assert!(cluster.group(1).failure().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_does_not_force_a_snapshot_on_a_lagging_follower() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    cluster.close(3).await;
    cluster.write(30).await;
    for id in [1, 2] {
        cluster.checkpoint(id).await;
        cluster.close(id).await;
        cluster.open(id).await?;
    }
    cluster.open(3).await?;
    cluster.converge().await;
    assert_eq!(cluster.group(3).positions().first, Version::ZERO, "it has the same backlog");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn retention_waits_briefly_for_a_follower() {
    let mut cluster = Cluster::of_three().await;
    cluster.isolate(3);
    cluster.write(30).await;
    cluster.expire_log(1).await;
    cluster.heal();
    cluster.converge().await;
    assert!(!cluster.status(3).needs_snapshot);
}

#[tokio::test(start_paused = true)]
async fn a_follower_behind_the_log_asks_for_a_snapshot_and_continues_after_it() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    cluster.isolate(3);
    cluster.write(30).await;
    pass(5).await;
    cluster.expire_log(1).await;
    cluster.write(20).await;
    cluster.heal();
    until("node 3 needs a snapshot", || cluster.status(3).needs_snapshot.then_some(())).await;

    cluster.download(1, 3, "/staged").await;
    cluster.close(3).await;
    let (disk, staged, old) = (cluster.disk(3), Path::new("/staged"), Path::new(DIR));
    assert!(!adopt_snapshot(&disk, old, staged)?, "an older log replaces no newer one");
    assert!(adopt_snapshot(&disk, staged, old)?);
    disk.remove_dir_all(old).unwrap();
    for (path, _) in cluster.nodes[&3].disk.files() {
        disk.rename(&path, &old.join(path.strip_prefix(staged).unwrap())).unwrap();
    }
    cluster.write(3).await;
    cluster.open(3).await?;
    cluster.converge().await;
    assert!(!cluster.status(3).needs_snapshot);
    assert_eq!(cluster.group(3).positions().first, cluster.group(1).positions().first);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_its_vote_is_damaged_and_can_be_rebuilt() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    cluster.write(5).await;
    cluster.close(3).await;
    let vote = Path::new(DIR).join("vote");
    cluster.nodes[&3].disk.damage(&vote, |bytes| bytes[9] ^= 1);
    let error = cluster.open(3).await.unwrap_err();
    assert_eq!(error.code(), Code::Damaged);
    assert!(!error.help().contains("remove"), "{}", error.help());
    cluster.disk(3).remove(&vote).unwrap();
    assert_eq!(cluster.open(3).await.unwrap_err().code(), Code::Damaged);

    cluster.rebuild(1, 3).await;
    assert!(cluster.group(3).serving_term().is_err());
    cluster.write(5).await;
    cluster.converge().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_refills_a_follower_whose_log_has_reverted() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    cluster.write(3).await;
    let exported = {
        cluster.download(1, 3, "/staged").await;
        cluster.nodes[&3].disk.files().into_iter().filter(|(path, _)| path.starts_with("/staged"))
    };
    cluster.write(3).await;
    cluster.converge().await;
    cluster.close(3).await;
    cluster.disk(3).remove_dir_all(Path::new(DIR)).unwrap();
    for (path, content) in exported {
        cluster.nodes[&3].disk.put(&Path::new(DIR).join(path.strip_prefix("/staged").unwrap()), &content);
    }
    cluster.open(3).await?;
    assert_eq!(cluster.converge().await.bodies().len(), 6);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn state_that_is_synced_before_apply_never_moves_backwards() -> Result<()> {
    let mut cluster = Cluster::new(3);
    cluster.options.sync_before_apply = true;
    let mut cluster = cluster.with_voters(&[1, 2, 3]).await;
    cluster.write(5).await;
    let before = cluster.converge().await;
    cluster.isolate(3);
    cluster.crash(3, 1);
    cluster.open(3).await?;
    assert_eq!(cluster.seen(3), before);
    Ok(())
}
