//! Compacts one replica, and adds its progress to that of the vgroup.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use model::{Code, DnodeId, Error, Result, Version, VgroupId};
use query::source::TimeRange;
use routing::VnodeClient as _;
use serde::{Deserialize, Serialize};
use store::{CompactionProgress, CompactionSize};

use super::failover::Messages;
use super::request::{Open, open_stream};
use crate::cluster::peers::Peers;
use crate::cluster::wire::{decode, encode};
use crate::local::vnode_client::LocalVnode;

const REPORT_PERIOD: Duration = Duration::from_millis(200);

/// How far one replica has come.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    percent: u8,
    buckets: u64,
    buckets_total: u64,
    is_done: bool,
}

pub(super) async fn run_local(
    vnode: Arc<LocalVnode>,
    time: TimeRange,
    total: &CompactionProgress,
) -> Result<()> {
    follow(start(vnode, time), total).await
}

pub(super) async fn run_remote(
    peers: &Peers,
    dnode: DnodeId,
    vgroup: VgroupId,
    time: TimeRange,
    log_end: Version,
    total: &CompactionProgress,
) -> Result<()> {
    let (_open, replies) = open_stream(peers, dnode, vgroup, &Open::Compaction { time, log_end }, 1).await?;
    follow(replies.map(|reply| decode(&reply?)), total).await
}

pub(super) fn serve(vnode: Arc<LocalVnode>, time: TimeRange) -> Messages {
    start(vnode, time).map(|report| encode(&report?)).boxed()
}

/// Fails unless every replica is among `finished`, because no other compaction purges deleted rows from remote files. A
/// replica that a move has begun to copy meanwhile may have got the old files.
pub(super) fn require_all(peers: &Peers, vgroup: VgroupId, finished: &[DnodeId]) -> Result<()> {
    let metadata = peers.metadata();
    let placement = metadata.placement(vgroup).ok_or_else(|| Error::of(Code::DatabaseDropping))?;
    let skipped = metadata.dnodes().map(|dnode| dnode.id);
    let skipped = skipped.filter(|dnode| placement.is_hosted_on(*dnode) && !finished.contains(dnode));
    let skipped = Vec::from_iter(skipped.map(|dnode| dnode.to_string())).join(",");
    if skipped.is_empty() {
        return Ok(());
    }
    let text =
        format!("a replica was offline or moving, so it may still have deleted rows: dnodes={skipped}");
    Err(Error::text(Code::DnodeOffline, text)
        .hint("run the statement again once SHOW VNODES shows that replica as open"))
}

/// Starts a compaction, which stops when its reports are dropped.
fn start(vnode: Arc<LocalVnode>, time: TimeRange) -> impl Stream<Item = Result<Report>> + Send {
    let progress = Arc::new(CompactionProgress::default());
    let running = StopOnDrop(Arc::clone(&progress));
    let task = tokio::spawn(async move { vnode.compact(time, &progress).await });
    futures::stream::try_unfold(Some((task, running)), |state| async move {
        let Some((mut task, running)) = state else { return Ok(None) };
        let ended = tokio::time::timeout(REPORT_PERIOD, &mut task).await.ok();
        let is_done = ended.transpose().map_err(Error::internal)?.transpose()?.is_some();
        let (buckets, buckets_total) = running.0.buckets();
        let percent = if buckets_total > 0 || is_done { running.0.percent() } else { 0 };
        Ok(Some((Report { percent, buckets, buckets_total, is_done }, (!is_done).then_some((task, running)))))
    })
}

/// Adds a replica's reports to `total`, in which every replica has the same weight.
async fn follow(reports: impl Stream<Item = Result<Report>>, total: &CompactionProgress) -> Result<()> {
    let mut reports = std::pin::pin!(reports);
    let mut last = Report::default();
    total.begin(CompactionSize { buckets: 0, rows: 100 });
    while !last.is_done && !total.is_stopped() {
        let report = reports.next().await.unwrap_or_else(|| Err(Error::of(Code::OutcomeUnknown)))?;
        total.begin(CompactionSize {
            buckets: report.buckets_total.saturating_sub(last.buckets_total),
            rows: 0,
        });
        total.done(report.percent.saturating_sub(last.percent).into());
        (last.buckets..report.buckets).for_each(|_| total.bucket_done());
        last = report;
    }
    Ok(())
}

struct StopOnDrop(Arc<CompactionProgress>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}
