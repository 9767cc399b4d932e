//! openraft's own storage suite over the log store.

use std::path::Path;
use std::sync::Arc;

use futures::TryStreamExt as _;
use model::ManualClock;
use openraft::RaftLogReader as _;
use openraft::storage::{RaftLogStorageExt as _, RaftStateMachine as _};
use openraft::testing::log::{StoreBuilder, Suite};
use parking_lot::RwLock;
use tempfile::TempDir;
use wal::{Disk, Kind, StdDisk, Version, Wal};
use wal_sim::SimDisk;

use super::support::Seen;
use crate::entry::{Entry, Schemas};
use crate::log_store::LogStore;
use crate::machine::Machine;
use crate::options::GroupOptions;
use crate::proposal::Committed;
use crate::shared::{Progress, Shared};
use crate::type_config::TypeConfig;

type StorageError = openraft::StorageError<TypeConfig>;

fn build(disk: Arc<dyn Disk>, dir: &Path) -> model::Result<(LogStore, Machine)> {
    let clock = Arc::new(ManualClock::at(1));
    let options = wal::Options { segment_bytes_max: 2_000, ..Default::default() };
    let wal = Wal::open(Arc::clone(&disk), &dir.join("wal"), options, 0).map_err(crate::error::of_wal)?.0;
    let shared = Arc::new(Shared::new(&GroupOptions::new(2, dir), disk, clock, wal, Progress::default()));
    tokio::spawn(Arc::clone(&shared).run_syncer());
    let machine = Machine::position_only(Arc::clone(&shared), Arc::new(RwLock::new(Seen::default())));
    Ok((LogStore::new(shared), machine))
}

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, Machine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), StorageError> {
        let dir = tempfile::tempdir().unwrap();
        let (log, machine) = build(Arc::new(StdDisk), dir.path()).unwrap();
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn openraft_suite_passes_on_files() {
    Suite::test_all(OnDisk).await.unwrap();
}

struct OnSimDisk;

impl StoreBuilder<TypeConfig, LogStore, Machine> for OnSimDisk {
    async fn build(&self) -> Result<((), LogStore, Machine), StorageError> {
        let (log, machine) = build(Arc::new(SimDisk::new()), Path::new("/sim")).unwrap();
        Ok(((), log, machine))
    }
}

#[tokio::test]
async fn openraft_suite_passes_on_a_simulated_disk() {
    Suite::test_all(OnSimDisk).await.unwrap();
}

#[tokio::test]
async fn a_long_log_is_applied_without_holding_it_in_memory() {
    let (mut log, mut machine) = build(Arc::new(SimDisk::new()), Path::new("/sim")).unwrap();
    let entry = |index| {
        let record = Committed {
            version: Version(index),
            time_ns: 1,
            kind: Kind::Data,
            body: vec![0; 300_000].into(),
        };
        Entry::of_record(1, record, 0, Schemas::default()).unwrap()
    };
    log.blocking_append((0..20).map(entry)).await.unwrap();
    // As after a restart.
    log.reader.recent.lock().take();
    log.blocking_append([entry(20)]).await.unwrap();
    let entries: Vec<_> = log.reader.entries_stream(0..21).await.try_collect().await.unwrap();
    assert!(entries.iter().map(Entry::body_bytes).sum::<usize>() < 2 << 20);
    machine.apply(futures::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await.unwrap();
    assert_eq!(machine.applied_state().await.unwrap().0.unwrap().index, 20);
}
