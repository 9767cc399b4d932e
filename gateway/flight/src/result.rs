//! Encodes results as Flight messages.

use std::sync::Arc;

use arrow::array::{ArrayRef, make_array};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::ipc::writer::{DictionaryTracker, IpcDataGenerator, IpcWriteContext, IpcWriteOptions};
use arrow::record_batch::RecordBatch;
use arrow_flight::{FlightData, SchemaAsIpc};
use engine::{MESSAGE_BYTES, ResultSender, ResultStream};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use gateway_http::plain_arrays;
use model::{Code, Error, Result};

use super::call::Call;

const MESSAGE_ROWS: usize = 65_536;

/// The answer to DoGet.
pub(super) type Messages = BoxStream<'static, Result<FlightData>>;

/// Encodes batches as the client asks for them.
pub(super) fn of_batches(
    schema: &Schema,
    batches: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
) -> Messages {
    stream::iter([Ok(schema_message(schema))]).chain(batches.map(|batch| batch_message(&batch?))).boxed()
}

/// Encodes a query's rows within the memory budget and the idle timeout. Dropping the stream cancels the query.
pub(super) fn of_query(call: &Call, schema: SchemaRef, result: ResultStream) -> Messages {
    let (sender, receiver) = call.engine.result_queue();
    let (engine, session) = (Arc::clone(&call.engine), call.session.clone());
    tokio::spawn(async move {
        let sent = tokio::select! {
            sent = send_all(schema, result, &sender) => sent,
            () = sender.closed() => Ok(()),
            error = session.terminated() => Err(error),
            () = engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
        };
        if let Err(error) = sent {
            sender.fail(&error);
        }
    });
    receiver.boxed()
}

async fn send_all(schema: SchemaRef, result: ResultStream, sender: &ResultSender<FlightData>) -> Result<()> {
    let ResultStream { mut query, memory, .. } = result;
    sender.hold(&memory);
    // One message is held back, because the queue must know which is the last.
    let mut pending = schema_message(&schema);
    while let Some(batch) = query.next().await.transpose()? {
        for part in proto::size::parts(batch.columns(), batch.num_rows(), MESSAGE_ROWS, MESSAGE_BYTES) {
            sender.send(pending).await?;
            let arrays = plain_arrays(&query.columns, &batch.slice(part.start, part.len()))?;
            pending = batch_message(&with_schema(&schema, arrays).map_err(Error::internal)?)?;
        }
    }
    memory.end()?;
    sender.finish(pending).await
}

/// Labels timestamps with the zone of their field. Unlike a cast, this leaves the values alone.
fn with_schema(schema: &SchemaRef, arrays: Vec<ArrayRef>) -> Result<RecordBatch, ArrowError> {
    let arrays = arrays.into_iter().zip(schema.fields()).map(|(array, field)| match field.data_type() {
        zoned @ DataType::Timestamp(..) => {
            array.to_data().into_builder().data_type(zoned.clone()).build().map(make_array)
        }
        _ => Ok(array),
    });
    RecordBatch::try_new(Arc::clone(schema), arrays.collect::<Result<_, _>>()?)
}

fn schema_message(schema: &Schema) -> FlightData {
    SchemaAsIpc::new(schema, &IpcWriteOptions::default()).into()
}

/// `batch` must have no dictionaries.
fn batch_message(batch: &RecordBatch) -> Result<FlightData> {
    let (options, mut context) = (IpcWriteOptions::default(), IpcWriteContext::default());
    let encoded =
        IpcDataGenerator::default().encode(batch, &mut DictionaryTracker::new(false), &options, &mut context);
    encoded.map(|(_, batch)| batch.into()).map_err(Error::internal)
}
