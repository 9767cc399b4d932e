//! Lets DataFusion's own operators spill to our files.
//!
//! The reader of a repartitioning waits at the first file that is not finished, even if the batch that it needs is in a
//! later one. The writers then wait for the reader, and the query deadlocks. So each batch gets a file of its own
//! ([`configure_spilling`]), and a failed write finishes it too. Such a file is a list of extents in shared real files.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use datafusion::common::Result as DfResult;
use datafusion::common::config::{ConfigNonZeroUsize, ExecutionOptions};
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::spill_file::{self, SpillWriter, TempFileFactory};
use futures::{Stream, stream};
use model::Result;
use parking_lot::Mutex;

use super::spill_file::{SpillFile, SpillSpace};
use crate::error::to_datafusion;

/// A real file takes no more extents from this size on. It is removed with its last one.
const SHARED_FILE_BYTES: u64 = 32 << 20;

/// Makes a repartitioning finish its file after each batch.
pub fn configure_spilling(options: &mut ExecutionOptions) {
    if let Ok(bytes) = ConfigNonZeroUsize::try_new(1) {
        options.max_spill_file_size_bytes = bytes;
    }
}

pub(super) fn disk_manager(space: Arc<SpillSpace>) -> DiskManagerBuilder {
    DiskManagerBuilder::default()
        .with_temp_file_factory(Arc::new(SharedFiles { space, latest: Arc::default() }))
}

#[derive(Clone)]
struct SharedFiles {
    space: Arc<SpillSpace>,
    latest: Arc<Mutex<Weak<SpillFile>>>,
}

#[derive(Clone)]
struct Extent {
    file: Arc<SpillFile>,
    offset: u64,
    bytes: usize,
}

impl SharedFiles {
    fn append(&self, bytes: &[u8]) -> Result<Extent> {
        let mut latest = self.latest.lock();
        let file = latest.upgrade().filter(|file| file.len() < SHARED_FILE_BYTES);
        let file = file.map_or_else(|| self.space.create(), Ok)?;
        *latest = Arc::downgrade(&file);
        Ok(Extent { offset: file.append(bytes)?, bytes: bytes.len(), file })
    }
}

impl TempFileFactory for SharedFiles {
    fn create_temp_file(&self, _description: &str) -> DfResult<Arc<dyn spill_file::SpillFile>> {
        Ok(Arc::new(Handle { files: self.clone(), extents: Arc::default() }))
    }
}

#[derive(Clone)]
struct Handle {
    files: SharedFiles,
    /// Ends with the first failed write, which the reader reports.
    extents: Arc<Mutex<Vec<Result<Extent>>>>,
}

impl spill_file::SpillFile for Handle {
    fn size(&self) -> Option<u64> {
        Some(self.extents.lock().iter().flatten().map(|extent| extent.bytes as u64).sum())
    }

    fn read_stream(&self) -> DfResult<Pin<Box<dyn Stream<Item = DfResult<Bytes>> + Send>>> {
        let extents = Arc::clone(&self.extents);
        let read = |extent: Result<Extent>| {
            let bytes = extent.and_then(|extent| extent.file.read(extent.offset, extent.bytes));
            bytes.map(Bytes::from).map_err(to_datafusion)
        };
        Ok(Box::pin(stream::iter(
            (0_usize..).map_while(move |index| extents.lock().get(index).cloned()).map(read),
        )))
    }

    fn open_writer(&self) -> DfResult<Box<dyn SpillWriter>> {
        Ok(Box::new(self.clone()))
    }
}

impl io::Write for Handle {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut extents = self.extents.lock();
        if !bytes.is_empty() && extents.last().is_none_or(Result::is_ok) {
            extents.push(self.files.append(bytes));
        }
        Ok(bytes.len())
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

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int32Array};
    use arrow::record_batch::RecordBatch;
    use datafusion::execution::runtime_env::RuntimeEnvBuilder;
    use datafusion::physical_plan::SpillManager;
    use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
    use datafusion::physical_plan::spill::spill_pool::mpsc_channel;
    use futures::{FutureExt as _, StreamExt as _};
    use model::Code;

    use super::*;
    use crate::error::from_datafusion;
    use crate::memory::SpillSettings;

    #[test]
    fn batches_of_concurrent_writers_are_readable_before_they_finish() {
        for (bytes_max, expected) in [(1 << 30, Ok(1_000)), (100, Err(Code::NoDiskSpace))] {
            let dir = tempfile::tempdir().unwrap();
            let space = SpillSpace::new(SpillSettings { dir: dir.path().into(), bytes_max });
            let runtime =
                RuntimeEnvBuilder::new().with_disk_manager_builder(disk_manager(space)).build_arc().unwrap();
            let values: ArrayRef = Arc::new(Int32Array::from_iter_values(0..1_000));
            let batch = RecordBatch::try_from_iter([("v", values)]).unwrap();
            let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
            let mut options = ExecutionOptions::default();
            configure_spilling(&mut options);
            let manager = Arc::new(SpillManager::new(runtime, metrics, batch.schema()));
            let (writer, mut reader) = mpsc_channel(options.max_spill_file_size_bytes.get(), manager);
            std::thread::scope(|scope| {
                for _ in 0..4 {
                    scope.spawn(|| (0..200).for_each(|_| writer.push_batch(&batch).unwrap()));
                }
            });
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
            for _ in 0..if expected.is_ok() { 800 } else { 1 } {
                let next = reader.next().now_or_never().expect("the reader waits").unwrap();
                assert_eq!(
                    next.map(|batch| batch.num_rows()).map_err(|error| from_datafusion(error).code()),
                    expected
                );
            }
            drop((writer, reader));
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        }
    }
}
