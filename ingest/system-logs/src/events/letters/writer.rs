//! Stores new dead letters, and what has become of them.

use std::iter::repeat_n;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, StringArray, new_null_array};
use engine::service::SystemRows;
use futures::future::BoxFuture;
use model::dead_letter::{BODY_BYTES_MAX, TEXT_BYTES_MAX, Verdict};
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use model::{Precision, Result, Value, Zone};
use query::ast::ObjectName;
use query::binding::Binding;

use super::super::{ERROR_BYTES_MAX, child_table, cut};
use super::{COLUMNS, DATABASE, FAILED, INCOMPLETE, TABLE, TOPIC_BYTES_MAX};
use crate::service::SystemLogs;

/// One write ends with the letter that reaches this.
const WRITE_BYTES_MAX: usize = 4 << 20;

impl SystemLogs {
    /// Stores the dead letters among `events`, in order. After an error, some may have been stored.
    ///
    /// They are durable when it returns, because the caller then commits past their messages.
    pub(in crate::events) async fn store_letters(&self, events: Vec<Event>) -> Result<()> {
        let letters = events.into_iter().filter_map(|event| Some((event.integration, row(event.kind)?)));
        let mut letters = Vec::from_iter(letters).into_iter().peekable();
        let mut written = None;
        while let Some((owner, (first, mut bytes))) = letters.next() {
            let mut rows = vec![first];
            while let Some((_, (row, more))) =
                letters.next_if(|(id, _)| *id == owner && bytes < WRITE_BYTES_MAX)
            {
                rows.push(row);
                bytes += more;
            }
            let stable = self.ensure_letter_table().await?;
            written = Some(Arc::clone(&stable.database));
            let (table, tag) = (child_table(TABLE, owner), Value::Text(owner.to_string()));
            self.writer.queue_system_rows(SystemRows { stable, table, tag, rows }).await?.all().await?;
            self.note_stored_letters(owner, bytes).await;
        }
        if let Some(database) = written {
            self.engine.sync_database(database).await?;
        }
        Ok(())
    }

    /// Stores what a retry has made of letters, each with its id.
    #[inline(never)]
    pub fn settle_dead_letters<'a>(
        &'a self,
        owner: IntegrationId,
        verdicts: &'a [(i64, Verdict)],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (mut delivered, mut incomplete, mut failed) = (Vec::new(), Vec::new(), Vec::new());
            let (mut all_attempts, mut all_retries, mut errors) = (Vec::new(), Vec::new(), Vec::new());
            for (id, verdict) in verdicts {
                match verdict {
                    Verdict::Delivered => delivered.push(*id),
                    Verdict::Incomplete => incomplete.push(*id),
                    Verdict::Failed { attempts, retries, error } => {
                        failed.push(*id);
                        all_attempts.push(i64::from(*attempts));
                        all_retries.push(i64::from(*retries));
                        errors.push(cut(error, ERROR_BYTES_MAX));
                    }
                }
            }
            let nulls = COLUMNS.iter().skip(1).map(|(name, data_type)| {
                (*name, new_null_array(&data_type.arrow(Precision::Ns), delivered.len()))
            });
            let nulls = Vec::from_iter(nulls);
            self.update_letters(owner, delivered, nulls).await?;
            let columns: Vec<(&str, ArrayRef)> = vec![
                ("state", same_text(FAILED, failed.len())),
                ("attempts", Arc::new(Int64Array::from(all_attempts))),
                ("retries", Arc::new(Int64Array::from(all_retries))),
                ("error", Arc::new(StringArray::from(errors))),
            ];
            self.update_letters(owner, failed, columns).await?;
            self.set_letter_state(owner, incomplete, INCOMPLETE).await
        })
    }

    pub(super) async fn set_letter_state(
        &self,
        owner: IntegrationId,
        ids: Vec<i64>,
        state: &str,
    ) -> Result<()> {
        let states = same_text(state, ids.len());
        self.update_letters(owner, ids, vec![("state", states)]).await
    }

    /// Overwrites `columns` of the letters, and leaves the others.
    async fn update_letters(
        &self,
        owner: IntegrationId,
        ids: Vec<i64>,
        columns: Vec<(&str, ArrayRef)>,
    ) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        self.ensure_letter_table().await?;
        let keys: [(&str, ArrayRef); 3] = [
            ("tbname", same_text(&child_table(TABLE, owner), ids.len())),
            ("integration", same_text(&owner.to_string(), ids.len())),
            ("ts", Arc::new(Int64Array::from(ids))),
        ];
        let (names, arrays): (Vec<_>, Vec<_>) =
            keys.into_iter().chain(columns).map(|(name, array)| (name.to_owned(), array)).unzip();
        let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
        let table = ObjectName::new(Some(DATABASE), TABLE);
        self.engine.insert_arrays(&session, &cx, table, Some(names), Binding::new(arrays)?).await.map(drop)
    }
}

fn same_text(text: &str, rows: usize) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(repeat_n(text, rows)))
}

/// The values after the timestamp, and what they count against the size limit. `None` for other events.
fn row(kind: EventKind) -> Option<(Vec<Value>, usize)> {
    let EventKind::DeadLetter { topic, vgroup, version, attempts, error, message, body } = kind else {
        return None;
    };
    let body = body.filter(|body| body.len() <= BODY_BYTES_MAX);
    let (topic, error) = (cut(&topic, TOPIC_BYTES_MAX), cut(&error, ERROR_BYTES_MAX));
    let message = cut(&message, TEXT_BYTES_MAX);
    let bytes = topic.len() + error.len() + message.len() + body.as_ref().map_or(0, Vec::len);
    let number = |number: u64| Value::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let row = vec![
        Value::Text(topic.to_owned()),
        number(vgroup.into()),
        number(version),
        number(attempts.into()),
        Value::Text(error.to_owned()),
        Value::Text(message.to_owned()),
        Value::Text(if body.is_some() { FAILED } else { INCOMPLETE }.to_owned()),
        number(0),
        number(bytes as u64),
        body.map_or(Value::Null, Value::Bytes),
    ];
    Some((row, bytes))
}
