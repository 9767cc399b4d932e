//! What the catalogue says, read from the metadata's files without opening them: also of a bare copy, and beside a server
//! that uses them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result};
use wal::{Disk, DumpFilter, Kind};

use super::snapshot_file;
use crate::state::{Command, MnodeState};

/// Folder of the log in that of the metadata.
const LOG: &str = "wal";

/// The state in the metadata folder `dir` after the last record of its log.
/// `None` where there is no such folder. Writes nothing; blocks.
///
/// # Errors
/// [`Code::Damaged`] naming the file that does not read, [`Code::Io`].
pub fn stored_state(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Option<MnodeState>> {
    match disk.list(dir) {
        Ok(_) => {}
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(unreadable(dir, e)),
    }
    let mut state = snapshot_file::read(disk, dir)?.map_or_else(MnodeState::default, |s| s.state);
    let filter = DumpFilter {
        from: Some(state.applied().next()),
        kinds: vec![Kind::Command],
        ..DumpFilter::default()
    };
    let log = dir.join(LOG);
    let of_log = |e: wal::WalError| {
        let code = if e.is_damage() { Code::Damaged } else { Code::Io };
        Error::text(code, format!("cannot read the metadata WAL: {e}")).caused_by(e)
    };
    for found in wal::dump(disk, &log, filter).map_err(of_log)? {
        let record = found.map_err(of_log)?.record;
        state.apply(record.version, &Command::decode(&record.body)?, record.time_ns);
    }
    Ok(Some(state))
}

fn unreadable(path: &Path, error: io::Error) -> Error {
    Error::with(Code::Io, format_args!("path={}", path.display())).caused_by(error)
}
