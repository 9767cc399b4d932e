//! The small files beside a group's log: `vote`, `floor` and `commit`. Everything here blocks.

use std::path::Path;

use model::{Error, Result};
use wal::Disk;

use crate::error::of_io;
use crate::format;
use crate::shared::Shared;
use crate::types::{LogId, Vote};

/// Directory of the log within a group's directory.
pub(crate) const WAL_DIR: &str = "wal";
pub(crate) const VOTE_FILE: &str = "vote";
pub(crate) const FLOOR_FILE: &str = "floor";
const COMMIT_FILE: &str = "commit";

fn read<T>(disk: &dyn Disk, path: &Path, decode: impl Fn(&[u8]) -> Result<T>) -> Result<Option<T>> {
    let content = wal::read_file(disk, path).map_err(|e| of_io("cannot read raft state", e))?;
    content.map(|bytes| decode(&bytes)).transpose().map_err(|error| {
        Error::text(error.code(), format!("{}: path={}", error.message(), path.display()))
            .hint("without other replicas, remove the file and restart: it is rebuilt from the log")
    })
}

fn write(disk: &dyn Disk, dir: &Path, name: &str, content: &[u8]) -> Result<()> {
    wal::write_file_atomic(disk, &dir.join(name), content)
        .map_err(|e| of_io(&format!("cannot write the raft {name} file"), e))
}

pub(crate) fn read_vote(disk: &dyn Disk, dir: &Path) -> Result<Option<Vote>> {
    read(disk, &dir.join(VOTE_FILE), format::decode_vote)
}

pub(crate) fn read_floor(disk: &dyn Disk, dir: &Path) -> Result<Option<LogId>> {
    read(disk, &dir.join(FLOOR_FILE), format::decode_floor)
}

pub(crate) fn read_commit(disk: &dyn Disk, dir: &Path) -> Result<Option<LogId>> {
    read(disk, &dir.join(COMMIT_FILE), format::decode_commit)
}

pub(crate) fn write_vote(disk: &dyn Disk, dir: &Path, vote: &Vote) -> Result<()> {
    write(disk, dir, VOTE_FILE, &format::encode_vote(vote))
}

pub(crate) fn write_floor(disk: &dyn Disk, dir: &Path, floor: &LogId) -> Result<()> {
    write(disk, dir, FLOOR_FILE, &format::encode_floor(floor))
}

/// The log must be durable up to `commit`.
pub(crate) fn write_commit(disk: &dyn Disk, dir: &Path, commit: &LogId) -> Result<()> {
    write(disk, dir, COMMIT_FILE, &format::encode_commit(commit))
}

/// Notes that a checkpoint holds everything up to `upto`, so that retention may delete it.
pub(crate) fn store_floor(shared: &Shared, upto: LogId) -> Result<()> {
    let _storing = shared.storing_floor.lock();
    if *shared.floor.lock() >= Some(upto) {
        return Ok(());
    }
    write_floor(&*shared.disk, &shared.dir, &upto)?;
    *shared.floor.lock() = Some(upto);
    // The next floor lets retention make room, perhaps on a full disk.
    if let Err(error) =
        wal::reserve_replacement(&*shared.disk, &shared.dir.join(FLOOR_FILE), format::FLOOR_BYTES)
    {
        tracing::debug!(group = shared.group, %error, "cannot preallocate the next raft floor file");
    }
    Ok(())
}
