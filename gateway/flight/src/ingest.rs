//! `CommandStatementIngest`.

use arrow::record_batch::RecordBatch;
use arrow_flight::sql::{CommandStatementIngest, TableExistsOption, TableNotExistOption};
use engine::{IfExists, IngestRequest, LoadProgress, Outcome};
use model::{Code, Error, Result};
use query::ast::ObjectName;

use super::call::Call;
use super::schema::{CATALOG, TAG_KEY, is_our_catalog};
use super::upload::{Upload, conclude, empty_upload};

/// Writes the uploaded batches.
pub(super) async fn ingest(
    call: &Call,
    command: CommandStatementIngest,
    upload: &mut Upload<'_>,
) -> Result<Outcome> {
    let Call { engine, session, cx, .. } = call;
    let mut request = request(call, command)?;
    let first = upload.next().await?;
    // A cancelled call looks like the end of the stream, so a schema alone must not replace a table.
    let spares_table = first.is_none() && request.if_exists == IfExists::Replace;
    if spares_table {
        request.if_exists = IfExists::Fail;
    }
    let mut first = first.or_else(|| upload.schema().map(RecordBatch::new_empty)).ok_or_else(empty_upload)?;
    if first.num_columns() == 0 && request.if_exists == IfExists::Append {
        return Ok(Outcome::Affected(0));
    }
    while first.num_rows() == 0
        && let Some(next) = upload.next().await?
    {
        first = next;
    }
    let tags = first.schema_ref().fields().iter().filter(|field| field.metadata().contains_key(TAG_KEY));
    request.tags.extend(tags.map(|field| field.name().clone()));
    let mut ingest = match engine.begin_ingest(session, cx, request, &first).await {
        Err(error) if spares_table && error.code() == Code::TableExists => {
            return Err(
                empty_upload().hint("to replace a table with an empty one, send a batch without rows")
            );
        }
        ingest => ingest?,
    };
    let mut progress = LoadProgress::default();
    let load = async {
        let mut next = Some(first);
        while let Some(batch) = next {
            engine
                .ingest(session, &engine.context(None, cx.zone), &mut ingest, &batch, &mut progress)
                .await?;
            drop(batch);
            next = upload.next().await?;
        }
        Ok(())
    };
    conclude(load.await, progress)
}

fn request(call: &Call, command: CommandStatementIngest) -> Result<IngestRequest> {
    if command.temporary {
        return Err(Error::not_supported("temporary tables").hint("ingest into a regular table"));
    }
    if !is_our_catalog(command.catalog.as_deref()) {
        return Err(Error::with(Code::InvalidParameters, format!("the only catalog is {CATALOG}"))
            .hint("name the database as the schema"));
    }
    let options = command.table_definition_options.unwrap_or_default();
    Ok(IngestRequest {
        table: ObjectName::new(Some(&call.database(command.schema)?), command.table),
        creates: options.if_not_exist() == TableNotExistOption::Create,
        if_exists: match options.if_exists() {
            TableExistsOption::Fail => IfExists::Fail,
            TableExistsOption::Replace => IfExists::Replace,
            TableExistsOption::Append | TableExistsOption::Unspecified => IfExists::Append,
        },
        tags: Vec::new(),
    })
}
