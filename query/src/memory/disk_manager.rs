//! Lets DataFusion's own operators spill to our files.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::Result as DfResult;
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::spill_file::{self, SpillWriter, TempFileFactory};
use futures::{Stream, stream};

use super::spill_file::{SpillFile, SpillSpace};
use crate::error::to_datafusion;

const READ_BYTES: usize = 128 << 10;

pub(super) fn disk_manager(space: Arc<SpillSpace>) -> DiskManagerBuilder {
    DiskManagerBuilder::default().with_temp_file_factory(Arc::new(Factory(space)))
}

struct Factory(Arc<SpillSpace>);

impl TempFileFactory for Factory {
    fn create_temp_file(&self, _description: &str) -> DfResult<Arc<dyn spill_file::SpillFile>> {
        Ok(Arc::new(Handle(self.0.create().map_err(to_datafusion)?)))
    }
}

struct Handle(Arc<SpillFile>);

impl spill_file::SpillFile for Handle {
    fn size(&self) -> Option<u64> {
        Some(self.0.len())
    }

    /// The file may still grow: a repartitioning reads each batch as soon as it is written.
    fn read_stream(&self) -> DfResult<Pin<Box<dyn Stream<Item = DfResult<Bytes>> + Send>>> {
        let (file, mut offset) = (Arc::clone(&self.0), 0);
        Ok(Box::pin(stream::iter(std::iter::from_fn(move || {
            let count = usize::try_from(file.len() - offset).unwrap_or(usize::MAX).min(READ_BYTES);
            let bytes = (count > 0).then(|| file.read(offset, count))?;
            offset += count as u64;
            Some(bytes.map(Bytes::from).map_err(to_datafusion))
        }))))
    }

    fn open_writer(&self) -> DfResult<Box<dyn SpillWriter>> {
        Ok(Box::new(Self(Arc::clone(&self.0))))
    }
}

impl io::Write for Handle {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes).map(|_| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SpillWriter for Handle {
    fn finish(&mut self) -> DfResult<()> {
        Ok(())
    }
}
