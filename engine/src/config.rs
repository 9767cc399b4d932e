//! The settings and limits of a node.

use std::path::PathBuf;
use std::time::Duration;

use model::Zone;
use query::engine::EngineSettings;

/// What the operator has chosen about the meaning of statements.
#[derive(Clone, Debug, Default)]
pub struct SqlSettings {
    /// The time zone of connections that name none.
    pub zone: Zone,
    /// The absolute path of the directory from which `INSERT .. FILE` may read. Without it, no file is read.
    pub insert_file_dir: Option<PathBuf>,
}

/// Resource limits of a node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The memory budget for memtables, caches and queries together.
    pub memory_bytes: usize,
    /// The queries' share of that budget, and their parallelism.
    pub queries: EngineSettings,
    /// The most bytes in the spill files of all queries. Zero forbids spilling.
    pub query_spill_bytes: u64,
    /// Queries whose results stay unread this long are cancelled.
    pub result_idle_timeout: Duration,
    /// Sessions that are unused for this long end. Zero turns that off.
    pub session_idle_timeout: Duration,
    /// Threads that queries may use for disk reads. Each can hold a file descriptor.
    pub blocking_threads: usize,
    /// Limits and timers of integrations.
    pub integrations: IntegrationLimits,
}

impl Limits {
    /// The share of the memory budget for memtables and caches.
    #[must_use]
    pub const fn storage_bytes(&self) -> usize {
        self.memory_bytes.saturating_sub(self.queries.memory_bytes)
    }
}

/// Limits and timers of integrations.
#[derive(Clone, Copy, Debug)]
pub struct IntegrationLimits {
    /// The most integrations that may exist. Zero is no limit.
    pub count_max: u32,
    /// How long a statement waits for an executor to validate a configuration.
    pub check_timeout: Duration,
    /// The time between two cleanups.
    pub cleanup_period: Duration,
    /// An integration that is disabled for longer loses its backlog. `None` keeps it.
    pub cleanup_ttl: Option<Duration>,
    /// How long a dead letter is kept.
    pub dead_letters_ttl: Duration,
    /// The most that the dead letters of one integration, source or queue may take.
    pub dead_letters_bytes_max: u64,
}

impl Default for IntegrationLimits {
    fn default() -> Self {
        Self {
            count_max: 0,
            check_timeout: Duration::from_secs(20),
            cleanup_period: Duration::from_hours(3),
            cleanup_ttl: Some(Duration::from_hours(7 * 24)),
            dead_letters_ttl: Duration::from_hours(7 * 24),
            dead_letters_bytes_max: 1 << 30,
        }
    }
}
