//! Decodes responses of the consume stream into the state's events, and encodes its requests.

use std::collections::HashMap;

use model::{Code, Error, Result};
use proto::v1;
use proto::v1::consume_request::Action;
use proto::v1::consume_response::Event as Wire;

use super::key::Key;
use super::message::{Block, MessageKind, RecordRun, SharedBatch, Skipped, offset};
use super::offsets::Commit;
use super::position::LogRange;
use super::settings::{AutoOffsetReset, ConsumerSettings};
use super::state::{Event, Received, Request, Settings};
use crate::decode::Layout;

/// A decoded response.
#[derive(Debug)]
pub(super) enum Decoded {
    /// An event of one vgroup.
    Vgroup(Incoming),
    /// All topics that the user may no longer read.
    Denied(Vec<u64>),
}

/// An event with its vgroup and generation.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) key: Key,
    pub(super) generation: u64,
    pub(super) event: Event,
}

/// Decodes one consume stream, and keeps the schemas that it has announced.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    schemas: HashMap<u32, Layout>,
}

impl Decoder {
    /// Returns `None` for a response that only announces a schema.
    pub(super) fn decode(&mut self, response: v1::ConsumeResponse) -> Result<Option<Decoded>> {
        let event = response.event.ok_or_else(|| Error::with(Code::InvalidMessage, "an empty event"))?;
        Ok(Some(Decoded::Vgroup(match event {
            Wire::Schema(schema) => {
                let stable = (!schema.stable.is_empty()).then(|| schema.stable.into());
                self.schemas.insert(schema.id, Layout { stable, ..Layout::from_wire(schema.columns)? });
                return Ok(None);
            }
            Wire::Heartbeat(answer) => return Ok(Some(Decoded::Denied(answer.denied_topics))),
            Wire::Message(message) => Incoming {
                key: Key { topic: message.topic, vgroup: message.vgroup },
                generation: message.generation,
                // An undecodable message stops only its own vgroup.
                event: self
                    .message(message)
                    .map_or_else(Event::Fault, |message| Event::Message(Box::new(message))),
            },
            Wire::CaughtUp(at) if at.in_snapshot => Incoming {
                key: Key { topic: at.topic, vgroup: at.vgroup },
                generation: at.generation,
                event: Event::InSnapshot(LogRange {
                    first: at.log_first,
                    end: at.log_end,
                    intact_from: at.intact_from,
                }),
            },
            Wire::CaughtUp(at) => Incoming {
                key: Key { topic: at.topic, vgroup: at.vgroup },
                generation: at.generation,
                event: Event::CaughtUp {
                    position: at.position,
                    log: LogRange { first: at.log_first, end: at.log_end, intact_from: at.intact_from },
                    reading_on: at.reading_on,
                    no_table: at.no_table,
                },
            },
            Wire::Fault(fault) => Incoming {
                key: Key { topic: fault.topic, vgroup: fault.vgroup },
                generation: fault.generation,
                event: Event::Fault(match fault.error {
                    Some(detail) => proto::status::from_detail(detail),
                    None => Error::with(Code::InvalidMessage, "a fault without an error"),
                }),
            },
        })))
    }

    fn message(&self, message: v1::Message) -> Result<Received> {
        let kind = match message.kind() {
            v1::MessageKind::Data => MessageKind::Data,
            v1::MessageKind::TableMeta => MessageKind::TableMeta,
            v1::MessageKind::Metadata => MessageKind::Metadata,
        };
        let mut blocks = Vec::new();
        message.blocks.into_iter().try_for_each(|block| self.split_by_table(block, &mut blocks))?;
        let (from, to) = (offset(message.skipped_from), offset(message.skipped_to));
        let records = records(&message.record_versions, &message.record_rows, &blocks)?;
        Ok(Received {
            begin: message.begin,
            next: message.next,
            kind,
            blocks,
            json: (!message.json.is_empty()).then_some(message.json),
            skipped: (from < to).then_some(Skipped { from, to }),
            truncated: message.truncated,
            log: LogRange {
                first: message.log_first,
                end: message.log_end,
                intact_from: message.intact_from,
            },
            lag: message.lag,
            written_ns: i64::try_from(message.written_ns).unwrap_or(i64::MAX),
            records,
            cursor: message.snapshot.to_vec(),
        })
    }

    /// Splits a wire block into one block for each table.
    fn split_by_table(&self, block: v1::RowBlock, out: &mut Vec<Block>) -> Result<()> {
        let v1::RowBlock { tables, name_bytes, table_rows, schema, frame } = block;
        let layout = self
            .schemas
            .get(&schema)
            .ok_or_else(|| Error::with(Code::InvalidMessage, format!("schema={schema} was not announced")))?;
        let runs = name_bytes.iter().zip(&table_rows).map(|(name, rows)| (*name as usize, *rows as usize));
        let runs: Vec<_> = runs.collect();
        SharedBatch::split_by_table(layout.clone(), layout.batch(&frame)?, tables, &runs, out)
    }
}

/// Maps the rows to their WAL records.
fn records(versions: &[u64], rows: &[u32], blocks: &[Block]) -> Result<Vec<RecordRun>> {
    let run = |(&version, &rows): (&u64, &u32)| RecordRun { version, rows: rows as usize };
    let records: Vec<_> = versions.iter().zip(rows).map(run).collect();
    let (record_rows, block_rows): (usize, usize) =
        (records.iter().map(|run| run.rows).sum(), blocks.iter().map(Block::rows_len).sum());
    if versions.len() != rows.len() || record_rows != block_rows {
        let text = format!(
            "row counts differ: records={} record_rows={record_rows} block_rows={block_rows}",
            versions.len()
        );
        return Err(Error::with(Code::InvalidMessage, text));
    }
    Ok(records)
}

fn request(action: Action) -> v1::ConsumeRequest {
    v1::ConsumeRequest { action: Some(action) }
}

/// The request that subscribes to exactly `topics`, from `host`.
pub(super) fn subscription(
    consumer: u64,
    config: &ConsumerSettings,
    commits_start: bool,
    topics: Vec<String>,
    host: String,
) -> v1::SubscribeRequest {
    v1::SubscribeRequest {
        consumer,
        group: config.group.clone(),
        client_id: config.client_id.clone(),
        topics,
        parameters: Some(v1::ConsumerParameters { enable_auto_commit: commits_start, ..config.parameters() }),
        host,
        is_abandoned: false,
    }
}

/// The request that stores offsets.
pub(super) fn commits(consumer: u64, config: &ConsumerSettings, commits: &[Commit]) -> v1::CommitRequest {
    v1::CommitRequest {
        consumer,
        group: config.group.clone(),
        offsets: commits.iter().map(Commit::to_wire).collect(),
        keep: config.wal_marker,
    }
}

/// The stream's first request.
pub(super) fn open(
    consumer: u64,
    config: &ConsumerSettings,
    settings: &Settings,
    excluded_mark: u32,
) -> v1::ConsumeRequest {
    request(Action::Open(v1::ConsumeOpen {
        consumer,
        group: config.group.clone(),
        min_poll_rows: config.min_poll_rows,
        fetch_max_wait_ms: config.fetch_max_wait_ms,
        batch_meta: config.batch_meta,
        exclude_replicated: config.exclude_replicated,
        excluded_mark,
        replay: config.enable_replay,
        snapshot: settings.snapshot,
        auto_commit: settings.commits_start,
        replay_speed: settings.replay_speed.unwrap_or_default(),
    }))
}

/// Encodes a request of the state machine.
pub(super) fn to_wire(queued: Request, reset: AutoOffsetReset) -> v1::ConsumeRequest {
    request(match queued {
        Request::Start { key, epoch, generation, position, cursor } => Action::Start(v1::ConsumeStart {
            topic: key.topic,
            vgroup: key.vgroup,
            epoch,
            generation,
            position,
            reset: reset.to_wire().into(),
            snapshot: cursor.into(),
        }),
        Request::Stop(key) => Action::Stop(v1::ConsumeStop { topic: key.topic, vgroup: key.vgroup }),
        Request::Credit(messages) => Action::Credit(v1::ConsumeCredit { messages }),
        Request::Heartbeat(heartbeat) => Action::Heartbeat(heartbeat),
    })
}
