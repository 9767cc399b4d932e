//! Writes the items of one attempt, in transactions that also store the position.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use model::{Error, Result, Value};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connection::{Connection, describe, failure};
use super::encode::{Encoded, encode};
use super::mapping::Mapping;
use super::offsets::{self, Offsets, Partition};
use super::position::{NO_KEY, Position, RowId, hash};
use super::table::{self, Columns};
use super::{check, copy};
use crate::item::Item;
use crate::pack::Results;
use crate::work::PartitionId;

/// How long a session relies on what it has read about the table's columns.
const COLUMNS_LIFETIME: Duration = Duration::from_secs(1);
/// The rows that are encoded before they are sent, when a pack is streamed.
const STREAM_CHUNK_ROWS: usize = 250;

/// Where the position of retried dead letters is stored. No vgroup has the id 0.
const LETTERS: Partition<'static> = Partition { topic: "dead letters", vgroup: 0, era: 0 };

/// What to write where. The table names are quoted.
pub(super) struct Writer {
    pub(super) table: String,
    pub(super) offset_table: String,
    pub(super) mapping: Mapping,
    pub(super) offsets: Offsets,
    /// What [`crate::sink::Sink::take_loss`] has yet to return.
    pub(super) losses: Mutex<BTreeMap<PartitionId, Error>>,
}

/// A connection that is ready for writing. After an error or a cancelled call it must be dropped.
pub(super) struct Session {
    connection: Connection,
    columns: Columns,
    columns_read: Instant,
}

/// The items of an attempt that have no result yet, with their indexes, in order.
pub(super) type Remaining<'a> = Vec<(usize, &'a Item)>;

impl Writer {
    /// Creates the tables that are missing, and verifies that they can be written.
    pub(super) async fn prepare(&self, connection: Connection) -> Result<Session> {
        if self.mapping.adds_columns {
            // The rows bring the columns.
            table::create(&connection, &self.table, "").await?;
        }
        table::verify(&connection, &self.table).await?;
        let offsets = async {
            table::create(&connection, &self.offset_table, offsets::DEFINITION).await?;
            self.offsets.verify(&connection).await
        };
        offsets.await.map_err(|error| error.about(format_args!("offsetTable={}", self.offset_table)))?;
        let columns = table::columns(&connection, &self.table).await?;
        Ok(Session { connection, columns, columns_read: Instant::now() })
    }

    /// Prepares in a transaction that is rolled back. Returns warnings.
    pub(super) async fn check(&self, connection: Connection) -> Result<Vec<String>> {
        connection.client.batch_execute("BEGIN").await.map_err(describe)?;
        let session = self.prepare(connection).await?;
        let mut warnings = check::columns(&session.connection, &self.table, &self.mapping.columns).await?;
        session.connection.client.batch_execute("ROLLBACK").await.map_err(describe)?;
        let missing =
            self.mapping.columns.iter().filter(|column| !session.columns.contains_key(&column.name));
        let missing = missing.map(|column| format!("table {} has no column {}", self.table, column.name));
        warnings.extend(missing.filter(|_| !self.mapping.adds_columns));
        Ok(warnings)
    }

    /// Inserts the `rows` of an attempt in one COPY, and encodes most of them while PostgreSQL is reading.
    ///
    /// Returns false, with nothing written, unless all are new, have the same columns and are accepted. [`Self::write`]
    /// handles the other cases.
    ///
    /// # Errors
    /// As for [`Self::write`].
    pub(super) async fn stream(&self, session: &mut Session, rows: &Remaining<'_>) -> Result<bool> {
        let (Some((_, first)), Some((_, last))) =
            (rows.first(), rows.get(STREAM_CHUNK_ROWS..).and_then(<[_]>::last))
        else {
            return Ok(false);
        };
        if first.is_retry() || rows.len() > session.connection.pace.rows_max() {
            return Ok(false);
        }
        let (first_version, last) = (first.position().version, last.position());
        let partition = Partition { topic: last.topic, vgroup: last.vgroup, era: offsets::era(last.version) };
        self.refresh_columns(session).await?;
        let Session { connection, columns, .. } = session;
        let mut runs = rows.chunks(STREAM_CHUNK_ROWS).map(|chunk| {
            let encoded = encode(chunk.iter().copied(), &self.mapping, &self.table, columns);
            Some(encoded)
                .filter(|encoded| encoded.is_complete() || !self.mapping.adds_columns)?
                .into_only_run()
        });
        let Some(run) = runs.next().flatten() else { return Ok(false) };
        let mut position = self.offsets.begin(connection, partition).await?;
        if !position.is_new(first_version) || !copy::stream(connection, run, runs).await? {
            return connection.client.batch_execute("ROLLBACK").await.map(|()| false).map_err(describe);
        }
        self.check_columns(session).await?;
        position.cover(first_version, last.version);
        self.offsets.commit(&mut session.connection, partition, &position).await.map(|()| true)
    }

    /// Runs one transaction, which settles at least one of the `remaining` items or lowers the session's pace. The attempt
    /// began at `first_version`.
    ///
    /// # Errors
    /// The transaction may or may not be committed. No item has got a result, and repeating the call is safe.
    pub(super) async fn write(
        &self,
        session: &mut Session,
        first_version: u64,
        remaining: &mut Remaining<'_>,
        results: &Results,
    ) -> Result<()> {
        let Some(last) = remaining.last().map(|(_, item)| item.position()) else { return Ok(()) };
        let is_retry = remaining.first().is_some_and(|(_, item)| item.is_retry());
        let partition = if is_retry {
            LETTERS
        } else {
            Partition { topic: last.topic, vgroup: last.vgroup, era: offsets::era(last.version) }
        };
        // Encoding comes first, because it may have to alter the table.
        let mut encoded = self.encode(session, remaining).await?;
        let mut position = self.offsets.begin(&mut session.connection, partition).await?;
        let (mut due, mut done): (Remaining<'_>, Remaining<'_>) = if is_retry {
            let mut known = position.letters();
            remaining.iter().copied().partition(|(_, item)| known.insert(letter_key(item)))
        } else {
            self.take_due(&mut position, partition, remaining)
        };
        if !is_retry && due.first().is_some_and(|(_, item)| !position.is_new(item.position().version)) {
            // A row stays pending when a retry of its dead letter inserts it, and a restore can deliver it again.
            let letters = self.offsets.of_all_eras(&session.connection, LETTERS).await?;
            let known: BTreeSet<u64> = letters.iter().flat_map(Position::letters).collect();
            done.extend(due.extract_if(.., |(_, item)| known.contains(&letter_key(item))));
        }
        if !done.is_empty() {
            encoded = encode(due.iter().copied(), &self.mapping, &self.table, &session.columns);
        }
        let mut failed = BTreeMap::from_iter(encoded.failed);
        // In ascending order.
        let mut inserted = Vec::with_capacity(due.len());
        copy::insert(&mut session.connection, &encoded.runs, |index, result| match result {
            Ok(()) => inserted.push(index),
            Err(error) => drop(failed.insert(index, error.clone())),
        })
        .await?;
        if encoded.runs.iter().any(|run| run.is_binary) {
            self.check_columns(session).await?;
        }
        if is_retry {
            let letters = due.iter().filter(|(index, _)| inserted.binary_search(index).is_ok());
            position.add_letters(letters.map(|(_, item)| letter_key(item)));
        }
        let mut next_inserted = inserted.iter().peekable();
        due.retain(|(index, _)| next_inserted.next_if_eq(&index).is_none());
        if !is_retry {
            for (_, item) in &due {
                position.add_pending(item.position().version, row_id(item));
            }
            position.cover(first_version, last.version);
        }
        self.offsets.commit(&mut session.connection, partition, &position).await?;

        due.retain(|(index, _)| !failed.contains_key(index));
        *remaining = due;
        results.set_delivered(done.into_iter().map(|(index, _)| index).chain(inserted));
        failed.into_iter().for_each(|(index, error)| results.set(index, Err(error)));
        Ok(())
    }

    /// [`Position::pending_rows`] of all eras, because the records between two packs can span several.
    pub(super) async fn pending_rows(
        &self,
        session: &mut Session,
        id: &PartitionId,
    ) -> Result<BTreeMap<u64, usize>> {
        let partition = Partition { topic: &id.topic, vgroup: id.vgroup, era: 0 };
        // The lock waits for a transaction that an earlier owner may still commit.
        self.offsets.begin(&mut session.connection, partition).await?;
        let positions = self.offsets.of_all_eras(&session.connection, partition).await?;
        session.connection.client.batch_execute("ROLLBACK").await.map_err(describe)?;
        Ok(positions.iter().flat_map(Position::pending_rows).collect())
    }

    /// PostgreSQL reads binary values as the column's present type. That is settled once COPY has locked the table.
    async fn check_columns(&self, session: &Session) -> Result<()> {
        if table::columns(&session.connection, &self.table).await? == session.columns {
            return Ok(());
        }
        Err(failure(format_args!("the columns of {} changed during the write", self.table)))
    }

    /// Returns the items that have yet to be inserted, and the others. Notes the pending rows that cannot be found.
    fn take_due<'a>(
        &self,
        position: &mut Position,
        Partition { topic, vgroup, .. }: Partition<'_>,
        items: &Remaining<'a>,
    ) -> (Remaining<'a>, Remaining<'a>) {
        let (mut due, mut done, mut lost) = (Vec::with_capacity(items.len()), Vec::new(), Vec::new());
        for record in items.chunk_by(|(_, a), (_, b)| a.position().version == b.position().version) {
            let Some(version) = record.first().map(|(_, item)| item.position().version) else { continue };
            let taken = position.take(version, record.iter().map(|(_, item)| row_id(item)));
            for (item, is_due) in record.iter().zip(taken.rows) {
                if is_due { due.push(*item) } else { done.push(*item) }
            }
            lost.extend((taken.lost > 0).then_some((version, taken.lost)));
        }
        if let (Some((first, _)), Some((last, _))) = (lost.first(), lost.last()) {
            let rows: usize = lost.iter().map(|(_, rows)| rows).sum();
            let error = failure(format_args!(
                "rows that awaited a retry have changed or left the topic, and are not written: rows={rows} \
                 topic={topic} vgroup={vgroup} first_version={first} last_version={last}"
            ))
            .hint("compare the table with the topic's query, and insert the missing rows");
            // A pack's first transaction sees all of its records, and later ones may not.
            self.losses.lock().entry(PartitionId { topic: topic.to_owned(), vgroup }).or_insert(error);
        }
        (due, done)
    }

    async fn encode(&self, session: &mut Session, items: &Remaining<'_>) -> Result<Encoded> {
        let encode = |columns: &Columns| encode(items.iter().copied(), &self.mapping, &self.table, columns);
        self.refresh_columns(session).await?;
        let encoded = encode(&session.columns);
        if encoded.is_complete() || (!self.mapping.adds_columns && encoded.failed.is_empty()) {
            return Ok(encoded);
        }
        if self.mapping.adds_columns {
            table::add_columns(&session.connection, &self.table, &encoded.missing).await?;
            table::widen_columns(&session.connection, &self.table, &encoded.narrow).await?;
        }
        self.read_columns(session).await?;
        Ok(encode(&session.columns))
    }

    async fn refresh_columns(&self, session: &mut Session) -> Result<()> {
        if session.columns_read.elapsed() >= COLUMNS_LIFETIME {
            self.read_columns(session).await?;
        }
        Ok(())
    }

    async fn read_columns(&self, session: &mut Session) -> Result<()> {
        session.columns = table::columns(&session.connection, &self.table).await?;
        session.columns_read = Instant::now();
        Ok(())
    }
}

/// Identifies the row of a dead letter, also if a crash has made two letters of it.
fn letter_key(item: &Item) -> u64 {
    let (position, RowId { fingerprint, row, .. }) = (item.position(), row_id(item));
    hash(
        format!("{} {} {row} {fingerprint} {}", position.vgroup, position.version, position.topic).as_bytes(),
    )
}

/// The fingerprint is taken from the source's values, so that it does not depend on the configuration.
fn row_id(item: &Item) -> RowId {
    let mut text = item.originator().unwrap_or_default().to_owned();
    for value in item.rows().flat_map(|row| (0..row.columns().len()).map(move |column| row.value(column))) {
        // Writing to a string cannot fail.
        let _ = match value {
            Value::Null => write!(text, ","),
            Value::Bool(value) => write!(text, ",{value}"),
            Value::Int(value) | Value::Timestamp(value) => write!(text, ",{value}"),
            Value::UInt(value) => write!(text, ",{value}"),
            Value::Float(value) => write!(text, ",{}", value.to_bits()),
            Value::Double(value) => write!(text, ",{}", value.to_bits()),
            Value::Text(value) => write!(text, ",{}", hash(value.as_bytes())),
            Value::Bytes(value) => write!(text, ",{}", hash(&value)),
        };
    }
    let timestamp = item.rows().next().and_then(|row| row.first_timestamp());
    let key = item.originator().zip(timestamp).map(|(table, ticks)| format!("{table},{ticks}"));
    RowId {
        key: key.map_or(NO_KEY, |key| hash(key.as_bytes())),
        record_rows: item.record_rows() as u64,
        row: item.position().index as u64,
        fingerprint: hash(text.as_bytes()),
    }
}
