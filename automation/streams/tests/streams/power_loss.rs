//! Streams whose source or target loses its power.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use model::{DnodeId, Error, Release, Result};
use node::local::data_dir::DataDir;
use routing::{ClusterView, DnodeLoad, DnodeReport, MemoryMeter, ScrubStatus};
use streams::StreamSupervisor;
use tokio::sync::watch;
use wal_sim::SimDisk;

use super::Fixture;

/// The view of dnode 2, while all vgroups are on dnode 1. That node answers once, and then only after its restart.
#[derive(Debug)]
struct SecondNode {
    inner: Arc<dyn ClusterView>,
    was_asked: AtomicBool,
    has_restarted: watch::Receiver<bool>,
}

impl ClusterView for SecondNode {
    fn id(&self) -> DnodeId {
        DnodeId(2)
    }

    fn leader(&self, _group: u32) -> Option<DnodeId> {
        Some(DnodeId(2))
    }

    fn started_ns_of(&self, _dnode: DnodeId) -> BoxFuture<'_, Result<i64>> {
        Box::pin(async move {
            if !self.was_asked.swap(true, Ordering::SeqCst) {
                return Ok(1);
            }
            let mut has_restarted = self.has_restarted.clone();
            has_restarted.wait_for(|has_restarted| *has_restarted).await.map(drop).unwrap();
            Ok(2)
        })
    }

    fn is_online(&self, _dnode: DnodeId) -> bool {
        true
    }

    fn relay_of(&self, _dnode: DnodeId) -> Option<DnodeId> {
        None
    }

    fn certificate_refusal(&self, _dnode: DnodeId) -> Option<Error> {
        None
    }

    fn disk_stall(&self, _dnode: DnodeId) -> Option<Duration> {
        None
    }

    fn check_ready(&self) -> Result<()> {
        self.inner.check_ready()
    }

    fn confirm_clock(&self, dnode: DnodeId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.inner.confirm_clock(dnode).await })
    }

    fn start_scrub(&self, dnode: DnodeId, with_objects: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.inner.start_scrub(dnode, with_objects).await })
    }

    fn tier_report(&self, dnode: DnodeId) -> BoxFuture<'_, Result<routing::TierReport>> {
        Box::pin(async move { self.inner.tier_report(dnode).await })
    }

    fn scrub_status(&self, dnode: DnodeId) -> BoxFuture<'_, Result<ScrubStatus>> {
        Box::pin(async move { self.inner.scrub_status(dnode).await })
    }

    fn damaged_replicas(&self) -> u64 {
        self.inner.damaged_replicas()
    }

    fn release_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<Release>> {
        Box::pin(async move { self.inner.release_of(dnode).await })
    }

    fn reports(&self) -> BoxFuture<'_, Vec<DnodeReport>> {
        Box::pin(async move { self.inner.reports().await })
    }

    fn loads(&self) -> BoxFuture<'_, Vec<DnodeLoad>> {
        Box::pin(async move { self.inner.loads().await })
    }

    fn set_memory_meter(&self, meter: Weak<dyn MemoryMeter>) {
        self.inner.set_memory_meter(meter);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_that_the_target_loses_before_its_fsync_is_written_again() {
    let (restart, has_restarted) = watch::channel(false);
    let f = Fixture::with(|components| {
        let inner = Arc::clone(&components.cluster);
        components.cluster = Arc::new(SecondNode { inner, was_asked: AtomicBool::new(false), has_restarted });
    })
    .await;
    f.sql("CREATE STREAM copying INTO copies AS SELECT ts, v FROM s").await;
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (1000, 7)").await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.await_rows("SELECT v FROM copies", &["7"]).await;

    f.sql("DELETE FROM copies WHERE ts = 1000").await;
    restart.send_replace(true);
    f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;
    assert_eq!(f.sql("SELECT v FROM copies").await, ["7"]);
    supervisor.stop().await;
}

/// Starts another server on the files of `disk`, with another page cache and without a clean stop.
async fn after_power_loss(before: &Fixture, disk: &SimDisk) -> Fixture {
    let (copy, dir) = (SimDisk::new(), tempfile::tempdir().unwrap());
    copy.crash(0);
    drop(DataDir::open(dir.path()).unwrap());
    for (path, content) in disk.files() {
        let Ok(relative) = path.strip_prefix(before._dir.path()) else { continue };
        let path = dir.path().join(relative);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        // The data directory looks for its files on the real disk.
        std::fs::write(&path, &content).unwrap();
        copy.put(&path, &content);
    }
    Fixture::open(dir, Arc::new(copy), |_| {}).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_loss_of_the_source_corrects_results_and_adds_no_history() {
    const LAG: &str = "SELECT `lag` FROM information_schema.ins_streams";
    let [history, first, second, third, fourth] =
        [-9, 0, 1, 2, 3].map(|hour: i64| 1_699_999_200_000 + hour * 3_600_000);
    let disk = SimDisk::new();
    let f = Fixture::open(tempfile::tempdir().unwrap(), Arc::new(disk.clone()), |_| {}).await;
    let f = f.populated().await;
    f.sql(&format!("INSERT INTO a USING s TAGS (1) VALUES ({history}, 1)")).await;
    f.sql("CREATE STREAM sums TRIGGER WINDOW_CLOSE INTO r AS SELECT _wstart AS w, SUM(v) AS total FROM s INTERVAL(1h)")
        .await;
    f.sql(&format!("INSERT INTO a VALUES ({first}, 10) ({second}, 20)")).await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.await_rows("SELECT total FROM r", &["10"]).await;
    f.await_rows(LAG, &["0"]).await;
    supervisor.stop().await;
    // What lost rows leave: a changed result, that of a window that is open again, and that of one without a row.
    let child = f.sql("SELECT tbname FROM r").await.concat();
    f.sql(&format!("INSERT INTO `{child}` VALUES ({first}, 11) ({second}, 21) ({third}, 30)")).await;

    let restarted = Box::pin(after_power_loss(&f, &disk)).await;
    let mut supervisor = StreamSupervisor::start(&restarted.engine);
    restarted.await_rows("SELECT total FROM r ORDER BY w", &["10", "21"]).await;
    restarted.await_rows(LAG, &["0"]).await;
    supervisor.stop().await;

    let mut supervisor = StreamSupervisor::start(&restarted.engine);
    restarted.sql(&format!("INSERT INTO a VALUES ({fourth}, 40)")).await;
    restarted.await_rows("SELECT total FROM r ORDER BY w", &["10", "20"]).await;
    supervisor.stop().await;
}
