//! Watches the free space of the data directory: renews the reserve, flushes early, and warns.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::disk_reserve::{AMPLE_BYTES, Room};
use super::vnodes::Vnodes;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The log warns when less than this part of the disk is available, unless that is still ample.
const LOW_SHARE: u64 = 10;

/// What the log has said last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    Enough,
    Low,
    Full,
}

impl Level {
    fn next(self, room: Room) -> Self {
        let low_bytes = AMPLE_BYTES.min(room.total_bytes / LOW_SHARE);
        // It takes more to end the warning, so that temporary files do not repeat it.
        let enough_bytes = if self == Self::Enough { low_bytes } else { low_bytes + low_bytes / 4 };
        if room.is_full() {
            Self::Full
        } else if room.available_bytes() < enough_bytes {
            Self::Low
        } else {
            Self::Enough
        }
    }
}

/// Runs until `stop` is set or dropped. It does not keep the data directory locked.
pub(crate) async fn run(vnodes: Weak<Vnodes>, mut stop: watch::Receiver<bool>) {
    let Some(admission) = vnodes.upgrade().map(|vnodes| Arc::clone(vnodes.admission())) else { return };
    let mut level = Level::Enough;
    loop {
        if let Some(room) = admission.measure().await {
            level = report(level, room);
            let needs_flush = room.needs_flush(admission.memtable_bytes());
            let online =
                vnodes.upgrade().filter(|_| needs_flush || room.is_full()).map(|vnodes| vnodes.online());
            let online = online.unwrap_or_default();
            admission.reserve.set_expiring(online.iter().any(|vnode| vnode.has_expired_files()));
            online.iter().for_each(|vnode| vnode.request_flush());
        }
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            () = admission.reserve.shrunk.notified() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

fn report(before: Level, room: Room) -> Level {
    let (level, available_bytes, total_bytes) = (before.next(room), room.available_bytes(), room.total_bytes);
    metrics::gauge!("tidemark_disk_available_bytes").set(available_bytes as f64);
    metrics::gauge!("tidemark_disk_size_bytes").set(total_bytes as f64);
    metrics::gauge!("tidemark_disk_full").set(f64::from(u8::from(level == Level::Full)));
    match (before, level) {
        (Level::Enough | Level::Low, Level::Full) => {
            tracing::warn!(
                available_bytes,
                total_bytes,
                "the disk is full: refusing new rows until there is space"
            );
        }
        (Level::Enough, Level::Low) => {
            tracing::warn!(available_bytes, total_bytes, "the disk is filling up: add space or delete data");
        }
        (Level::Full, Level::Enough | Level::Low) => {
            tracing::info!(available_bytes, total_bytes, "the disk has space for new rows again");
        }
        _ => {}
    }
    level
}
