//! openraft's own storage suite over the log store.

use std::path::Path;
use std::sync::Arc;

use model::ManualClock;
use openraft::testing::log::{StoreBuilder, Suite};
use parking_lot::RwLock;
use tempfile::TempDir;
use wal::{Disk, StdDisk, Wal};
use wal_sim::SimDisk;

use super::support::Seen;
use crate::log_store::LogStore;
use crate::machine::Machine;
use crate::options::GroupOptions;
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
