//! Runs a simulation on paused time, from a seed.
//!
//! Time advances only while every task waits and no disk work is queued. Work on a blocking thread must therefore not
//! wait for a timer or a task, and other threads do not hold time back.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Once;

use model::{Code, Error, Result};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

thread_local! {
    /// tokio catches the panics of a node's tasks.
    static HAS_PANICKED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `story` on a new runtime. The first call of a process installs the `log` filter.
pub fn block_on<T>(log: Option<String>, story: impl Future<Output = T>) -> T {
    static HOOKS: Once = Once::new();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    // With one thread for disk work, a power loss falls between two pieces of it.
    let runtime = runtime.enable_time().start_paused(true).max_blocking_threads(1).build().unwrap();
    runtime.block_on(async { HOOKS.call_once(|| install_hooks(log)) });
    runtime.block_on(story)
}

/// Whether a task of this thread has panicked since the last call.
pub fn has_panicked() -> bool {
    HAS_PANICKED.take()
}

fn install_hooks(log: Option<String>) {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.set(true);
        print_panic(panic);
    }));
    if let Some(filter) = log {
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
        log.with_timer(Stopwatch(Instant::now())).init();
    }
}

/// Prints the seconds of paused time since it was made.
struct Stopwatch(Instant);

impl FormatTime for Stopwatch {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        write!(writer, "{:>8.3}", self.0.elapsed().as_secs_f64())
    }
}

/// The number in an environment variable.
pub fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// The seed that the variable `one` names, or else as many seeds as the variable `count` asks for.
pub fn seeds(one: &str, count: &str, default_count: u64) -> Range<u64> {
    number(one).map_or(0..number(count).unwrap_or(default_count), |seed| seed..seed + 1)
}

/// A generator whose use does not depend on how the tasks interleave.
pub fn fork(random: &mut ChaCha8Rng) -> ChaCha8Rng {
    ChaCha8Rng::seed_from_u64(random.random())
}

/// Fails with `what` unless `condition` holds.
pub fn ensure(condition: bool, what: &str) -> Result<()> {
    if condition { Ok(()) } else { Err(Error::text(Code::Conflict, format!("expected: {what}"))) }
}
