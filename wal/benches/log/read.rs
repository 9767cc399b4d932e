//! Reading: from end to end, and at random versions.

use std::cell::LazyCell;
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput};
use rustix::time::{ClockId, clock_gettime};
use tempfile::TempDir;
use wal::{Options, ReadMode, Version, Wal};

use crate::{Against, filled, noise};

const BYTES: u64 = 512 << 20;

const MODES: [ReadMode; 2] = [ReadMode::Pread, ReadMode::Mmap];

/// A directory with a log of [`BYTES`] in records of `len` bytes.
fn log_dir(len: usize) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path(), &noise(len), BYTES / len as u64);
    dir
}

fn open(dir: &Path, mode: ReadMode) -> Wal {
    Wal::open(mode.disk(), dir, Options::default(), 0).unwrap().0
}

fn read_all(log: &Wal, count: u64) {
    let mut reader = log.reader(Version(0));
    for _ in 0..count {
        black_box(reader.next().unwrap().unwrap());
    }
}

fn segment_paths(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.extension().is_some_and(|ext| ext == "log")).collect()
}

#[allow(unsafe_code)]
fn checksum_mapped(paths: &[PathBuf]) {
    for path in paths {
        let file = std::fs::File::open(path).unwrap();
        // SAFETY: nobody changes these files while the benchmark runs.
        let map = unsafe { memmap2::Mmap::map(&file).unwrap() };
        black_box(crc32fast::hash(&map));
    }
}

/// CPU time of `work`. A warm read never waits, and CPU time stays comparable on a busy machine.
fn warm(_paths: &[PathBuf], work: &dyn Fn()) -> Duration {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let begin = now();
    work();
    now() - begin
}

/// Elapsed time of `work` after the files are dropped from the page cache.
#[cfg(target_os = "linux")]
fn cold(paths: &[PathBuf], work: &dyn Fn()) -> Duration {
    for path in paths {
        let file = std::fs::File::open(path).unwrap();
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }
    crate::timed(work)
}

pub(crate) fn sequential(c: &mut Criterion) {
    compare(c, "warm", 64, warm);
    compare(c, "warm", 1, warm);
    #[cfg(target_os = "linux")]
    compare(c, "cold", 1, cold);
}

/// Reads a log of `kib` KiB records in each mode.
fn compare(c: &mut Criterion, cache: &str, kib: usize, measure: fn(&[PathBuf], &dyn Fn()) -> Duration) {
    // Lazy, so that a benchmark that is filtered out writes nothing.
    let dir = LazyCell::new(|| log_dir(kib << 10));
    let paths = LazyCell::new(|| segment_paths(dir.path()));
    for mode in MODES {
        let log = LazyCell::new(|| open(dir.path(), mode));
        let pass = |work: &dyn Fn()| {
            LazyCell::force(&log);
            measure(&paths, work)
        };
        let name =
            format!("{cache} read of {kib} KiB records, {mode}, against crc32fast over a fresh mapping");
        let row = Against { name: &name, aim: ">= 0.8", throughput: Throughput::Bytes(BYTES) };
        let count = BYTES / (kib << 10) as u64;
        row.run(c, || pass(&|| read_all(&log, count)), || pass(&|| checksum_mapped(&paths)));
    }
}

/// Percentiles of reads at random versions. Criterion knows means only.
pub(crate) fn seek(c: &mut Criterion) {
    for (kib, mode) in [1, 64].into_iter().flat_map(|kib| MODES.map(|mode| (kib, mode))) {
        let name = format!("seek, {kib} KiB records, {mode}");
        let count = BYTES / (kib << 10) as u64;
        let dir = LazyCell::new(|| log_dir(kib << 10));
        let log = LazyCell::new(|| open(dir.path(), mode));
        let mut times = Vec::new();
        let mut at = 1_u64;
        c.bench_function(&format!("log/{name}"), |b| {
            let mut reader = log.reader(Version(0));
            b.iter_custom(|iterations| {
                let mut total = Duration::ZERO;
                for _ in 0..iterations {
                    at = at.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    let begin = Instant::now();
                    reader.seek(Version((at >> 20) % count));
                    black_box(reader.next().unwrap().unwrap());
                    let took = begin.elapsed();
                    times.push(took);
                    total += took;
                }
                total
            });
        });
        if times.len() < 1000 {
            continue; // filtered out
        }
        times.sort();
        let percentile = |thousandths: usize| times[times.len() * thousandths / 1000].as_secs_f64() * 1e6;
        let (p50, p99) = (percentile(500), percentile(990));
        println!("FIGURE {name}: p50 {p50:.1} us, p99 {p99:.1} us of {} (aim: p99 <= 20 us)", times.len());
    }
}
