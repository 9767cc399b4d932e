//! Bounds the disk space of the WAL segments that the vnodes of one server keep only because they are unread.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use store::{DiskSize, MeasureDisk};
use tokio::time::{Instant, timeout};

use crate::blocking::blocking;
use crate::growth::{Growth, seconds_until};

/// The default bound is the file system's size divided by this.
const BOUND_DIVISOR: u64 = 4;
/// Held segments leave this much free, for the writers that cannot ask for room, such as the mnode and compaction.
const HEADROOM_BYTES_MAX: u64 = 256 << 20;
/// The headroom is at most the file system's size divided by this.
const HEADROOM_DIVISOR: u64 = 16;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MEASURE_MAX: Duration = Duration::from_secs(5);

fn headroom(disk: DiskSize) -> u64 {
    HEADROOM_BYTES_MAX.min(disk.total_bytes / HEADROOM_DIVISOR)
}

fn missing_headroom(disk: DiskSize) -> u64 {
    headroom(disk).saturating_sub(disk.free_bytes)
}

/// Why held segments are deleted before their time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    Bound,
    Disk,
}

/// The held segments of one vnode.
pub(crate) trait HeldSegments: Send + Sync {
    /// Their size. Does not block.
    fn held_bytes(&self) -> u64;

    /// How fast they grow. Does not block.
    fn bytes_per_day(&self) -> u64;

    /// Deletes the oldest of them, until at least `bytes` or all are gone. Returns the size of those.
    fn release(self: Arc<Self>, bytes: u64, shortage: Shortage) -> BoxFuture<'static, u64>;
}

struct Holder {
    segments: Arc<dyn HeldSegments>,
    bytes: u64,
}

/// The room for held segments, and what the other vnodes take of it.
pub(crate) struct SpaceForecast {
    limit: u64,
    others: Vec<Growth>,
}

impl SpaceForecast {
    /// The seconds until a vnode loses the oldest of its held segments, which grow as `own`. The largest holder is released
    /// first, so by then no other vnode holds more than this one.
    pub(crate) fn seconds_until_release(&self, own: Growth) -> Option<u64> {
        seconds_until(self.limit, |seconds| {
            let bytes = own.after(seconds);
            self.others.iter().map(|other| other.after(seconds).min(bytes)).fold(bytes, u64::saturating_add)
        })
    }
}

/// The space for held segments, which all vnodes of a server share. The default has no bound.
#[derive(Default)]
pub struct HeldSpace {
    bytes_max: Option<u64>,
    measure: Option<MeasureDisk>,
    vnodes: Mutex<Vec<Weak<dyn HeldSegments>>>,
    checked: Mutex<Option<Instant>>,
    /// Held while segments are chosen and deleted.
    releasing: tokio::sync::Mutex<()>,
    releases: AtomicU64,
    /// Held by the vnode that searches its WAL for retention, so that all of them use one core at most.
    pub(crate) searching: tokio::sync::Mutex<()>,
}

impl HeldSpace {
    /// Bounds the held segments to `bytes_max`, or else to a quarter of the file system.
    #[must_use]
    pub fn new(bytes_max: Option<u64>, measure: MeasureDisk) -> Self {
        Self { bytes_max, measure: Some(measure), ..Self::default() }
    }

    pub(crate) fn register(&self, vnode: Weak<dyn HeldSegments>) {
        let mut vnodes = self.vnodes.lock();
        vnodes.retain(|known| known.strong_count() > 0);
        vnodes.push(vnode);
    }

    /// Whether it is time for [`enforce`](Self::enforce), because others fill the disk too.
    pub(crate) fn is_check_due(&self) -> bool {
        self.checked.lock().is_none_or(|checked| checked.elapsed() >= CHECK_INTERVAL)
    }

    /// Deletes what exceeds the bound, or takes the headroom.
    pub(crate) async fn enforce(&self) {
        *self.checked.lock() = Some(Instant::now());
        let _releasing = self.releasing.lock().await;
        let disk = self.disk_size().await;
        let mut holders = self.holders();
        let held: u64 = holders.iter().map(|holder| holder.bytes).sum();
        let excess = self.bound(disk).map_or(0, |bound| held.saturating_sub(bound));
        let freed = self.release(&mut holders, excess, Shortage::Bound).await;
        let missing = disk.map_or(0, missing_headroom).saturating_sub(freed);
        self.release(&mut holders, missing, Shortage::Disk).await;
    }

    /// Whether the disk has less than its headroom.
    pub(crate) async fn is_disk_short(&self) -> bool {
        self.disk_size().await.is_some_and(|disk| missing_headroom(disk) > 0)
    }

    /// How much must be freed so that a new file of `bytes` leaves the headroom. 0 if the disk cannot be measured.
    pub(crate) async fn missing_for(&self, bytes: u64) -> u64 {
        let missing = |disk: DiskSize| headroom(disk).saturating_add(bytes).saturating_sub(disk.free_bytes);
        self.disk_size().await.map_or(0, missing)
    }

    /// `None` if nothing limits the held segments of `vnode`. Blocks.
    pub(crate) fn space_forecast(&self, vnode: &dyn HeldSegments) -> Option<SpaceForecast> {
        let (disk, holders) = (self.measure.as_ref().and_then(|measure| measure()), self.holders());
        let held: u64 = holders.iter().map(|holder| holder.bytes).sum();
        let room = disk.map(|disk| held.saturating_add(disk.free_bytes).saturating_sub(headroom(disk)));
        let limit = self.bound(disk).into_iter().chain(room).min()?;
        let others = holders
            .iter()
            .filter(|holder| !std::ptr::addr_eq(Arc::as_ptr(&holder.segments), std::ptr::from_ref(vnode)));
        let growth =
            |holder: &Holder| Growth { bytes: holder.bytes, bytes_per_day: holder.segments.bytes_per_day() };
        Some(SpaceForecast { limit, others: others.map(growth).collect() })
    }

    fn bound(&self, disk: Option<DiskSize>) -> Option<u64> {
        self.bytes_max.or(disk.map(|disk| disk.total_bytes / BOUND_DIVISOR))
    }

    fn holders(&self) -> Vec<Holder> {
        let vnodes = Vec::from_iter(self.vnodes.lock().iter().filter_map(Weak::upgrade));
        let holders = vnodes.into_iter().map(|segments| Holder { bytes: segments.held_bytes(), segments });
        holders.filter(|holder| holder.bytes > 0).collect()
    }

    async fn disk_size(&self) -> Option<DiskSize> {
        let measure = self.measure.clone()?;
        timeout(MEASURE_MAX, blocking(move || Ok(measure()))).await.ok()?.ok()?
    }

    /// Takes from the largest holder until it is no longer the largest, and so on. Returns what was freed.
    async fn release(&self, holders: &mut Vec<Holder>, wanted: u64, shortage: Shortage) -> u64 {
        let mut freed = 0;
        while freed < wanted {
            holders.sort_by_key(|holder| holder.bytes);
            let Some(mut largest) = holders.pop() else { break };
            let lead = largest.bytes.saturating_sub(holders.last().map_or(0, |second| second.bytes));
            let bytes = lead.clamp(1, wanted - freed);
            let released = Arc::clone(&largest.segments).release(bytes, shortage).await;
            freed += released;
            largest.bytes = largest.bytes.saturating_sub(released);
            if released > 0 && largest.bytes > 0 {
                holders.push(largest);
            }
        }
        if freed > 0 {
            self.releases.fetch_add(1, Ordering::Relaxed);
        }
        freed
    }
}

impl raft::MakeRoom for HeldSpace {
    fn make_room(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let releases = self.releases.load(Ordering::Relaxed);
            let _releasing = self.releasing.lock().await;
            // What was freed for another writer may be enough for this one too.
            if self.releases.load(Ordering::Relaxed) != releases {
                return true;
            }
            let mut holders = self.holders();
            if holders.is_empty() {
                return false;
            }
            let missing = self.disk_size().await.map_or(0, missing_headroom);
            self.release(&mut holders, missing.max(1), Shortage::Disk).await > 0
        })
    }
}

impl fmt::Debug for HeldSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldSpace").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use raft::MakeRoom as _;

    use super::*;

    const SEGMENT_BYTES: u64 = 10;

    struct Segments(AtomicU64);

    impl HeldSegments for Segments {
        fn held_bytes(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn bytes_per_day(&self) -> u64 {
            0
        }

        fn release(self: Arc<Self>, bytes: u64, _: Shortage) -> BoxFuture<'static, u64> {
            let released = bytes.next_multiple_of(SEGMENT_BYTES).min(self.held_bytes());
            self.0.fetch_sub(released, Ordering::Relaxed);
            Box::pin(std::future::ready(released))
        }
    }

    /// On a disk of 1,600 bytes, whose default bound is 400 and whose headroom is 100.
    fn start(bytes_max: Option<u64>, free_bytes: u64, held: [u64; 3]) -> (HeldSpace, [Arc<Segments>; 3]) {
        let space =
            HeldSpace::new(bytes_max, Arc::new(move || Some(DiskSize { free_bytes, total_bytes: 1_600 })));
        let vnodes = held.map(|bytes| Arc::new(Segments(AtomicU64::new(bytes))));
        for vnode in &vnodes {
            space.register(Arc::<Segments>::downgrade(vnode));
        }
        (space, vnodes)
    }

    #[tokio::test]
    async fn the_largest_holders_yield_to_the_bound_and_the_headroom() {
        for (bytes_max, free_bytes, left) in [
            (Some(600), 500, [300, 200, 40]),
            (Some(500), 500, [260, 200, 40]),
            (None, 500, [180, 180, 40]),
            (Some(600), 70, [270, 200, 40]),
            (Some(520), 70, [270, 200, 40]),
        ] {
            let (space, vnodes) = start(bytes_max, free_bytes, [300, 200, 40]);
            space.enforce().await;
            assert_eq!(vnodes.map(|vnode| vnode.held_bytes()), left, "{bytes_max:?} {free_bytes}");
        }
    }

    #[test]
    fn the_outlook_follows_the_order_in_which_holders_yield() {
        for (bytes_max, free_bytes, expected) in [
            // The second vnode is cut to 180 along with the first.
            (None, 900, Some(81)),
            (Some(600), 900, Some(261)),
            (Some(600), 110, Some(56)),
            (Some(200), 900, Some(0)),
            (Some(u64::MAX), u64::MAX, None),
        ] {
            let (space, vnodes) = start(bytes_max, free_bytes, [100, 200, 40]);
            let space_forecast = space.space_forecast(&*vnodes[0]).unwrap();
            let left_s = space_forecast.seconds_until_release(Growth { bytes: 100, bytes_per_day: 86_400 });
            assert_eq!(left_s, expected, "{bytes_max:?} {free_bytes}");
        }
    }

    /// A quota can refuse a write while the file system has room.
    #[tokio::test]
    async fn a_refused_write_gets_a_segment_until_none_is_left() {
        let (space, _vnodes) = start(None, 500, [10, 0, 10]);
        assert_eq!(
            [space.make_room().await, space.make_room().await, space.make_room().await],
            [true, true, false]
        );
    }
}
