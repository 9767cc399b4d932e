//! The result of a statement.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use arrow::datatypes::{DataType as Arrow, Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::DataFusionError;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use model::{DataType, Error, Precision, Result, SqlDialect, Zone};
use query::engine::QueryStream;
use query::memory::QueryMemory;
use query::plan::OutputColumn;

use crate::execution::result_memory::ResultMemory;

/// It names no table or reading, because a view may hide those from the user.
const HANDOVER_NOTE: &str = "a table begins after another of its group has ended, with a reading that fits; each table is \
    its own counter, so if a tag of the device has changed, the step between the two is missing: store such a value \
    in a column";

/// The result of one statement.
#[derive(Debug)]
pub enum Outcome {
    /// A stream of rows.
    Rows(ResultStream),
    /// Rows written or deleted.
    Affected(u64),
    /// Rows written or deleted, but perhaps not as the user meant.
    Warned {
        /// Their number.
        affected: u64,
        /// One line for each warning.
        note: String,
    },
    /// Success without a result.
    Done,
    /// Success, with a note that says why nothing changed, which options have no effect, or which topics and groups are affected.
    Noted(String),
    /// The client should make this its current database.
    Use(String),
    /// The client should send its next statements in this SQL mode. An interface that cannot keep it must refuse.
    Dialect(SqlDialect),
    /// The client should send its next statements in this time zone. An interface that cannot keep it must refuse.
    Zone {
        /// The new zone.
        zone: Zone,
        /// How an offset was read. Usually empty.
        note: String,
    },
}

/// The rows of a query and their memory reservation.
#[derive(Debug)]
pub struct ResultStream {
    /// The rows. Dropping it ends the query.
    pub query: QueryStream,
    /// Keep this until the client has received the last message.
    pub memory: Arc<ResultMemory>,
    /// A warning for the user about these rows. Usually empty.
    pub note: String,
}

impl ResultStream {
    pub(crate) fn new(query: QueryStream) -> Self {
        let memory = ResultMemory::new(query.memory.clone(), query.batches_between);
        Self { query, memory: Arc::new(memory), note: String::new() }
    }

    /// Takes the note. The returned function adds what the query has found in its rows by then, so call it after them if
    /// the protocol allows that.
    pub fn take_note(&mut self) -> impl FnOnce() -> String + Send + use<> {
        let (mut note, findings) = (std::mem::take(&mut self.note), Arc::clone(&self.query.findings));
        move || {
            if findings.has_handover() {
                note.extend([if note.is_empty() { "" } else { "\n" }, HANDOVER_NOTE]);
            }
            note
        }
    }

    /// Appends a column of text. `texts` gives a value for each row of a batch.
    #[must_use]
    pub fn with_text_column(
        mut self,
        name: &str,
        texts: Box<dyn Fn(RecordBatch) -> BoxFuture<'static, Vec<String>> + Send>,
    ) -> Self {
        let mut fields = self.query.schema().fields().to_vec();
        fields.push(Arc::new(Field::new(name, Arrow::Utf8, true)));
        let schema = Arc::new(Schema::new(fields));
        let wider = Arc::clone(&schema);
        let batches = self.query.stream.and_then(move |batch: RecordBatch| {
            let (schema, mut arrays, texts) = (Arc::clone(&wider), batch.columns().to_vec(), texts(batch));
            async move {
                arrays.push(Arc::new(StringArray::from(texts.await)));
                RecordBatch::try_new(schema, arrays).map_err(DataFusionError::from)
            }
        });
        self.query.stream = Box::pin(RecordBatchStreamAdapter::new(schema, batches));
        self.query.columns.push(OutputColumn {
            name: name.to_owned(),
            data_type: DataType::Varchar(model::VARCHAR_BYTES_MAX),
            precision: Precision::Ms,
            logical_type: None,
        });
        self
    }
}

impl Outcome {
    /// Adds a line to the note of a result with rows, of a number of rows, or of success without a result.
    pub(crate) fn with_note(self, line: &str) -> Self {
        match self {
            Self::Done => Self::Noted(line.to_owned()),
            Self::Noted(note) => Self::Noted(format!("{note}\n{line}")),
            Self::Affected(affected) => Self::Warned { affected, note: line.to_owned() },
            Self::Warned { affected, note } => Self::Warned { affected, note: format!("{note}\n{line}") },
            other => other.with_rows_note(line),
        }
    }

    /// Adds a line to the note of a result with rows.
    pub(crate) fn with_rows_note(mut self, line: &str) -> Self {
        if let Self::Rows(ResultStream { note, .. }) = &mut self {
            note.extend([if note.is_empty() { "" } else { "\n" }, line]);
        }
        self
    }

    /// A result with the given text columns.
    pub fn text<const N: usize>(columns: [(&str, Vec<String>); N]) -> Result<Self> {
        Self::rows(columns.map(|(name, values)| {
            (name, DataType::Varchar(u16::MAX), Arc::new(StringArray::from(values)) as ArrayRef)
        }))
    }

    /// A result that is already in memory.
    pub(crate) fn rows<const N: usize>(columns: [(&str, DataType, ArrayRef); N]) -> Result<Self> {
        let arrays = columns.iter().map(|(name, _, array)| (name, Arc::clone(array)));
        let batch = RecordBatch::try_from_iter(arrays).map_err(Error::internal)?;
        let output = |(name, data_type, _)| OutputColumn {
            name: String::from(name),
            data_type,
            precision: Precision::Ms,
            logical_type: None,
        };
        let columns = columns.map(output).into();
        let schema = batch.schema();
        let stream =
            MemoryStream::try_new(vec![batch], Arc::clone(&schema), None).map_err(Error::internal)?;
        let memory = QueryMemory::default();
        let query = QueryStream {
            columns,
            stream: Box::pin(stream),
            memory,
            batches_between: 0,
            findings: Arc::default(),
        };
        Ok(Self::Rows(ResultStream::new(query)))
    }
}
