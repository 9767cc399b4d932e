//! Finds the end of a log without opening it.

use std::path::Path;
use std::sync::Arc;

use crate::disk::Disk;
use crate::error::Result;
use crate::find::{OpenSegment, find};
use crate::format::segment::LastRecord;
use crate::scan::check_torn_tail;

/// The last record that opening the log in `dir` would keep, even if retention has deleted it. `None` if the log never had
/// one. Reads only the last segment, and writes nothing.
///
/// # Errors
/// I/O errors, and damage at the end of the log.
pub fn last_record(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Option<LastRecord>> {
    let Some(log) = find(&**disk, dir)?.into_iter().next() else { return Ok(None) };
    if let Some(fault) = log.end_fault {
        return Err(fault);
    }
    let Some(found) = log.segments.iter().rfind(|found| !found.blank && !found.superseded) else {
        return Ok(None);
    };
    let opened = OpenSegment::new(disk, found)?;
    let scanned = opened.scan()?;
    if let Some(fault) = scanned.stopped {
        check_torn_tail(&opened.segment, &scanned, fault, opened.limit)?;
    }
    Ok(scanned.last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, NewRecord, Options, StdDisk, Version, Wal};

    #[test]
    fn the_last_record_is_found_also_behind_an_empty_segment() {
        let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(StdDisk), tempfile::tempdir().unwrap());
        let (log, _) = Wal::open(Arc::clone(&disk), dir.path(), Options::default(), 0).unwrap();
        assert_eq!(last_record(&disk, dir.path()).unwrap(), None);
        let body = "row".into();
        let record = NewRecord { term: 3, time_ns: 17, kind: Kind::Data, flags: 0, body, schemas: vec![] };
        log.append(Version(5), &[record], 17).unwrap();
        let expected = Some(LastRecord { version: Version(5), term: 3, time_ns: 17 });
        assert_eq!(last_record(&disk, dir.path()).unwrap(), expected);
        log.roll(18).unwrap();
        assert_eq!(last_record(&disk, dir.path()).unwrap(), expected);
    }
}
