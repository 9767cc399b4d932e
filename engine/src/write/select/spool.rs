//! Holds a query result in a temporary file.

use std::fs::{File, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{BufReader, BufWriter, Seek as _};
use std::os::unix::fs::OpenOptionsExt as _;

use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::StreamWriter;
use model::{Code, Error, Result};

/// Appends batches to a file that has no name, so that it disappears with the statement or the process.
pub(super) struct SpoolWriter(StreamWriter<BufWriter<File>>);

impl SpoolWriter {
    /// Creates the file in the directory to which sorts spill.
    pub(super) async fn create(first: RecordBatch) -> Result<Self> {
        blocking(move || {
            let name = format!("tidemark-insert-{:016x}", RandomState::new().hash_one(0_u8));
            let path = std::env::temp_dir().join(name);
            let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
            std::fs::remove_file(&path)?;
            let mut writer = StreamWriter::try_new(BufWriter::new(file), &first.schema())?;
            writer.write(&first)?;
            Ok(Self(writer))
        })
        .await
    }

    pub(super) async fn append(mut self, batch: RecordBatch) -> Result<Self> {
        blocking(move || {
            self.0.write(&batch)?;
            Ok(self)
        })
        .await
    }

    pub(super) async fn finish(self) -> Result<SpoolReader> {
        blocking(move || {
            let mut file = self.0.into_inner()?.into_inner().map_err(|error| error.into_error())?;
            file.rewind()?;
            Ok(SpoolReader(StreamReader::try_new(BufReader::new(file), None)?))
        })
        .await
    }
}

/// Reads the batches back in order.
pub(super) struct SpoolReader(StreamReader<BufReader<File>>);

impl SpoolReader {
    /// The next batch, and the reader of the rest.
    pub(super) async fn read(mut self) -> Result<Option<(RecordBatch, Self)>> {
        blocking(move || {
            let batch = self.0.next().transpose()?;
            Ok(batch.map(|batch| (batch, self)))
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArrowError> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::internal)?.map_err(|cause| {
        let path = std::env::temp_dir();
        let text = format!("cannot keep the query's rows: path={} cause={cause}", path.display());
        Error::text(Code::Io, text)
            .hint("free some space there, or set TMPDIR for the server")
            .caused_by(cause)
    })
}
