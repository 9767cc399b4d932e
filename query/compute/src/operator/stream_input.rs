//! Wraps a running stream as a plan node that can be executed once.

use std::fmt;
use std::sync::Arc;

use arrow_schema::SchemaRef;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use parking_lot::Mutex;

/// The one partition of such a plan.
pub(crate) struct StreamInput {
    schema: SchemaRef,
    stream: Mutex<Option<SendableRecordBatchStream>>,
}

impl StreamInput {
    pub(crate) fn plan(stream: SendableRecordBatchStream) -> DfResult<Arc<dyn ExecutionPlan>> {
        let schema = stream.schema();
        let input = Self { schema: Arc::clone(&schema), stream: Mutex::new(Some(stream)) };
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![Arc::new(input)], None, [], false, None)?))
    }
}

impl fmt::Debug for StreamInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamInput").finish_non_exhaustive()
    }
}

impl PartitionStream for StreamInput {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        self.stream.lock().take().unwrap_or_else(|| {
            let twice = futures::stream::once(async { internal_err!("stream input executed twice") });
            Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), twice))
        })
    }
}
