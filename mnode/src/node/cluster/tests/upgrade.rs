//! The level rises only after every dnode has raised its format, whatever interrupts that.

use model::executor::{Process, Report};
use model::{ClusterLevel, Release};

use super::*;
use crate::registry::tests::report;

const FINALIZE: ClusterChange = ClusterChange::FinalizeUpgrade;

impl Fixture {
    /// The level, and the number of dnodes that have raised their format.
    fn upgrade(&self) -> (ClusterLevel, usize) {
        let level = self.mnode.watch_metadata().borrow().level();
        assert_eq!(self.mnode.inner.options.level.get(), level);
        (level, self.vnodes.0.lock().raised.len())
    }

    async fn finalize_error(&self) -> model::Error {
        self.mnode.change_cluster(ROOT, FINALIZE).await.unwrap_err()
    }
}

#[tokio::test]
async fn only_a_node_that_is_alone_raises_the_level_by_itself() {
    for (dnodes, expected) in
        [(0, (ClusterLevel::NEWEST, 1)), (1, (ClusterLevel::NEWEST, 1)), (2, (ClusterLevel::PREVIOUS, 0))]
    {
        let mut f = Fixture::new(dnodes, 1, 1).await;
        f.mnode.raise_level_if_alone().await.unwrap();
        f.crash_and_restart().await;
        assert_eq!(f.upgrade(), expected, "{dnodes} dnodes");
        f.mnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_single_node_with_a_full_disk_is_finalized_later() {
    let f = Fixture::new(0, 1, 1).await;
    f.vnodes.0.lock().full_disks.insert(DnodeId::FIRST);
    assert_eq!(f.mnode.raise_level_if_alone().await.unwrap_err().code(), Code::Io);
    assert_eq!(f.upgrade(), (ClusterLevel::PREVIOUS, 0));
    f.vnodes.0.lock().full_disks.clear();
    f.run(FINALIZE).await;
    assert_eq!(f.upgrade(), (ClusterLevel::NEWEST, 1));
}

#[tokio::test]
async fn a_refusal_names_every_old_or_offline_dnode_and_changes_nothing() {
    let f = Fixture::new(4, 1, 1).await;
    assert_eq!(f.mnode.check_upgrade("nobody").await.unwrap_err().code(), Code::NoPrivilege);
    assert_eq!(f.mnode.change_cluster("nobody", FINALIZE).await.unwrap_err().code(), Code::NoPrivilege);
    f.kill(4);
    assert_eq!(f.refusal(FINALIZE).await, Code::DnodeOffline);
    f.vnodes.0.lock().old.insert(DnodeId(2));
    for error in [f.mnode.check_upgrade(ROOT).await.unwrap_err(), f.finalize_error().await] {
        assert_eq!(error.code(), Code::UpgradeNotFinalized);
        let names = "dnode 2 at n2:6030 runs release 0.5.0, dnode 4 at n4:6030 is offline";
        assert!(error.message().ends_with(names), "{error}");
    }
    assert_eq!(f.upgrade(), (ClusterLevel::PREVIOUS, 0));
}

#[tokio::test]
async fn an_old_executor_is_named_and_afterwards_refused() {
    let f = Fixture::new(2, 1, 1).await;
    let sync = |release: Release| {
        let process = Process::separate("10.0.0.9".into(), release);
        f.mnode.executor_sync(Report {
            process,
            wait_ms: 0,
            session_timeout_ms: u32::MAX,
            ..report("e", &[])
        })
    };
    assert_eq!(sync(Release::default()).await.unwrap_err().code(), Code::ClusterMismatch);
    sync(super::fake::previous_release()).await.unwrap();
    let error = f.finalize_error().await;
    assert_eq!(error.code(), Code::UpgradeNotFinalized);
    assert!(error.message().contains("executor e at 10.0.0.9 runs release 0.5.0"), "{error}");
    assert_eq!(f.upgrade(), (ClusterLevel::PREVIOUS, 0));

    sync(Release::current()).await.unwrap();
    f.run(FINALIZE).await;
    sync(Release::current()).await.unwrap();
    assert_eq!(sync(super::fake::previous_release()).await.unwrap_err().code(), Code::ClusterMismatch);
}

#[tokio::test]
async fn an_old_node_that_joins_after_a_failed_attempt_stops_the_next_one() {
    let f = Fixture::new(2, 1, 1).await;
    f.vnodes.0.lock().full_disks.insert(DnodeId(2));
    let error = f.finalize_error().await;
    assert!(error.message().starts_with("dnode 2 has not raised"), "{error}");
    assert_eq!(f.upgrade(), (ClusterLevel::PREVIOUS, 1));

    f.vnodes.0.lock().full_disks.clear();
    f.vnodes.0.lock().old.insert(DnodeId(3));
    f.join(3).await;
    assert_eq!(f.refusal(FINALIZE).await, Code::UpgradeNotFinalized);
    f.vnodes.0.lock().old.clear();
    f.run(FINALIZE).await;
    assert_eq!(f.upgrade(), (ClusterLevel::NEWEST, 3));

    // Once it is done, it needs no dnode.
    f.kill(3);
    f.mnode.check_upgrade(ROOT).await.unwrap();
    f.run(FINALIZE).await;
}

#[tokio::test]
async fn it_blocks_joins_and_is_completed_by_a_repetition_after_a_crash_at_each_step() {
    // Two dnodes, with a step before and after each raises its format.
    for step in 0..4 {
        let mut f = Fixture::new(2, 1, 1).await;
        f.vnodes.0.lock().steps_left = Some(step);
        let statement = f.spawn(FINALIZE);
        until("it hangs", || f.vnodes.0.lock().is_hanging).await;
        for endpoint in ["n2", "n3"] {
            let refusal = f.mnode.register_dnode(None, endpoint).await.unwrap_err();
            assert!(refusal.code() == Code::Conflict && refusal.may_retry(), "{refusal}");
        }
        f.mnode.register_dnode(Some(DnodeId(2)), "n2").await.unwrap();

        statement.abort();
        f.crash_and_restart().await;
        assert_eq!(f.upgrade().0, ClusterLevel::PREVIOUS, "step {step}");
        f.run(FINALIZE).await;
        f.crash_and_restart().await;
        assert_eq!(f.upgrade(), (ClusterLevel::NEWEST, 2), "step {step}");
        f.join(3).await;
        f.mnode.close().await.unwrap();
    }
}
