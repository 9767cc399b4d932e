//! Retained messages, in the super table `_mqtt.retained`.
//!
//! A topic's child table has one row, which each retained message overwrites. Clearing makes the row expire.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use ingest::messages::Rejections;
use model::mqtt::{DATABASE, Filter, Message, OVERFLOW_COLUMN, Properties, overflowed_topic};
use model::{Clock as _, Code, Error, Result, VARCHAR_TAG_BYTES_MAX, Value};
use query::ast::ObjectName;
use row_writer::Bound;
use system_logs::mqtt::{MessageTable, RETAINED, has_overflow};

use super::state::{MqttStore, Store};
use super::table_name::table_name;
use super::topic_counts::RetainedCount;
use super::topic_limit::Checked;

/// The timestamp of every row: 2200-01-01, which KEEP does not reach.
const ROW_TIME_NS: i64 = 7_258_118_400 * NS_PER_SECOND;
const NS_PER_SECOND: i64 = 1_000_000_000;
/// How long a node in a cluster relies on its count, which misses the changes through other nodes.
const RECOUNT_NS: i64 = 10 * NS_PER_SECOND;
/// The same at the limit, where expired messages may have made room.
const RECOUNT_AT_LIMIT_NS: i64 = NS_PER_SECOND;

impl MqttStore {
    /// The unexpired retained messages of all nodes that match a filter, in topic order.
    ///
    /// # Errors
    /// [`Code::MqttLimit`] if they take more than [`filter_bytes_max`](crate::MqttStoreSettings::filter_bytes_max), or
    /// the reason why `_mqtt` cannot be read.
    #[inline(never)]
    pub fn retained<'a>(&'a self, filter: &'a Filter) -> BoxFuture<'a, Result<Vec<Arc<Message>>>> {
        Box::pin(async move {
            let bytes_max = self.0.settings.filter_bytes_max;
            self.retained_within(filter, bytes_max).await?.ok_or_else(|| {
                let detail = format!("the retained messages of the filter exceed {bytes_max} bytes");
                Error::with(Code::MqttLimit, detail).hint("subscribe with narrower filters")
            })
        })
    }

    /// Like [`Self::retained`], but stops reading and returns `None` once they exceed `bytes_max` or that limit.
    ///
    /// # Errors
    /// The reason why `_mqtt` cannot be read.
    #[inline(never)]
    pub fn retained_within<'a>(
        &'a self,
        filter: &'a Filter,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<Option<Vec<Arc<Message>>>>> {
        Box::pin(async move {
            let bytes_max = bytes_max.min(self.0.settings.filter_bytes_max);
            match self.0.routes().retained.clone()? {
                Some(found) => {
                    let unexpired_ns = self.0.engine.clock().now_ns().saturating_add(1);
                    self.0
                        .read_retained(filter, has_overflow(&found.stable.schema), unexpired_ns, bytes_max)
                        .await
                }
                None => Ok(Some(Vec::new())),
            }
        })
    }

    /// The later message that has replaced one that [`Self::retained`] has returned, even if it has expired. Its payload is
    /// empty if it has cleared the topic.
    ///
    /// # Errors
    /// The reason why `_mqtt` cannot be read.
    #[inline(never)]
    pub fn replacement<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, Result<Option<Arc<Message>>>> {
        Box::pin(async move {
            let Some(found) = self.0.routes().retained.clone()? else { return Ok(None) };
            let Ok(topic) = message.topic.parse::<Filter>() else { return Ok(None) };
            let rows =
                self.0.read_retained(&topic, has_overflow(&found.stable.schema), 0, usize::MAX).await?;
            let row = rows.and_then(|mut rows| rows.pop());
            Ok(row.filter(|row| row.received_ns != message.received_ns || row.payload != message.payload))
        })
    }
}

impl Store {
    /// The row that keeps or clears a retained message. `None` if there is nothing to clear. A message that the table
    /// cannot be widened for clears its predecessor, which subscribers would otherwise get as the latest.
    pub(super) async fn retained_row(
        &self,
        message: &Message,
        rejected: &mut Rejections,
    ) -> Result<Option<Checked>> {
        match self.replace_retained(message, rejected).await {
            Err(error) if error.code() == Code::MqttTooLarge => self.note_unstored(message, error, rejected),
            row => return row,
        }
        let (topic, received_ns) = (message.topic.clone(), message.received_ns);
        self.replace_retained(&Message { topic, received_ns, ..Message::default() }, rejected).await
    }

    async fn replace_retained(
        &self,
        message: &Message,
        rejected: &mut Rejections,
    ) -> Result<Option<Checked>> {
        let is_cleared = message.payload.is_empty();
        let retained = match self.routes().retained.clone()? {
            Some(retained) => retained,
            None if is_cleared => return Ok(None),
            None => {
                let _ddl_lock = self.engine.lock_ddl(DATABASE).await;
                self.logs.ensure_mqtt_stable(&RETAINED).await?
            }
        };
        let expires_ns = match message.properties.expiry_sec {
            _ if is_cleared => 0,
            Some(seconds) => message.received_ns.saturating_add(i64::from(seconds) * NS_PER_SECOND),
            None => ROW_TIME_NS,
        };
        let extra = [message.received_ns, expires_ns].map(Value::Timestamp);
        let name = table_name(RETAINED.name, &message.topic);
        let bound = self
            .bind_system(
                (MessageTable::Retained, retained),
                name,
                message,
                Some(ROW_TIME_NS),
                extra,
                rejected,
            )
            .await?;
        let mut count = self.retained.0.lock().await;
        if is_cleared {
            count.tables.remove(&bound.child.name);
        } else {
            self.admit(&mut count, &bound, expires_ns).await?;
        }
        drop(count);
        match self.table(&bound).await {
            // Only a topic without a table is refused, and that has nothing to clear.
            Err(error) if is_cleared && error.code() == Code::MqttLimit => Ok(None),
            table => Ok(Some((table?, bound))),
        }
    }

    async fn admit(&self, count: &mut RetainedCount, bound: &Bound, expires_ns: i64) -> Result<()> {
        let (name, max, now_ns) = (&bound.child.name, self.settings.retained_max, bound.checked_ns);
        if count.stable != Some(bound.stable.uid) {
            *count = RetainedCount { stable: Some(bound.stable.uid), ..RetainedCount::default() };
        }
        if !count.tables.contains_key(name) {
            let age_ns = now_ns.saturating_sub(count.counted_ns);
            if count.counted_ns == 0
                || (count.tables.len() >= max && age_ns > RECOUNT_AT_LIMIT_NS)
                || (self.engine.is_clustered() && age_ns > RECOUNT_NS)
            {
                self.recount(count, now_ns).await?;
            }
            if count.tables.len() >= max && !count.tables.contains_key(name) {
                return Err(Error::with(Code::MqttLimit, format_args!("retained_max={max}"))
                    .hint("clear retained messages with an empty payload, or raise retained_max"));
            }
        }
        count.tables.insert(name.clone(), expires_ns.min(now_ns.saturating_add(RECOUNT_NS)));
        Ok(())
    }

    async fn recount(&self, count: &mut RetainedCount, now_ns: i64) -> Result<()> {
        let mut tables = count.tables.clone();
        tables.retain(|_, kept_until_ns| *kept_until_ns > now_ns);
        let stable = ObjectName::new(Some(DATABASE), RETAINED.name);
        let mut rows = self
            .engine
            .select_as_system("SELECT tbname FROM t WHERE expires > ?", stable, vec![Value::Int(now_ns)])
            .await?;
        while let Some(batch) = rows.next().await {
            let names = column(&batch?, 0, &DataType::Utf8)?;
            for name in names.as_string_opt::<i32>().into_iter().flatten().flatten() {
                tables.entry(name.to_owned()).or_insert(0);
            }
        }
        (count.tables, count.counted_ns) = (tables, self.engine.clock().now_ns());
        Ok(())
    }

    /// With an `expires_min_ns` of 0, it includes cleared topics.
    async fn read_retained(
        &self,
        filter: &Filter,
        has_overflow: bool,
        expires_min_ns: i64,
        bytes_max: usize,
    ) -> Result<Option<Vec<Arc<Message>>>> {
        let overflow = if has_overflow { format!(", `{OVERFLOW_COLUMN}`") } else { String::new() };
        let mut sql = format!(
            "SELECT `topic`, `payload`, `qos`, client_id, `props`, received{overflow} FROM t WHERE expires >= ?"
        );
        let mut values = vec![Value::Int(expires_min_ns)];
        let mut table = RETAINED.name.to_owned();
        match filter.as_str().split_once(['+', '#']).map(|(prefix, _)| prefix.strip_suffix('/')) {
            None => {
                table = table_name(RETAINED.name, filter.as_str());
                if self.engine.find(DATABASE, &table).await?.is_none() {
                    return Ok(Some(Vec::new()));
                }
            }
            // The tag has only the start of a longer topic.
            Some(Some(parent)) if parent.len() <= VARCHAR_TAG_BYTES_MAX.into() => {
                // `0` is the character after `/`.
                sql.push_str(" AND `topic` >= ? AND `topic` < ?");
                values.extend([parent.to_owned(), format!("{parent}0")].map(Value::Text));
            }
            Some(_) => {}
        }
        let mut rows =
            self.engine.select_as_system(&sql, ObjectName::new(Some(DATABASE), &table), values).await?;
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = rows.next().await {
            bytes += decode(&batch?, filter, bytes_max - bytes, &mut messages)?;
            if bytes > bytes_max {
                return Ok(None);
            }
        }
        messages.sort_unstable_by(|a, b| a.topic.cmp(&b.topic));
        Ok(Some(messages))
    }
}

/// Appends the messages that match the filter, and returns their size. It stops once that exceeds `bytes_max`.
fn decode(
    batch: &RecordBatch,
    filter: &Filter,
    bytes_max: usize,
    messages: &mut Vec<Arc<Message>>,
) -> Result<usize> {
    let texts = |index| column(batch, index, &DataType::Utf8).map(|array| array.as_string::<i32>().clone());
    let integers = |index| -> Result<Int64Array> {
        Ok(column(batch, index, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
    };
    let (topics, payloads) = (texts(0)?, column(batch, 1, &DataType::Binary)?);
    let (qos, clients, properties, received) = (integers(2)?, texts(3)?, texts(4)?, integers(5)?);
    let mut bytes = 0;
    let overflows = batch.columns().get(6).and_then(|overflows| overflows.as_binary_opt::<i32>());
    for row in 0..batch.num_rows() {
        let overflow = overflows.filter(|all| all.is_valid(row)).map(|all| all.value(row));
        let topic = overflow.and_then(overflowed_topic).map_or(Cow::Borrowed(topics.value(row)), Cow::Owned);
        if !filter.matches(&topic) {
            continue;
        }
        let json = properties.is_valid(row).then(|| properties.value(row));
        let message = Message {
            topic: topic.into_owned(),
            payload: payloads.as_binary::<i32>().value(row).to_vec(),
            qos: u8::try_from(qos.value(row)).unwrap_or(0).min(2),
            retain: true,
            client_id: clients.value(row).into(),
            received_ns: received.value(row),
            properties: Properties::of_columns(json, overflow),
            ..Message::default()
        };
        bytes += size_of::<Message>() + message.topic.len() + message.payload.len();
        bytes += json.map_or(0, str::len) + overflow.map_or(0, <[u8]>::len);
        messages.push(Arc::new(message));
        if bytes > bytes_max {
            break;
        }
    }
    Ok(bytes)
}

fn column(batch: &RecordBatch, index: usize, data_type: &DataType) -> Result<ArrayRef> {
    let array = batch.columns().get(index).ok_or_else(|| Error::internal("a result lacks a column"))?;
    cast(array, data_type).map_err(Error::internal)
}
