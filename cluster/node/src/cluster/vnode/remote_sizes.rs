//! The fields of tiering that postcard skips. They follow a reply, and only if a file is remote.

use bytes::Bytes;
use model::Result;
use routing::VnodeStatus;
use store::FileMeta;
use store::cold::{ObjectName, RemoteFile};

use crate::cluster::wire::{decode_with_trailer, encode, malformed};

/// The index of a file, the two numbers of its object, and the size of its stub.
type Stub = (usize, u64, u128, u64);

pub(super) fn encode_status(status: &VnodeStatus) -> Result<Bytes> {
    let remote = (status.counts.remote_files, status.counts.remote_bytes);
    if remote.0 == 0 { encode(status) } else { encode(&(status, remote)) }
}

pub(super) fn decode_status(reply: &[u8]) -> Result<VnodeStatus> {
    let (mut status, remote): (VnodeStatus, (usize, u64)) = decode_with_trailer(reply)?;
    (status.counts.remote_files, status.counts.remote_bytes) = remote;
    Ok(status)
}

pub(super) fn encode_files(files: &[FileMeta]) -> Result<Bytes> {
    let stub = |(index, file): (usize, &FileMeta)| -> Option<Stub> {
        let RemoteFile { object, stub_bytes } = file.remote?;
        Some((index, object.store, object.number, stub_bytes))
    };
    let stubs = Vec::from_iter(files.iter().enumerate().filter_map(stub));
    if stubs.is_empty() { encode(&files) } else { encode(&(files, stubs)) }
}

pub(super) fn decode_files(reply: &[u8]) -> Result<Vec<FileMeta>> {
    let (mut files, stubs): (Vec<FileMeta>, Vec<Stub>) = decode_with_trailer(reply)?;
    for (index, store, number, stub_bytes) in stubs {
        let file = files.get_mut(index).ok_or_else(|| malformed("the index of a remote file"))?;
        file.remote = Some(RemoteFile { object: ObjectName { store, number }, stub_bytes });
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire::decode;

    #[test]
    fn remote_files_follow_the_reply_of_the_previous_release() {
        let local: FileMeta = decode(&[0; 64]).unwrap();
        let object = ObjectName { store: u64::MAX, number: u128::MAX };
        let remote = FileMeta { remote: Some(RemoteFile { object, stub_bytes: 9 }), ..local.clone() };
        let (plain, mixed) = (vec![local.clone(); 2], vec![local, remote]);
        assert_eq!(encode_files(&plain).unwrap(), encode(&plain).unwrap());
        assert_eq!(decode::<Vec<FileMeta>>(&encode_files(&mixed).unwrap()).unwrap(), plain);
        for files in [plain, mixed] {
            assert_eq!(decode_files(&encode_files(&files).unwrap()).unwrap(), files);
        }
    }

    #[test]
    fn remote_sizes_follow_the_status_of_the_previous_release() {
        let mut status: VnodeStatus = decode(&[0; 64]).unwrap();
        assert_eq!(encode_status(&status).unwrap(), encode(&status).unwrap());
        for remote in [(0, 0), (3, 1 << 40)] {
            (status.counts.remote_files, status.counts.remote_bytes) = remote;
            assert_eq!(decode_status(&encode_status(&status).unwrap()).unwrap().counts, status.counts);
        }
    }
}
