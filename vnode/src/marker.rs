//! Small files in a vnode's directory that tell it after a restart what it knew before.
//!
//! Each holds little-endian 64-bit words and their CRC-32. The loss of such a file is always safe.

use std::path::Path;
use std::sync::Arc;

use model::Result;
use store::io_error;
use wal::Disk;

use crate::blocking::blocking;

/// `None` if the file is missing, empty or damaged. Blocks.
pub(crate) fn read<const N: usize>(disk: &dyn Disk, path: &Path) -> Option<[i64; N]> {
    decode(&wal::read_file(disk, path).ok()??)
}

pub(crate) async fn write(disk: &Arc<dyn Disk>, path: &Path, words: &[i64]) -> Result<()> {
    let (disk, path, content) = (Arc::clone(disk), path.to_owned(), encode(words));
    blocking(move || wal::write_file_atomic(&*disk, &path, &content).map_err(|e| io_error("write", &path, e)))
        .await
}

pub(crate) fn encode(words: &[i64]) -> Vec<u8> {
    let mut content = Vec::from_iter(words.iter().flat_map(|word| word.to_le_bytes()));
    let checksum = crc32fast::hash(&content);
    content.extend(checksum.to_le_bytes());
    content
}

pub(crate) fn decode<const N: usize>(content: &[u8]) -> Option<[i64; N]> {
    let (words, _) = content.as_chunks::<8>();
    let words = <[[u8; 8]; N]>::try_from(words).ok()?.map(i64::from_le_bytes);
    (encode(&words) == content).then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_content_is_read() {
        let content = [7, 0, 0, 0, 0, 0, 0, 0, 112, 214, 231, 111];
        assert_eq!(encode(&[7]), content);
        assert_eq!(decode::<1>(&content), Some([7]));
        assert_eq!(decode::<2>(&content), None);
        for at in 0..content.len() {
            let mut flipped = content;
            flipped[at] ^= 1;
            assert_eq!((decode::<1>(&flipped), decode::<1>(&content[..at])), (None, None));
        }
    }
}
