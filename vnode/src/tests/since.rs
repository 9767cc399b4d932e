//! Searches by time after the clock was wrong.

use model::{Clock, ClockHistory, Code};
use parking_lot::Mutex;

use super::*;

const S: i64 = 1_000_000_000;

/// A clock that remembers its jumps, as the server's does.
#[derive(Debug)]
struct JumpingClock {
    time: ManualClock,
    history: Mutex<ClockHistory>,
}

impl Clock for JumpingClock {
    fn now_ns(&self) -> i64 {
        self.time.now_ns()
    }

    fn history(&self) -> ClockHistory {
        self.history.lock().clone()
    }
}

struct Log {
    clock: Arc<JumpingClock>,
    vnode: Arc<Vnode>,
    _dir: tempfile::TempDir,
}

impl Log {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(JumpingClock { time: ManualClock::at(START_NS), history: Mutex::default() });
        let options = options(dir.path(), database(1));
        let vnode = Vnode::open(options, Arc::new(StdDisk), Arc::clone(&clock) as _).await.unwrap();
        with_meter(&vnode).await;
        Self { clock, vnode, _dir: dir }
    }

    async fn write_after(&self, waits_s: &[i64]) {
        for wait_s in waits_s {
            self.clock.time.advance_ns(wait_s * S);
            self.vnode.write(rows(&[("a", 0, 1)], Some(1))).await.unwrap();
        }
    }

    fn jump(&self, by_s: i64) {
        self.clock.time.advance_ns(by_s * S);
        self.clock.history.lock().note_jump(self.clock.now_ns(), by_s * S);
    }

    /// Those of `times_s` that are refused.
    async fn refused(&self, times_s: &[i64]) -> Vec<i64> {
        let mut refused = Vec::new();
        for time_s in times_s {
            if let Err(error) = self.vnode.since(START_NS + time_s * S).await {
                assert_eq!(error.code(), Code::ClockUncertain);
                refused.push(*time_s);
            }
        }
        refused
    }
}

#[tokio::test]
async fn a_clock_that_stayed_behind_blurs_all_that_time_unless_nothing_was_written() {
    let log = Log::new().await;
    log.write_after(&[100]).await;
    log.jump(-100);
    log.write_after(&[100, 200, 200, 200, 1_000]).await;
    log.jump(100);
    log.write_after(&[100, 100]).await;
    assert_eq!(log.refused(&[550, 750, 1_400, 1_750, 1_950]).await, [550, 750, 1_750]);
    log.vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_write_within_the_tolerance_of_a_measured_jump_is_not_skipped() {
    let log = Log::new().await;
    log.write_after(&[100]).await;
    log.clock.time.advance_ns(50 * S);
    log.jump(3_600);
    assert_eq!(log.refused(&[3_699, 3_702, 3_730]).await, [3_699, 3_702]);
    log.vnode.close().await.unwrap();
}

#[tokio::test]
async fn repeated_times_are_refused_only_from_before_the_history() {
    let log = Log::new().await;
    log.write_after(&[100, 100, 900, 0, 100, 100, 0, 100]).await;
    assert_eq!(log.refused(&[500, 1_150, 1_250]).await, [0; 0]);
    log.clock.history.lock().began_ns = START_NS + 1_200 * S;
    assert_eq!(log.refused(&[150, 500, 1_150, 1_250]).await, [500, 1_150]);
    log.vnode.close().await.unwrap();
}
