//! `DIR/CLOCK`: the last reading of the wall clock, what is left of its grace period, and its past jumps.
//!
//! ```text
//! time 1772352000000000000
//! pause 82800000000000
//! series 3600000000000 82800000000000
//! shown 1740816000000000000 1772352000000000000
//! jump 31536000000000000 82800000000000
//! boot 3f2a5c0e9b7d41c68e0d5a1b2c3d4e5f 1772300000000000000
//! measured 1772348400000000000 31536000000000000
//! crc32 5f0c11d2
//! ```
//!
//! The numbers are nanoseconds. `time`, `pause`, `series` and `jump` are the fields of a [`ClockRecord`]. The other lines
//! are a [`JumpRecord`]: `shown` has the start of its history and its last reading, and each jump is `measured` or `presumed`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::{ClockHistory, ClockJump, ClockRecord, PendingJump, Result};
use parking_lot::Mutex;
use routing::{Boot, JumpRecord, SystemClock};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use wal::Disk;

use super::checked_text;
use super::data_dir::{CLOCK_FILE, DataDir};
use super::scratch::{blocking, io_error};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a crash, the record is at most this old.
const STORE_INTERVAL: Duration = Duration::from_mins(1);
const REMINDER_INTERVAL: Duration = Duration::from_hours(1);

type Record = (ClockRecord, JumpRecord);

/// The task that checks a node's clock and stores its record.
#[derive(Debug)]
pub(crate) struct ClockKeeper {
    stop: Arc<Notify>,
    task: Mutex<JoinSet<()>>,
}

#[derive(Clone)]
struct ClockFile {
    clock: Arc<SystemClock>,
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl ClockKeeper {
    /// Tells `clock` what the last run has stored. Call it before anything in the directory is created or opened.
    pub async fn start(clock: &Arc<SystemClock>, disk: &Arc<dyn Disk>, data_dir: &DataDir) -> Self {
        let file =
            ClockFile { clock: Arc::clone(clock), disk: Arc::clone(disk), path: data_dir.clock_file() };
        if data_dir.mnode().exists() || !data_dir.vnodes().is_ok_and(|vgroups| vgroups.is_empty()) {
            clock.resume(file.read());
        }
        file.store().await;
        let (stop, mut task) = (Arc::new(Notify::new()), JoinSet::new());
        task.spawn(file.keep(Arc::clone(&stop)));
        Self { stop, task: Mutex::new(task) }
    }

    /// Stores the record for the last time.
    pub async fn close(&self) {
        self.stop.notify_one();
        let mut task = std::mem::take(&mut *self.task.lock());
        task.join_next().await;
    }
}

impl ClockFile {
    async fn keep(self, stop: Arc<Notify>) {
        let (mut stored_at, mut reminded_at) = (Instant::now(), Instant::now());
        let mut last = self.clock.status();
        while timeout(CHECK_INTERVAL, stop.notified()).await.is_err() {
            let status = self.clock.status();
            let has_changed =
                (status.jumps, status.grace_left_ms > 0) != (last.jumps, last.grace_left_ms > 0);
            if has_changed || stored_at.elapsed() >= STORE_INTERVAL {
                self.store().await;
                stored_at = Instant::now();
            }
            if !status.is_expiry_paused() {
                reminded_at = Instant::now();
            } else if reminded_at.elapsed() >= REMINDER_INTERVAL {
                tracing::warn!("{}", status.note());
                reminded_at = Instant::now();
            }
            last = status;
        }
        self.store().await;
    }

    /// `None` starts a grace period, so a file that cannot be read loses no data.
    fn read(&self) -> Option<Record> {
        let path = self.path.display();
        let bytes = wal::read_file(&*self.disk, &self.path)
            .inspect_err(|error| tracing::warn!(%path, %error, "cannot read the record of the clock"))
            .ok()??;
        let record = decode(&bytes);
        if record.is_none() {
            tracing::warn!(%path, "the record of the clock is damaged, replacing it");
        }
        record
    }

    /// After a failure the older record stays, which can only make the next start wait longer.
    async fn store(&self) {
        let Self { clock, disk, path } = self.clone();
        if let Err(error) = blocking(move || write(&*disk, &path, &clock.record())).await {
            tracing::warn!(%error, "cannot store the record of the clock");
        }
    }
}

/// Records that the data in `data_dir` is that of `time_ns`, as if its server had stopped then. Blocks.
pub(crate) fn write_stop_time(
    disk: &dyn Disk,
    data_dir: &Path,
    time_ns: i64,
    history: ClockHistory,
) -> Result<()> {
    let record = ClockRecord { wall_ns: time_ns, ..ClockRecord::default() };
    write(disk, &data_dir.join(CLOCK_FILE), &(record, JumpRecord { history, time_ns, boot: None }))
}

/// Gives `data_dir` the jumps that `survivor` knows of, and a whole grace period. Without a record there, that period
/// begins at the first start anyway. Blocks.
pub(crate) fn copy_with_grace(disk: &dyn Disk, survivor: &Path, data_dir: &Path) -> Result<()> {
    let bytes = wal::read_file(disk, &survivor.join(CLOCK_FILE)).ok().flatten();
    let Some((record, jumps)) = bytes.and_then(|bytes| decode(&bytes)) else { return Ok(()) };
    let record = ClockRecord { wall_ns: record.wall_ns, pause_left_ns: i64::MAX, ..ClockRecord::default() };
    write(disk, &data_dir.join(CLOCK_FILE), &(record, JumpRecord { boot: None, ..jumps }))
}

fn write(disk: &dyn Disk, path: &Path, record: &Record) -> Result<()> {
    wal::write_file_atomic(disk, path, encode(record).as_bytes())
        .map_err(|cause| io_error("cannot write a file", path, cause))
}

fn encode((record, JumpRecord { history, time_ns, boot }): &Record) -> String {
    let ClockRecord { wall_ns, pause_left_ns, series_ns, series_left_ns, pending } = record;
    let ClockHistory { began_ns, jumps } = history;
    let mut text = format!(
        "time {wall_ns}\npause {pause_left_ns}\nseries {series_ns} {series_left_ns}\nshown {began_ns} {time_ns}\n"
    );
    text.extend(pending.iter().map(|PendingJump { by_ns, left_ns }| format!("jump {by_ns} {left_ns}\n")));
    text.extend(boot.map(|Boot { id, started_ns }| format!("boot {id:032x} {started_ns}\n")));
    text.extend(jumps.iter().map(|ClockJump { to_ns, by_ns, is_presumed }| {
        format!("{} {to_ns} {by_ns}\n", if *is_presumed { "presumed" } else { "measured" })
    }));
    checked_text::seal(&text)
}

fn decode(bytes: &[u8]) -> Option<Record> {
    let pair = |text: &str| -> Option<(i64, i64)> {
        let (first, second) = text.split_once(' ')?;
        first.parse().ok().zip(second.parse().ok())
    };
    let mut lines = checked_text::open(bytes)?.lines();
    let wall_ns = lines.next()?.strip_prefix("time ")?.parse().ok()?;
    let pause_left_ns = lines.next()?.strip_prefix("pause ")?.parse().ok()?;
    let (series_ns, series_left_ns) = pair(lines.next()?.strip_prefix("series ")?)?;
    let (began_ns, time_ns) = pair(lines.next()?.strip_prefix("shown ")?)?;
    let (mut pending, mut boot, mut jumps) = (Vec::new(), None, Vec::new());
    for line in lines {
        match line.split_once(' ')? {
            ("jump", rest) => {
                pending.push(pair(rest).map(|(by_ns, left_ns)| PendingJump { by_ns, left_ns })?)
            }
            ("boot", rest) => {
                let (id, started_ns) = rest.split_once(' ')?;
                boot = Some(Boot {
                    id: u128::from_str_radix(id, 16).ok()?,
                    started_ns: started_ns.parse().ok()?,
                });
            }
            (kind @ ("measured" | "presumed"), rest) => {
                let (to_ns, by_ns) = pair(rest)?;
                jumps.push(ClockJump { to_ns, by_ns, is_presumed: kind == "presumed" });
            }
            _ => return None,
        }
    }
    let record = ClockRecord { wall_ns, pause_left_ns, series_ns, series_left_ns, pending };
    Some((record, JumpRecord { history: ClockHistory { began_ns, jumps }, time_ns, boot }))
}

#[cfg(test)]
mod tests {
    use model::Clock as _;
    use wal::StdDisk;

    use super::*;

    const HOUR_NS: i64 = 3_600_000_000_000;
    const START_NS: i64 = 500_000 * HOUR_NS;

    /// Starts a node whose clock shows `now_ns`.
    async fn start(data_dir: &DataDir, now_ns: i64) -> (Arc<SystemClock>, ClockKeeper) {
        let (clock, disk): (_, Arc<dyn Disk>) = (Arc::new(SystemClock::simulated(now_ns)), Arc::new(StdDisk));
        let keeper = ClockKeeper::start(&clock, &disk, data_dir).await;
        std::fs::create_dir_all(data_dir.mnode()).unwrap();
        (clock, keeper)
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_across_a_restart_pauses_deletion_through_later_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        for (hours, grace_left_hours) in [(0, 0), (0, 0), (9_000, 24), (9_000, 23)] {
            let (clock, keeper) = start(&data_dir, START_NS + hours * HOUR_NS).await;
            assert_eq!(clock.status().grace_left_ms, grace_left_hours * 3_600_000);
            clock.advance_ns(HOUR_NS);
            keeper.close().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_survives_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        std::fs::create_dir_all(data_dir.mnode()).unwrap();
        let (clock, keeper) = start(&data_dir, START_NS).await;
        tokio::time::sleep(CHECK_INTERVAL * 2).await;
        assert!(clock.end_grace(), "a directory of an earlier format has no record");
        tokio::time::sleep(CHECK_INTERVAL * 2).await;
        drop(keeper);
        assert_eq!(start(&data_dir, START_NS).await.0.expiry_now_ns(), Some(START_NS));
    }

    #[tokio::test(start_paused = true)]
    async fn every_jump_is_remembered_after_a_crash_and_a_recovery() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let (clock, keeper) = start(&data_dir, START_NS).await;
        for _ in 0..2 {
            tokio::time::sleep(CHECK_INTERVAL * 2).await;
            clock.jump_ns(HOUR_NS);
        }
        tokio::time::sleep(CHECK_INTERVAL * 2).await;
        drop(keeper);
        let history = start(&data_dir, clock.now_ns()).await.0.history();
        assert_eq!((history.jumps.len(), history), (2, clock.history()));

        let recovered_dir = tempfile::tempdir().unwrap();
        let recovered = DataDir::open(recovered_dir.path()).unwrap();
        std::fs::create_dir_all(recovered.mnode()).unwrap();
        copy_with_grace(&StdDisk, dir.path(), recovered_dir.path()).unwrap();
        let copy = start(&recovered, clock.now_ns()).await.0;
        assert_eq!((copy.history(), copy.status().grace_left_ms), (clock.history(), 86_400_000));
    }

    #[test]
    fn the_format_is_fixed_and_a_changed_digit_is_noticed() {
        let pending = vec![PendingJump { by_ns: -5, left_ns: 6 }];
        let record = ClockRecord { wall_ns: 1, pause_left_ns: 2, series_ns: 3, series_left_ns: 4, pending };
        let jumps =
            [false, true].map(|is_presumed| ClockJump { to_ns: 10, by_ns: -11, is_presumed }).to_vec();
        let (history, boot) = (ClockHistory { began_ns: 7, jumps }, Some(Boot { id: 255, started_ns: 9 }));
        let record = (record, JumpRecord { history, time_ns: 8, boot });
        let text = encode(&record);
        let expected = "time 1\npause 2\nseries 3 4\nshown 7 8\njump -5 6\nboot 000000000000000000000000000000ff 9\n\
                        measured 10 -11\npresumed 10 -11\ncrc32 ";
        assert!(text.starts_with(expected), "{text}");
        assert_eq!(decode(text.as_bytes()), Some(record));
        assert_eq!(decode(text.replace("pause 2", "pause 0").as_bytes()), None);
    }
}
