//! Writes that bypass the page cache. Filling it costs more than the copy itself, and evicts the server's files.

use std::fs::File;
use std::io::{self, Write as _};

use bytes::Bytes;

/// Direct I/O needs the address, offset and length of a write to be multiples of the device's block size.
const ALIGNMENT: usize = 4_096;
const BUFFER_BYTES: usize = 1 << 20;

/// Appends `parts` to an empty file, through the page cache only where direct I/O is impossible.
pub(super) fn write_uncached(mut file: &File, parts: Vec<Bytes>) -> io::Result<()> {
    let len: usize = parts.iter().map(Bytes::len).sum();
    if len < BUFFER_BYTES || set_direct(file, true).is_err() {
        return parts.into_iter().try_for_each(|part| file.write_all(&part));
    }
    let mut buffer = Vec::<u8>::with_capacity(BUFFER_BYTES + ALIGNMENT);
    let start = buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    buffer.resize(start, 0);
    // Each part is freed once it is copied.
    for mut part in parts {
        while !part.is_empty() {
            buffer.extend_from_slice(&part.split_to(part.len().min(start + BUFFER_BYTES - buffer.len())));
            if buffer.len() == start + BUFFER_BYTES {
                write_aligned(file, buffer.split_at(start).1)?;
                buffer.truncate(start);
            }
        }
    }
    set_direct(file, false)?;
    file.write_all(buffer.split_at(start).1)
}

/// Some file systems accept the flag and then refuse the write.
fn write_aligned(mut file: &File, bytes: &[u8]) -> io::Result<()> {
    let written = match file.write(bytes) {
        Ok(written) => written,
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Interrupted) => 0,
        Err(error) => return Err(error),
    };
    if written < bytes.len() {
        set_direct(file, false)?;
        file.write_all(bytes.split_at(written).1)?;
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn set_direct(file: &File, is_on: bool) -> io::Result<()> {
    let mut flags = rustix::fs::fcntl_getfl(file)?;
    flags.set(rustix::fs::OFlags::DIRECT, is_on);
    Ok(rustix::fs::fcntl_setfl(file, flags)?)
}

#[cfg(not(target_os = "linux"))]
fn set_direct(_: &File, _: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_length_and_any_parts_arrive_whole() {
        let dir = tempfile::tempdir().unwrap();
        for len in [0, 5, BUFFER_BYTES - 1, BUFFER_BYTES, BUFFER_BYTES + 1, 3 * BUFFER_BYTES + ALIGNMENT] {
            let content = Vec::from_iter((0..=250).cycle().take(len));
            for part_bytes in [70_001, 2 * BUFFER_BYTES] {
                let path = dir.path().join("object");
                let parts = content.chunks(part_bytes).map(Bytes::copy_from_slice).collect();
                write_uncached(&File::create(&path).unwrap(), parts).unwrap();
                assert!(std::fs::read(&path).unwrap() == content, "{len} bytes in parts of {part_bytes}");
            }
        }
    }
}
