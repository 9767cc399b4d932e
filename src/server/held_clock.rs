//! `tidemark serve --held-clock`: time passes when a test says so. Each line on stdin is a number of milliseconds to move
//! the clock on, and is answered by the same number on stdout once the checks of consumers that were due are done. The line
//! `jump MS` instead sets the wall clock forward or back without any time passing, and is echoed too.
//!
//! Whoever can write to a process's stdin has started it, so that this opens nothing to anybody else.

use std::io::{self, BufRead as _, Write as _};
use std::time::Duration;

use mnode::Mnode;
use model::{Error, Result};
use routing::SystemClock;
use tokio::sync::mpsc;

/// Lines that may wait.
const LINES_MAX: usize = 16;

/// One line of stdin.
#[derive(Clone, Copy, Debug)]
pub enum ClockChange {
    /// Time passes.
    Advance(Duration),
    /// The wall clock jumps.
    Jump { by_ms: i64 },
}

impl ClockChange {
    fn parse(line: &str) -> Option<Self> {
        Some(match line.strip_prefix("jump ") {
            Some(by_ms) => Self::Jump { by_ms: by_ms.parse().ok()? },
            None => Self::Advance(Duration::from_millis(line.parse().ok()?)),
        })
    }
}

/// The test's hand on the clock.
#[derive(Debug)]
pub struct HeldClock {
    asked: mpsc::Receiver<ClockChange>,
    /// What it was moved on by since consumers were last checked. Time that passes by itself does not count: what a test
    /// sees depends on what it asked for alone.
    since_check: Duration,
}

impl HeldClock {
    /// Begins to listen to stdin. The thread that does ends with its input, or with the process.
    ///
    /// # Errors
    /// Where no thread can be started.
    pub fn listen() -> Result<Self> {
        let (asks, asked) = mpsc::channel(LINES_MAX);
        let listen = move || {
            let lines = io::stdin().lock().lines().map_while(io::Result::ok);
            for change in lines.map_while(|line| ClockChange::parse(line.trim())) {
                if asks.blocking_send(change).is_err() {
                    return;
                }
            }
        };
        std::thread::Builder::new().name("held-clock".into()).spawn(listen).map_err(Error::internal)?;
        Ok(Self { asked, since_check: Duration::ZERO })
    }

    /// What is asked for next; never, once nobody can ask any more.
    pub async fn asked(&mut self) -> ClockChange {
        match self.asked.recv().await {
            Some(change) => change,
            None => std::future::pending().await,
        }
    }

    /// Changes the clock, and says so on stdout.
    ///
    /// # Errors
    /// Of the metadata's log, or of stdout.
    pub async fn apply(&mut self, clock: &SystemClock, mnode: &Mnode, change: ClockChange) -> Result<()> {
        let answer = match change {
            ClockChange::Advance(by) => {
                self.advance(clock, mnode, by).await?;
                by.as_millis().to_string()
            }
            ClockChange::Jump { by_ms } => {
                clock.jump_ns(by_ms.saturating_mul(1_000_000));
                format!("jump {by_ms}")
            }
        };
        let mut stdout = io::stdout();
        writeln!(stdout, "{answer}").and_then(|()| stdout.flush()).map_err(Error::internal)
    }

    /// Moves the clock on, stopping at each check of consumers that is due on the way.
    async fn advance(&mut self, clock: &SystemClock, mnode: &Mnode, by: Duration) -> Result<()> {
        let mut left = by;
        while !left.is_zero() {
            let interval = mnode.check_interval();
            let step = left.min(interval.saturating_sub(self.since_check));
            clock.advance_ns(i64::try_from(step.as_nanos()).unwrap_or(i64::MAX));
            left -= step;
            self.since_check += step;
            if self.since_check >= interval {
                self.since_check = Duration::ZERO;
                mnode.tick().await?;
            }
        }
        Ok(())
    }
}
