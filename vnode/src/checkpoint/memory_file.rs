//! A redb backend in memory. Unlike redb's own, it takes and returns its bytes without copying them.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

/// Clones share the bytes.
#[derive(Clone, Debug)]
pub(super) struct MemoryFile(Arc<Mutex<Vec<u8>>>);

impl MemoryFile {
    pub(super) fn new(bytes: Vec<u8>) -> Self {
        Self(Arc::new(Mutex::new(bytes)))
    }

    /// An empty file that can grow to `bytes` without moving, if that much address space is available.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        let mut buffer = Vec::new();
        let _ = buffer.try_reserve_exact(bytes); // otherwise it grows on demand
        Self::new(buffer)
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock())
    }

    fn with_range(&self, offset: u64, len: usize, access: impl FnOnce(&mut [u8])) -> io::Result<()> {
        let mut bytes = self.0.lock();
        let range = usize::try_from(offset).ok().and_then(|from| bytes.get_mut(from..)?.get_mut(..len));
        range.map(access).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

impl StorageBackend for MemoryFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.with_range(offset, out.len(), |bytes| out.copy_from_slice(bytes))?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.with_range(offset, data.len(), |bytes| bytes.copy_from_slice(data))?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.lock().resize(usize::try_from(len).map_err(io::Error::other)?, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }
}
