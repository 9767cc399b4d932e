//! Groups that grow, move, shrink and fork.

use std::path::Path;

use model::backup::version_after_restore;
use model::{Code, DnodeId, Result};
use wal::Version;
use wal_sim::Op;

use super::cluster::{Cluster, DIR, GROUP, ids, pass, until};
use super::support::{Bench, LONG, Seen, data};
use crate::types::Vote;
use crate::wire::{self, EntryHeaders, GroupRequest, Request};
use crate::{LogPosition, RestoreSource, RestoredLog, Role, fork, state_files};

#[tokio::test(start_paused = true)]
async fn a_lone_voter_grows_to_three() -> Result<()> {
    let mut cluster = Cluster::new(3).with_voters(&[1]).await;
    let term = cluster.group(1).serving_term()?;
    let last = cluster.write(3).await;
    assert!(cluster.group(1).positions().durable < Some(last));

    // The new replicas are not open yet, so they stay learners.
    let error = cluster.group(1).set_members(&ids(&[1, 2, 3]), &[]).await.unwrap_err();
    assert!(error.may_retry(), "{error}");
    assert_eq!((cluster.status(1).voters, cluster.status(1).learners), (ids(&[1]), ids(&[2, 3])));
    let last = cluster.write(3).await;
    assert_eq!(cluster.group(1).positions().durable, Some(last));

    cluster.rebuild(1, 2).await;
    cluster.rebuild(1, 3).await;
    assert_eq!(cluster.status(2).role, Role::Learner);
    cluster.set_members(&[1, 2, 3], &[]).await;
    cluster.group(1).enqueue_in(term, data("same leadership")).await?.await?;
    let before = cluster.converge().await.bodies();
    cluster.crash(1, 0);
    assert_eq!(cluster.converge().await.bodies(), before);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restored_group_grows_and_restarts() -> Result<()> {
    for (restores, keeps_floor) in [(1, true), (1, false), (3, true)] {
        let mut cluster = Cluster::new(3).with_voters(&[1]).await;
        for _ in 0..restores {
            cluster.write(3).await;
            cluster.close(1).await;
            let source = RestoreSource { dir: DIR.into(), later_logs: Vec::new(), until: None, now_ns: 0 };
            let log = RestoredLog::open(&cluster.disk(1), &source, None)?;
            log.pad_to(version_after_restore(log.next_version(), 0), bytes::Bytes::new())?;
            log.finish()?;
            if !keeps_floor {
                cluster.disk(1).remove(&Path::new(DIR).join(state_files::FLOOR_FILE)).unwrap();
            }
            cluster.open(1).await?;
        }
        cluster.rebuild(1, 2).await;
        cluster.rebuild(1, 3).await;
        cluster.set_members(&[1, 2, 3], &[]).await;
        for id in 1..=3 {
            cluster.crash(id, 0);
            cluster.write(2).await;
            cluster.open(id).await?;
            cluster.converge().await;
        }
        assert_eq!(cluster.converge().await.bodies().len(), 3 * restores + 6);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn proposals_keep_their_order_while_a_lone_voter_takes_its_first_member() -> Result<()> {
    for before in [0, 1, 7, 300] {
        let mut cluster = Cluster::new(2).with_voters(&[1]).await;
        cluster.rebuild(1, 2).await;
        let (group, bodies) = (cluster.group(1), Vec::from_iter((0..before + 50).map(|n| format!("{n}"))));
        let (term, mut pending) = (group.serving_term()?, Vec::new());
        for body in &bodies[..before] {
            pending.push(group.enqueue_in(term, data(body.clone())).await?);
        }
        let propose = async {
            for body in &bodies[before..] {
                pending.push(group.enqueue_in(term, data(body.clone())).await.unwrap());
                tokio::task::yield_now().await;
            }
        };
        tokio::join!(cluster.set_members(&[1, 2], &[]), propose);
        futures::future::try_join_all(pending).await?;
        assert_eq!(cluster.converge().await.bodies(), bodies);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_group_of_one_neither_votes_for_nor_follows_another_node() -> Result<()> {
    let cluster = Cluster::new(2).with_voters(&[1]).await;
    let (last, status) = (Some(LogPosition { version: Version(1), term: 1 }), cluster.status(1));
    cluster.write(3).await;
    let append = GroupRequest::Append { term: 9, prev: last, commit: last, entries: EntryHeaders::default() };
    for request in [GroupRequest::Vote { term: 9, last }, append] {
        let message = wire::encode_request(&Request::Group(GROUP, request), &[])?;
        assert!(cluster.nodes[&1].network.handle(DnodeId(2), message).await.is_err());
    }
    cluster.set_members(&[1], &[]).await;
    assert_eq!(cluster.write(1).await, Version(5));
    assert_eq!(cluster.status(1), status);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_former_lone_voter_replays_nothing_uncommitted() -> Result<()> {
    let mut cluster = Cluster::new(3).with_voters(&[1]).await;
    cluster.write(2).await;
    cluster.rebuild(1, 2).await;
    cluster.rebuild(1, 3).await;
    cluster.set_members(&[1, 2, 3], &[]).await;
    cluster.isolate(1);
    cluster.group(1).propose(data("lost")).await.unwrap_err();
    let appended = cluster.group(1).positions().appended;
    cluster.crash(1, 0);
    cluster.open(1).await?;
    assert_eq!(cluster.seen(1).bodies().len(), 2);
    assert_eq!(cluster.group(1).positions().appended, appended, "no padding");
    assert_eq!(cluster.status(1).role, Role::Follower);
    cluster.heal();
    assert_eq!(cluster.converge().await.bodies().len(), 2);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_single_replica_moves_to_another_node_and_is_a_lone_voter_there() -> Result<()> {
    let mut cluster = Cluster::new(2).with_voters(&[1]).await;
    cluster.write(3).await;
    cluster.rebuild(1, 2).await;
    cluster.set_members(&[2], &[]).await;
    assert_eq!((cluster.status(2).voters, cluster.status(2).learners), (ids(&[2]), vec![]));
    cluster.close(1).await;

    // It no longer fsyncs each write, so it reserves versions again.
    cluster.write(1).await;
    cluster.group(2).roll().await?;
    cluster.write(1).await;
    let syncs = cluster.nodes[&2].disk.counts().of(Op::Sync);
    let last = cluster.write(2).await;
    assert_eq!(cluster.nodes[&2].disk.counts().of(Op::Sync), syncs);
    cluster.crash(2, 0);
    cluster.open(2).await?;
    assert!(cluster.seen(2).bodies().len() >= 4, "it has applied its log when it opens");
    assert!(cluster.group(2).propose(data("x")).await? > Version(last.0 + 2));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_dead_voter_is_replaced_and_does_not_disturb_the_group_when_it_returns() -> Result<()> {
    let mut cluster = Cluster::new(4).with_voters(&[1, 2, 3]).await;
    cluster.close(3).await;
    cluster.write(3).await;
    cluster.rebuild(1, 4).await;
    cluster.set_members(&[1, 2, 4], &[]).await;
    cluster.converge().await;
    cluster.open(3).await?;
    pass(10).await;
    assert_eq!(cluster.status(1).serving_term, Some(1));
    assert_eq!(cluster.status(4).voters, ids(&[1, 2, 4]));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn voters_without_a_working_majority_are_refused() {
    let mut cluster = Cluster::of_three().await;
    cluster.close(2).await;
    pass(2).await;
    assert!(cluster.group(1).set_members(&ids(&[1, 2]), &[]).await.unwrap_err().may_retry());
    assert_eq!(cluster.status(1).voters, ids(&[1, 2, 3]));
    cluster.write(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_follows_and_never_campaigns() {
    let cluster = Cluster::of_three().await;
    cluster.set_members(&[2], &[1, 3]).await;
    cluster.write(2).await;
    cluster.converge().await;
    cluster.isolate(2);
    pass(10).await;
    assert_eq!((cluster.status(1).role, cluster.status(1).leader), (Role::Learner, None));
    cluster.group(2).read_barrier().await.unwrap();
    cluster.write(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_voter_leads_again_after_a_learner_with_a_higher_term_has_deposed_it() -> Result<()> {
    let mut cluster = Cluster::new(2).with_voters(&[1]).await;
    cluster.download(1, 2, DIR).await;
    state_files::write_vote(&*cluster.disk(2), Path::new(DIR), &Vote::new(9, 2))?;
    cluster.open(2).await?;
    cluster.set_members(&[1], &[2]).await;
    until("node 1 leads in a new term", || cluster.status(1).serving_term.filter(|term| *term > 9)).await;
    cluster.write(1).await;
    cluster.converge().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn replicas_that_fork_at_one_position_form_a_group() -> Result<()> {
    let mut cluster = Cluster::new(3);
    let at = LogPosition { version: Version(41), term: 5 };
    for id in 1..=3 {
        let checkpoint =
            fork(&cluster.disk(id), Path::new(DIR), at, &ids(&[1, 2, 3]), 9_000 * i64::from(id))?;
        cluster.node(id).checkpoint = Some((Seen::default(), checkpoint));
        cluster.open(id).await?;
    }
    assert_eq!(cluster.write(1).await, Version(43));
    cluster.converge().await;
    assert_eq!(cluster.status(1).term, 6);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_other_voters_does_not_open_without_a_network() {
    let mut cluster = Cluster::of_three().await;
    cluster.close(1).await;
    let error = Bench::new(Path::new(DIR), cluster.disk(1), LONG).open().await.unwrap_err();
    assert_eq!(error.code(), Code::ClusterMismatch);
}
