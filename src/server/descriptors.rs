//! How the process's limit on open files is divided: a quarter for the descriptor cache, up to a quarter for disk calls in
//! progress, and the rest for connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// What macOS accepts as a soft limit although it reports the hard limit as unlimited (`OPEN_MAX`).
const PORTABLE_LIMIT: u64 = 10_240;
/// Linux's default for `fs.nr_open`.
const WANTED_LIMIT: u64 = 1 << 20;
const CACHED_MAX: usize = 65_536;
/// tokio's default.
const BLOCKING_THREADS_MAX: usize = 512;

/// Raises the soft limit towards the hard limit. If the system refuses, the server works within the limit it has.
pub fn raise_limit() {
    let Rlimit { current: Some(current), maximum } = getrlimit(Resource::Nofile) else { return };
    for wanted in [WANTED_LIMIT, PORTABLE_LIMIT] {
        let wanted = maximum.map_or(wanted, |maximum| maximum.min(wanted));
        if wanted <= current || setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok()
        {
            return;
        }
    }
}

/// The soft limit in force.
pub fn limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// How many data files and WAL segments stay open.
pub fn cache_capacity() -> usize {
    (limit() / 4).clamp(1, CACHED_MAX)
}

/// The size of the blocking pool of each of the two runtimes. A thread may hold a descriptor outside the cache, such as a
/// checkpoint or a directory, and all vgroups may flush at once.
pub fn blocking_threads() -> usize {
    // Compaction can occupy a thread for each core, and must not starve the WAL.
    let least = std::thread::available_parallelism().map_or(1, usize::from) + 8;
    (limit() / 8).min(BLOCKING_THREADS_MAX).max(least)
}

/// How many descriptors are left for connections.
pub fn connections() -> usize {
    limit() / 2
}
