//! Reads all files of this node's replicas in passes, so that damage is found while another copy is intact.
//!
//! The replicas verify their files and record the damage. This module decides what is read when. It uses only the
//! monotonic clock.

mod pace;
mod progress;
mod replica;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::Mnode;
use model::{Code, Error, Result, VgroupId};
use parking_lot::Mutex;
use routing::{MNODE_GROUP, ScrubStatus};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use self::pace::{RateLimit, share, weight};
use self::progress::{Place, Progress};
pub(crate) use self::replica::Replica;
use super::scratch::{blocking, io_error};
use super::vnodes::Vnodes;

/// The wait after a start, so that recovery and returning clients come first.
const START_DELAY: Duration = Duration::from_mins(10);
/// How often changed progress is stored.
const SAVE_PERIOD: Duration = Duration::from_secs(10);
/// The wait before a file is read again after an I/O error, or a suspect's replica is looked for again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const TRIES: u32 = 3;
/// How often the files are read in which another reader has had an I/O error.
const FAILED_READS_PERIOD: Duration = Duration::from_secs(10);

/// Returns this node's replica of the mnode, while that is open.
pub(crate) type MnodeSource = Box<dyn Fn() -> Option<Mnode> + Send + Sync>;

/// The state of a node's scrub.
#[derive(Debug)]
pub(crate) struct Scrubber {
    vnodes: Arc<Vnodes>,
    status: Mutex<ScrubStatus>,
    /// Its `suspects` are the files that were damaged before the start and have not been read again.
    progress: Mutex<Progress>,
    /// The groups with damage that their replica has not recorded.
    suspect_groups: Mutex<BTreeSet<u32>>,
    requests: Notify,
    /// Whether a request that has not begun has asked for the content of objects.
    wants_objects: AtomicBool,
}

impl Scrubber {
    pub fn new(vnodes: Arc<Vnodes>) -> Self {
        let status =
            ScrubStatus { is_periodic: vnodes.data_dir().scrub.period_ms > 0, ..ScrubStatus::default() };
        let (progress, suspect_groups, requests, wants_objects) = Default::default();
        Self { vnodes, status: Mutex::new(status), progress, suspect_groups, requests, wants_objects }
    }

    /// Starts a pass from the beginning, without pauses between its files. `with_objects` also downloads the remote ones.
    pub fn request(&self, with_objects: bool) {
        self.wants_objects.fetch_or(with_objects, Ordering::SeqCst);
        let mut status = self.status.lock();
        (status.is_requested, status.done_bytes) = (true, 0);
        self.requests.notify_one();
    }

    /// Leaves `damaged_replicas` at 0.
    pub fn status(&self) -> ScrubStatus {
        let finished_ns = self.progress.lock().finished_ns;
        ScrubStatus { finished_ns, ..self.status.lock().clone() }
    }

    /// Sets whether all files of `group` are read first after a restart.
    pub fn set_suspect(&self, group: u32, is_suspect: bool) {
        let mut groups = self.suspect_groups.lock();
        groups.remove(&group);
        groups.extend(is_suspect.then_some(group));
    }

    /// Runs until `stop` is set or dropped.
    pub fn run(
        self: Arc<Self>,
        mnode: MnodeSource,
        mut stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let limit = Arc::new(RateLimit::new(self.vnodes.data_dir().scrub.bytes_per_s));
            let task = Task { scrubber: self, mnode, limit };
            let mut saved = task.load().await;
            let scrubbing = async {
                tokio::join!(task.read_suspects(), task.follow_failed_reads(), task.run_passes());
            };
            let mut scrubbing = Box::pin(scrubbing);
            loop {
                let is_stopped = tokio::select! {
                    biased;
                    _ = async { stop.wait_for(|stop| *stop).await.is_ok() } => true,
                    () = sleep(SAVE_PERIOD) => false,
                    () = &mut scrubbing => true,
                };
                if is_stopped {
                    break;
                }
                // The scrub goes on meanwhile, because it may hold a replica's lock.
                tokio::select! {
                    biased;
                    () = task.save(&mut saved) => {}
                    () = &mut scrubbing => break,
                }
            }
            drop(scrubbing);
            task.limit.stop();
            task.save(&mut saved).await;
        })
    }
}

struct Task {
    scrubber: Arc<Scrubber>,
    mnode: MnodeSource,
    limit: Arc<RateLimit>,
}

impl Task {
    async fn run_passes(&self) {
        let Scrubber { vnodes, status, progress, requests, wants_objects, .. } = &*self.scrubber;
        let period_ms = vnodes.data_dir().scrub.period_ms;
        let mut delay = START_DELAY.min(share(period_ms, 1, 10));
        loop {
            let periodic = async {
                sleep(delay).await;
                loop {
                    self.pass(period_ms, false).await;
                }
            };
            tokio::select! {
                biased;
                () = requests.notified() => {}
                () = periodic, if period_ms > 0 => {}
            }
            let mut with_objects = false;
            // Another request starts again, because it may be about a file that this pass has read.
            loop {
                with_objects |= wants_objects.swap(false, Ordering::SeqCst);
                status.lock().is_requested = true;
                progress.lock().after = None;
                tokio::select! {
                    biased;
                    () = requests.notified() => {}
                    () = self.pass(0, with_objects) => break,
                }
            }
            status.lock().is_requested = false;
            // Everything was just read, so this still keeps the period.
            delay = share(period_ms, 1, 2);
        }
    }

    /// Reads the files after the stored place. With a period, each is followed by the rest of its share of the time.
    async fn pass(&self, period_ms: u64, with_objects: bool) {
        let Scrubber { vnodes, status, progress, .. } = &*self.scrubber;
        let mut has_failed = false;
        let mut files: Vec<(Place, u64)> = Vec::new();
        for group in self.groups() {
            match self.files(group).await {
                Ok(listed) => files.extend(listed.into_iter().map(|(path, bytes)| ((group, path), bytes))),
                Err(error) => has_failed |= self.note_failure(group, &error),
            }
        }
        let total: u64 = files.iter().map(|(_, bytes)| weight(*bytes)).sum();
        let after = progress.lock().after.clone();
        let (done, rest) = files.split_at(files.partition_point(|(place, _)| Some(place) <= after.as_ref()));
        {
            let mut status = status.lock();
            status.done_bytes = done.iter().map(|(_, bytes)| bytes).sum();
            status.total_bytes = files.iter().map(|(_, bytes)| bytes).sum();
        }
        let (started, mut weighed) = (Instant::now(), 0);
        for (place, bytes) in rest {
            // The wait is for the files before this one, so that no number of restarts can keep a file from its turn.
            let wait = share(period_ms, weighed, total).saturating_sub(started.elapsed());
            if !wait.is_zero() {
                sleep(wait).await;
            }
            if let Err(error) = self.read(place.0, &place.1).await {
                has_failed |= self.note_failure(place.0, &error);
            }
            weighed += weight(*bytes);
            progress.lock().after = Some(place.clone());
            status.lock().done_bytes += bytes;
        }
        // Last, so that a store that hangs delays no local file.
        has_failed |= self.check_objects(self.groups(), with_objects).await;
        let finished_ns = vnodes.clock().now_ns();
        {
            let mut progress = progress.lock();
            (progress.after, progress.finished_ns) = (None, Some(finished_ns));
            // A replica that is not open by now was dropped or moved, or is already reported as failing to open.
            progress.suspects.retain(|(group, _)| self.replica(*group).is_some());
            progress.lost.retain(|(group, _)| self.replica(*group).is_some());
        }
        status.lock().failure.take_if(|_| !has_failed);
        metrics::counter!("tidemark_scrub_passes_total").increment(1);
        tracing::debug!(files = rest.len(), has_failed, "scrub pass finished");
        if period_ms > 0 {
            sleep(share(period_ms, weighed, total).saturating_sub(started.elapsed()).max(RETRY_PAUSE)).await;
        }
    }

    /// Finds again what was damaged before the start, as soon as each replica is open.
    async fn read_suspects(&self) {
        loop {
            let suspects = self.scrubber.progress.lock().suspects.clone();
            if suspects.is_empty() {
                return;
            }
            let mut groups = Vec::new();
            for suspect in suspects {
                let Some(replica) = self.replica(suspect.0) else { continue };
                // The store may be unavailable, and the length of an object does not show a wrong checksum.
                let was_lost = self.scrubber.progress.lock().lost.remove(&suspect);
                if was_lost {
                    replica.restore_loss(&suspect.1);
                }
                drop(replica);
                groups.push(suspect.0);
                if let Err(error) = self.read_suspect(&suspect).await {
                    self.note_failure(suspect.0, &error);
                }
                self.scrubber.progress.lock().suspects.remove(&suspect);
            }
            // A lost object may have been put back.
            groups.dedup();
            self.check_objects(groups, false).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Checks the lengths of the objects of `groups`, and with `read` their content. Returns whether that has failed.
    async fn check_objects(&self, groups: Vec<u32>, read: bool) -> bool {
        let mut has_failed = false;
        for group in groups {
            let Some(Replica::Vnode(vnode)) = self.replica(group) else { continue };
            if let Err(error) = vnode.check_objects(read).await {
                has_failed |= self.note_failure(group, &error);
                // Each further group would wait for its own timeout.
                if error.code() == Code::ColdStoreUnavailable {
                    break;
                }
            }
        }
        has_failed
    }

    /// Scrubs the files in which a query or a consumer has had an I/O error, without waiting for the pass to reach them.
    async fn follow_failed_reads(&self) {
        loop {
            sleep(FAILED_READS_PERIOD).await;
            for group in self.groups() {
                let Some(Replica::Vnode(vnode)) = self.replica(group) else { continue };
                let paths = vnode.take_suspects();
                drop(vnode);
                for path in paths {
                    // The reader has reported its error, and it is no damage.
                    if let Err(error) = self.read_suspect(&(group, path)).await {
                        tracing::debug!(group, %error, "a file still cannot be read");
                    }
                }
            }
        }
    }

    async fn read_suspect(&self, suspect: &Place) -> Result<()> {
        for (path, _) in self.files(suspect.0).await? {
            if path.starts_with(&suspect.1) {
                self.read(suspect.0, &path).await?;
            }
        }
        Ok(())
    }

    async fn files(&self, group: u32) -> Result<Vec<(String, u64)>> {
        let mut tries = 1;
        loop {
            let Some(replica) = self.replica(group) else { return Ok(Vec::new()) };
            match replica.files().await {
                Err(_) if tries < TRIES => tries += 1,
                listed => return listed.map(Vec::from_iter),
            }
            drop(replica);
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks for the replica at each try, because it may have been dropped or replaced.
    async fn read(&self, group: u32, path: &str) -> Result<()> {
        let mut tries = 1;
        loop {
            let Some(replica) = self.replica(group) else { return Ok(()) };
            match replica.scrub(path, Some(Arc::<RateLimit>::clone(&self.limit))).await {
                Err(_) if tries < TRIES => tries += 1,
                read => return read,
            }
            drop(replica);
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether the error counts. That of a closing replica does not.
    fn note_failure(&self, group: u32, error: &Error) -> bool {
        if matches!(error.code(), Code::ShuttingDown | Code::DatabaseDropping) {
            return false;
        }
        if matches!(error.code(), Code::ColdStoreUnavailable | Code::TieringNotConfigured) {
            // That is no damage, and has alerting rules of its own.
            tracing::warn!(group, %error, "the scrub cannot check the objects in the cold store");
        } else {
            tracing::warn!(group, %error, "the scrub cannot read a file");
            metrics::counter!("tidemark_scrub_failures_total").increment(1);
        }
        self.scrubber.status.lock().failure = Some(error.message().to_owned());
        true
    }

    /// In ascending order.
    fn groups(&self) -> Vec<u32> {
        let vgroups = self.scrubber.vnodes.slots().into_keys().map(|vgroup| vgroup.0);
        [MNODE_GROUP].into_iter().chain(vgroups).collect()
    }

    fn replica(&self, group: u32) -> Option<Replica> {
        match group {
            MNODE_GROUP => (self.mnode)().map(Replica::Mnode),
            _ => self.scrubber.vnodes.get(VgroupId(group)).ok().map(Replica::Vnode),
        }
    }

    /// Continues from the stored progress, and returns that.
    async fn load(&self) -> Progress {
        let vnodes = &self.scrubber.vnodes;
        let path = vnodes.data_dir().scrub_file();
        let disk = Arc::clone(vnodes.disk());
        let read = blocking(move || {
            wal::read_file(&*disk, &path).map_err(|e| io_error("cannot read the scrub's progress", &path, e))
        });
        let bytes = read.await.inspect_err(|error| tracing::warn!(%error, "the scrub starts over")).ok();
        let stored = bytes.flatten().and_then(|bytes| Progress::decode(&bytes)).unwrap_or_default();
        self.scrubber.progress.lock().clone_from(&stored);
        stored
    }

    /// Stores the progress and the known damage, if they differ from `saved`.
    async fn save(&self, saved: &mut Progress) {
        let Scrubber { vnodes, progress, suspect_groups, .. } = &*self.scrubber;
        let path = vnodes.data_dir().scrub_file();
        let mut current = progress.lock().clone();
        current.suspects.extend(suspect_groups.lock().iter().map(|group| (*group, String::new())));
        for group in self.groups() {
            let Some(replica) = self.replica(group) else { continue };
            current.lost.extend(replica.lost_paths().into_iter().map(|path| (group, path)));
            current.suspects.extend(replica.damaged_paths().into_iter().map(|path| (group, path)));
        }
        if current == *saved {
            return;
        }
        let (disk, text) = (Arc::clone(vnodes.disk()), current.encode());
        let written = blocking(move || {
            wal::write_file_atomic(&*disk, &path, text.as_bytes())
                .map_err(|e| io_error("cannot store the scrub's progress", &path, e))
        });
        match written.await {
            Ok(()) => *saved = current,
            Err(error) => tracing::debug!(%error, "the scrub's progress is stored later"),
        }
    }
}
