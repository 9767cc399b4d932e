//! Looks at the WAL files of a server, which may be running.

use std::fs;
use std::io::Read as _;
use std::path::Path;

/// The magic and the format number, as in `docs/internals/wal-format.md`.
const COMPRESSED_HEADER: [u8; 12] = *b"TIDEWAL\n\x02\0\0\0";

/// Whether `path` is a compressed segment, or a directory tree with one.
pub fn has_compressed_segment(path: &Path) -> bool {
    if path.extension().is_some_and(|extension| extension == "log") {
        let mut header = [0; COMPRESSED_HEADER.len()];
        let read = fs::File::open(path).and_then(|mut file| file.read_exact(&mut header));
        return read.is_ok() && header == COMPRESSED_HEADER;
    }
    fs::read_dir(path)
        .is_ok_and(|entries| entries.flatten().any(|entry| has_compressed_segment(&entry.path())))
}
