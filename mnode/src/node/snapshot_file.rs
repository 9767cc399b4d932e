//! Reads, verifies, migrates and replaces the snapshot file. Every function blocks.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result};
use wal::Disk;

use crate::state::Snapshot;

pub(super) const FILE: &str = "mnode.snapshot";

/// Reads the snapshot in `dir` and checks that the log continues it. `None` if there is no snapshot and the log is
/// complete. Startup and `tidemark verify` share this function. Writes nothing.
pub(super) fn read(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Option<Snapshot>> {
    let path = dir.join(FILE);
    let bytes = wal::read_file(&**disk, &path).map_err(|e| io_error(&path, e))?;
    let snapshot = bytes.map(|bytes| Snapshot::decode(&bytes)).transpose().map_err(|error| {
        let hint = "a replicated mnode repairs itself at startup; otherwise remove the file to have it rebuilt \
                    from the log, or if the log has been trimmed, restore the whole data directory from a backup";
        with_path(&error, error.message(), &path, hint)
    })?;
    let checkpoint = snapshot.as_ref().map(|snapshot| &snapshot.checkpoint);
    match raft::check_log_covers(disk, dir, checkpoint) {
        Err(error) if error.code() == Code::Damaged => {
            let text = format!("metadata snapshot is missing or stale: {}", error.message());
            let hint = "a replicated mnode repairs itself at startup; otherwise restore the whole data directory \
                        from a backup; `tidemark wal verify` checks the log";
            Err(with_path(&error, &text, &path, hint))
        }
        checked => checked.map(|()| snapshot),
    }
}

/// Checks that the snapshot decodes. It may be missing unless it `is_expected`.
pub(super) fn verify(disk: &dyn Disk, dir: &Path, is_expected: bool) -> Result<()> {
    let path = dir.join(FILE);
    let failed = |error| match wal::disk::find_bad_sector(disk, &path) {
        Some(_) => Error::with(Code::Damaged, format_args!("the disk cannot read file={}", path.display())),
        None => io_error(&path, error),
    };
    match wal::read_file(disk, &path).map_err(failed)? {
        None if !is_expected => Ok(()),
        bytes => Snapshot::decode(&bytes.unwrap_or_default()).map(drop),
    }
}

/// As [`read`], and rewrites a snapshot of an earlier format.
pub(super) fn load(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Option<Snapshot>> {
    let Some(snapshot) = read(disk, dir)? else { return Ok(None) };
    if let Err(error) = migrate(&**disk, dir, &snapshot) {
        // The old file is still valid, so a full disk does not prevent the start.
        tracing::warn!(%error, "metadata snapshot not migrated; the next snapshot replaces it");
    }
    Ok(Some(snapshot))
}

fn migrate(disk: &dyn Disk, dir: &Path, snapshot: &Snapshot) -> Result<()> {
    let path = dir.join(FILE);
    match wal::read_file(disk, &path).map_err(|e| io_error(&path, e))? {
        Some(bytes) if Snapshot::needs_migration(&bytes) => write(disk, dir, snapshot),
        _ => Ok(()),
    }
}

/// Replaces the snapshot atomically and durably.
pub(super) fn write(disk: &dyn Disk, dir: &Path, snapshot: &Snapshot) -> Result<()> {
    let path = dir.join(FILE);
    wal::write_file_atomic(disk, &path, &snapshot.encode()).map_err(|e| io_error(&path, e))
}

/// As [`write`], into a directory that may not exist yet.
pub(super) fn write_new(disk: &dyn Disk, dir: &Path, snapshot: &Snapshot) -> Result<()> {
    disk.create_dir_all(dir).map_err(|e| io_error(dir, e))?;
    write(disk, dir, snapshot)
}

fn with_path(error: &Error, text: &str, path: &Path, hint_if_damaged: &'static str) -> Error {
    let named = Error::text(error.code(), format!("{text}: path={}", path.display()));
    if error.code() == Code::Damaged { named.hint(hint_if_damaged) } else { named }
}

fn io_error(path: &Path, error: std::io::Error) -> Error {
    let code = if wal::is_out_of_space(&error) { Code::NoDiskSpace } else { Code::Io };
    Error::with(code, format_args!("file={}", path.display())).caused_by(error)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use format_testing::{crash_at_each_step, format_1_files};
    use wal::{DumpFilter, Kind};
    use wal_sim::SimDisk;

    use super::*;
    use crate::state::Command;

    const DIR: &str = "data/mnode";

    fn shared(disk: &SimDisk) -> Arc<dyn Disk> {
        Arc::new(disk.clone())
    }

    fn format_1_disk() -> SimDisk {
        let disk = SimDisk::new();
        format_1_files(DIR).iter().for_each(|(path, content)| disk.put(path, content));
        disk
    }

    #[test]
    fn snapshot_migration_survives_a_crash_at_each_step() {
        let (original, dir) = (format_1_disk(), Path::new(DIR));
        let expected = read(&shared(&original), dir).unwrap().unwrap();
        let start = |disk: &SimDisk| {
            let loaded = load(&shared(disk), dir).unwrap().unwrap();
            assert_eq!((&loaded.checkpoint, &loaded.state), (&expected.checkpoint, &expected.state));
        };
        crash_at_each_step(&original.files(), start, |disk| {
            start(disk);
            assert_eq!(wal::read_file(disk, &dir.join(FILE)).unwrap().unwrap(), expected.encode());
        });
    }

    #[test]
    fn format_1_fixture_has_every_command_after_its_snapshot() {
        let (disk, dir) = (shared(&format_1_disk()), Path::new(DIR));
        let from = Some(read(&disk, dir).unwrap().unwrap().state.applied().next());
        let filter = DumpFilter { from, kinds: vec![Kind::Command], ..DumpFilter::default() };
        let kinds: HashSet<_> = wal::dump(&disk, &dir.join("wal"), filter)
            .unwrap()
            .map(|found| std::mem::discriminant(&Command::decode(&found.unwrap().record.body).unwrap()))
            .collect();
        // Format 1 has 25 commands. Bootstrap only occurs before the first snapshot.
        assert_eq!(kinds.len(), 24);
    }
}
