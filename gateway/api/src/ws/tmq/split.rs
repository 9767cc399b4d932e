//! Splits a consumer's message into parts that a connector can decode, one for each poll reply.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use client::{Block, Message, MessageKind};
use model::{Error, Result};
use serde::Deserialize;
use serde_json::Value;

use super::payload::{EncodedBlock, Payload};
use super::tag_events;
use crate::ws::block;

/// A part takes no further block past this size.
const PART_BYTES: usize = 4 << 20;
/// Of Arrow data. NCHAR grows up to four times in a raw block.
const BLOCK_BYTES_MAX: usize = 1 << 20;
pub(super) const BATCH_PREFIX: &str = r#"{"tmq_meta_version":"1.0","metas":["#;

/// What a connector can decode.
#[derive(Clone, Copy, Debug)]
pub(super) struct Format {
    /// Blocks of one part may differ in schema and in the length of their table name. The Java connector applies the
    /// first block's schema to all, and the Node connector also the length of its name.
    pub mixed_blocks: bool,
    /// A part may have both events and rows. The Node connector skips such a part, and then commits past it.
    pub rows_with_events: bool,
    /// Metadata events come as a list, and not one at a time.
    pub batch_meta: bool,
    /// A plain SET TAG comes as the event of TDengine 3.4.
    pub newer_tag_events: bool,
}

/// What a connector sees as one message.
pub(super) struct Part {
    pub message: Arc<Message>,
    pub json: Option<String>,
    /// The blocks with their schemas and table names.
    pub payload: Vec<u8>,
    pub blocks: Vec<EncodedBlock>,
    /// Reading from here misses nothing that follows this part. It repeats a WAL record that the part ends inside of.
    pub next: i64,
}

impl Part {
    pub fn kind(&self) -> MessageKind {
        match (&self.json, self.blocks.is_empty()) {
            (None, _) => MessageKind::Data,
            (Some(_), true) => MessageKind::TableMeta,
            (Some(_), false) => MessageKind::Metadata,
        }
    }
}

/// The undelivered rest of a message.
pub(super) struct Splitter {
    pub message: Arc<Message>,
    format: Format,
    events: VecDeque<String>,
    cursor: Cursor,
}

/// The next row of a message.
#[derive(Clone, Copy, Default)]
struct Cursor {
    block: usize,
    row_in_block: usize,
    row: usize,
}

impl Splitter {
    pub fn new(message: Message, format: Format) -> Self {
        let converted = message.json().and_then(|json| tag_events::convert(json, format.newer_tag_events));
        let json = converted.as_deref().or(message.json());
        let events = json.map(|json| events(json, format.batch_meta)).unwrap_or_default();
        Self { message: Arc::new(message), format, events, cursor: Cursor::default() }
    }

    /// The version of the first undelivered row or event, if there is one.
    pub fn resume_at(&self) -> Option<i64> {
        if self.events.is_empty() {
            self.message.row_versions().nth(self.cursor.row)
        } else {
            // A snapshot message begins where it ends, and its last version is the one before.
            Some(self.message.begin().min(self.message.last_version()))
        }
    }

    /// Encodes the next part. A failure consumes nothing.
    pub fn next_part(&mut self) -> Result<Option<Part>> {
        if self.resume_at().is_none() {
            return Ok(None);
        }
        // Rows follow the events that create their tables.
        let has_rows = self.events.is_empty() || (self.events.len() == 1 && self.format.rows_with_events);
        let (payload, blocks) = if has_rows { self.encode_rows()? } else { Default::default() };
        let json = self.events.pop_front();
        let next = self.resume_at().unwrap_or(self.message.next());
        Ok(Some(Part { message: Arc::clone(&self.message), json, payload, blocks, next }))
    }

    fn encode_rows(&mut self) -> Result<(Vec<u8>, Vec<EncodedBlock>)> {
        let (message, mut cursor) = (&*self.message, self.cursor);
        let Some(first) = message.blocks().get(cursor.block) else { return Ok(Default::default()) };
        let mut payload = Payload::new(message, first);
        while let Some(source) = message.blocks().get(cursor.block)
            && payload.bytes.len() < PART_BYTES
            && (self.format.mixed_blocks || payload.blocks.is_empty() || payload.matches(source))
        {
            let rows = next_rows(source, cursor.row_in_block);
            cursor.row += rows.len();
            cursor.row_in_block += rows.len();
            if !rows.is_empty() {
                payload.push(cursor.block, source, rows).map_err(|error| undeliverable(message, error))?;
            }
            if cursor.row_in_block >= source.rows_len() {
                (cursor.block, cursor.row_in_block) = (cursor.block + 1, 0);
            }
        }
        self.cursor = cursor;
        Ok(payload.finish())
    }
}

fn undeliverable(message: &Message, error: Error) -> Error {
    error.about(format_args!(
        "topic={} vgroup={} next_offset={}",
        message.topic(),
        message.vgroup(),
        message.next()
    ))
}

/// Converts metadata JSON to the list form, or to single events.
fn events(json: &str, batch_meta: bool) -> VecDeque<String> {
    #[derive(Deserialize)]
    struct Batch {
        metas: Vec<Value>,
    }
    let is_batch = json.starts_with(BATCH_PREFIX);
    if batch_meta && !is_batch {
        [format!("{BATCH_PREFIX}{json}]}}")].into()
    } else if !batch_meta
        && is_batch
        && let Ok(Batch { metas }) = serde_json::from_str(json)
    {
        metas.iter().map(Value::to_string).collect()
    } else {
        [json.to_owned()].into()
    }
}

/// The rows of the next raw block, as a range of the source's shared batch.
fn next_rows(source: &Block, skip: usize) -> Range<usize> {
    let (batch, all) = source.shared_batch();
    let start = all.start + skip;
    let bytes = |count| {
        batch
            .columns()
            .iter()
            .map(|array| proto::size::rows_bytes(array, start..start + count))
            .sum::<usize>()
    };
    let mut count = (all.end - start).min(block::ROWS_MAX);
    while count > 1 && bytes(count) > BLOCK_BYTES_MAX {
        count /= 2;
    }
    start..start + count
}
