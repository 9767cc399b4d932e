use std::io::IoSlice;

use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::StdDisk;
use crate::sim::{Op, SimDisk, SimFault};

const EIO: i32 = 5;
const EMFILE: i32 = 24;

fn simulated(capacity: usize) -> (Arc<SimDisk>, DescriptorCache) {
    let disk = Arc::new(SimDisk::new());
    (Arc::clone(&disk), DescriptorCache::new(disk, capacity))
}

fn create(cache: &DescriptorCache, path: impl AsRef<Path>, byte: u8) -> Arc<dyn DiskFile> {
    let file = cache.create(path.as_ref()).unwrap();
    file.write_at(&[IoSlice::new(&[byte])], 0).unwrap();
    file
}

fn read(file: &Arc<dyn DiskFile>) -> u8 {
    let mut byte = [0];
    file.read_at(&mut byte, 0).unwrap();
    byte[0]
}

fn descriptors(cache: &DescriptorCache) -> usize {
    let registry = cache.0.registry.lock();
    registry.open.len() + registry.pinned
}

#[test]
fn removed_files_stay_readable_within_the_capacity() {
    let (disk, cache) = simulated(4);
    let files: Vec<_> = (0..50).map(|n| create(&cache, format!("/d/{n}"), n)).collect();
    (0..50).for_each(|n| cache.remove(Path::new(&format!("/d/{n}"))).unwrap());
    assert_eq!(cache.list(Path::new("/d")).unwrap(), []);
    for (n, file) in (0..).zip(&files) {
        assert_eq!(read(file), n);
        assert!(descriptors(&cache) <= 4);
    }
    drop(files);
    assert_eq!((disk.files().len(), descriptors(&cache)), (0, 0));
}

#[test]
fn a_removal_cut_short_by_a_crash_is_finished() {
    let (disk, cache) = simulated(4);
    disk.put(Path::new("/d/1.log.7.deleted"), b"ours");
    disk.put(Path::new("/d/1.log.deleted"), b"an operator's");
    assert_eq!(cache.list(Path::new("/d")).unwrap().len(), 1);
    assert_eq!(disk.files(), [("/d/1.log.deleted".into(), b"an operator's".to_vec())]);
}

#[test]
fn a_sync_after_eviction_is_durable_and_needs_no_descriptor() {
    for seed in 0..20 {
        let (disk, cache) = simulated(1);
        let evicted = create(&cache, "/d/a", 7);
        let _other = create(&cache, "/d/b", 8);
        disk.fail_nth(Op::Open, 0, SimFault::Errno(EIO));
        evicted.sync().unwrap();
        cache.sync_dir(Path::new("/d")).unwrap();
        disk.crash(seed);
        assert!(disk.files().contains(&("/d/a".into(), vec![7])), "seed {seed}");
    }
}

#[test]
fn a_sync_that_fails_at_eviction_is_reported_to_the_writer() {
    let (disk, cache) = simulated(1);
    let evicted = create(&cache, "/d/a", 7);
    disk.fail_nth(Op::Sync, 0, SimFault::Errno(EIO));
    create(&cache, "/d/b", 8).sync().unwrap();
    assert_eq!(read(&evicted), 7);
    assert_eq!(evicted.sync().unwrap_err().raw_os_error(), Some(EIO));
}

#[test]
fn emfile_evicts_and_retries() {
    let (disk, cache) = simulated(4);
    let _cached = create(&cache, "/d/a", 7);
    let open = || {
        disk.fail_nth(Op::Open, 0, SimFault::Errno(EMFILE));
        cache.open(Path::new("/d/a"), Access::Read)
    };
    assert_eq!(read(&open().unwrap()), 7);
    assert_eq!(open().unwrap_err().raw_os_error(), Some(EMFILE), "nothing is left to evict");
}

#[test]
fn handles_keep_their_file_while_other_threads_replace_and_remove_it() {
    let dir = tempfile::tempdir().unwrap();
    let cache = DescriptorCache::new(Arc::new(StdDisk), 6);
    let work = |seed: u64| {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let temp = dir.path().join(format!("{seed}.tmp"));
        let mut held = Vec::new();
        for byte in 0..150 {
            let path = dir.path().join(rng.random_range(0..8).to_string());
            let outcome = match rng.random_range(0..3) {
                0 => {
                    held.push((byte, create(&cache, &temp, byte)));
                    cache.rename(&temp, &path)
                }
                1 => cache.open(&path, Access::Read).map(|file| held.push((read(&file), file))),
                _ => cache.remove(&path),
            };
            assert!(outcome.err().is_none_or(|error| error.kind() == io::ErrorKind::NotFound));
            held.retain(|_| rng.random_bool(0.85));
            assert!(held.iter().all(|(byte, file)| read(file) == *byte), "seed {seed}");
        }
    };
    std::thread::scope(|scope| {
        for seed in 0..4 {
            scope.spawn(move || work(seed));
        }
    });
    assert_eq!(descriptors(&cache), 0);
    assert!(StdDisk.list(dir.path()).unwrap().iter().all(|entry| !is_hidden(&entry.name)));
}
