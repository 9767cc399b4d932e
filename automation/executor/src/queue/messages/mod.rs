//! Turns what a consumer reads into rule messages: the rows and metadata events of a bound topic, and the rows of the log.

mod events;
#[cfg(test)]
mod tests;

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use model::rules::{EntityType, Message, Originator, Queued, Route, Uuid};
use model::{DataType, Error, Result, Value};
use rules::Journal;

use crate::envelope::{write_columns, write_payload};
use crate::item::{Content, Item, Row, Splitter, TABLE_COLUMN};
use crate::pack::GivenUp;
use crate::work::{Items, Work};

/// About what the metadata of a converted message takes.
const METADATA_BYTES: usize = 1 << 10;

/// What the rows of a topic are.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// Stored messages.
    Log,
    /// Readings, which become messages of this type.
    Topic(Arc<str>),
}

/// One message of a queue. A row is converted only when it is submitted, and until it is cut into a pack an entry may
/// stand for a run of rows.
#[derive(Clone)]
pub(super) struct Entry {
    item: Item,
    form: Form,
}

#[derive(Clone)]
enum Form {
    Logged,
    Reading { kind: Arc<str>, is_query: bool },
    Event(Arc<Message>),
}

/// The messages in what a consumer has read from a topic, with `kind` as the type of its rows.
pub(crate) fn messages_of(
    message: &client::Message,
    kind: &str,
) -> impl Iterator<Item = Result<Queued>> + use<> {
    let runs = entries_of(&Splitter::new(Vec::new(), false), message, &Source::Topic(kind.into())).runs;
    runs.into_iter().flat_map(|run| {
        let mut rest = Some(run);
        std::iter::from_fn(move || rest.as_mut()?.split_first().or_else(|| rest.take()))
            .map(|entry| entry.queued())
    })
}

pub(super) fn entries_of(splitter: &Splitter, message: &client::Message, source: &Source) -> Items<Entry> {
    let form = match source {
        Source::Log => Form::Logged,
        Source::Topic(kind) => {
            // Only the blocks of a query topic name no table.
            let is_query = message.blocks().iter().any(|block| block.table().is_none());
            Form::Reading { kind: Arc::clone(kind), is_query }
        }
    };
    let Items { runs, mut bytes } = splitter.split(message);
    let mut entries = Vec::with_capacity(runs.len());
    for item in runs {
        let Content::Meta(json) = item.content() else {
            entries.push(Entry { item, form: form.clone() });
            continue;
        };
        for (index, event) in events::parse(json).into_iter().enumerate() {
            let message = event.message(&item, index);
            bytes += size_of::<Message>() + METADATA_BYTES + message.data.len();
            entries.push(Entry { item: item.clone(), form: Form::Event(Arc::new(message)) });
        }
    }
    Items { runs: entries, bytes }
}

impl Entry {
    #[cfg(test)]
    pub(super) fn of(message: Message) -> Self {
        Self { item: crate::item::testing::reading(None), form: Form::Event(Arc::new(message)) }
    }

    /// The message. It is the same, with the same id, each time that it is read.
    ///
    /// # Errors
    /// A row of the log is damaged.
    pub(super) fn queued(&self) -> Result<Queued> {
        let message = match (&self.form, self.item.content()) {
            (Form::Event(message), _) => Message::clone(message),
            (Form::Reading { kind, is_query }, Content::Row(row)) => {
                reading(&self.item, row, kind, *is_query)
            }
            (Form::Logged, Content::Row(row)) => return logged(row),
            _ => return Err(Error::internal("a queue entry is not a row")),
        };
        Ok(Queued { message, route: Route::default() })
    }

    /// The message as its dead letter stores it.
    pub(super) fn for_retry(&self, given_up: &GivenUp) -> Result<Queued> {
        let mut queued = self.queued()?;
        if let Some(results) = &given_up.results {
            queued.message.metadata.set(Journal::KEY, results);
        }
        Ok(queued)
    }

    /// A hash of its originator, or only of the originator's database.
    pub(super) fn key(&self, is_tenant: bool) -> u64 {
        let key = |database: &str, name: &str| hash((database, if is_tenant { "" } else { name }));
        if let Form::Reading { .. } = self.form {
            return key(self.item.database(), self.item.table().unwrap_or(self.item.position().topic));
        }
        self.queued()
            .map_or(0, |Queued { message, .. }| key(&message.originator.database, &message.originator.name))
    }

    /// Where it is, for an error text.
    pub(super) fn place(&self) -> String {
        let position = self.item.position();
        format!("topic={} vgroup={} version={}", position.topic, position.vgroup, position.version)
    }

    /// The message as JSON, for a dead letter.
    pub(super) fn describe(&self) -> String {
        let Ok(Queued { message, .. }) = self.queued() else {
            let mut row = Vec::new();
            write_payload(&self.item, &mut row);
            return String::from_utf8(row).unwrap_or_default();
        };
        let Originator { entity, database, name, .. } = &*message.originator;
        let described = serde_json::json!({
            "id": message.id.to_string(),
            "ts": message.ts_ms(),
            "type": &*message.kind,
            "originator": {"entityType": entity.name(), "db": database, "name": name},
            "metadata": message.metadata,
            "data": &*message.data,
        });
        described.to_string()
    }
}

impl Work for Entry {
    fn originator(&self) -> Option<&str> {
        self.item.originator()
    }

    fn version(&self) -> u64 {
        self.item.version()
    }

    fn bytes(&self) -> usize {
        match &self.form {
            Form::Event(message) => message.data.len(),
            _ => self.item.bytes(),
        }
    }

    fn count(&self) -> usize {
        self.item.count()
    }

    fn split_first(&mut self) -> Option<Self> {
        self.item.split_first().map(|item| Self { item, form: self.form.clone() })
    }
}

fn logged(row: Row<'_>) -> Result<Queued> {
    let column = row.columns().iter().position(|column| column.name == Queued::COLUMN);
    let bytes = column.and_then(|column| row.binary(column));
    Queued::decode(bytes.unwrap_or_default())
}

/// The first timestamp column gives the time, and `tbname` the originator. The other values are the data.
fn reading(item: &Item, row: Row<'_>, kind: &Arc<str>, is_query: bool) -> Message {
    let columns = row.columns();
    let time = columns.iter().position(|column| column.data_type == DataType::Timestamp);
    let table = columns.iter().position(|column| is_query && column.name == TABLE_COLUMN);
    let mut data = Vec::with_capacity(128);
    write_columns(row, |column| ![time, table].contains(&Some(column)) && !row.is_null(column), &mut data);
    let ticks = match time.map(|column| row.value(column)) {
        Some(Value::Timestamp(ticks)) => Some(ticks),
        _ => None,
    };
    let (entity, name) = match item.table() {
        Some(table) => (EntityType::Device, table),
        None => (EntityType::EntityView, item.position().topic),
    };
    let originator = Originator {
        entity,
        database: item.database().to_owned(),
        name: name.to_owned(),
        stable: item.stable().unwrap_or_default().to_owned(),
    };
    let ts_ns = ticks.map(|ticks| ticks.saturating_mul(item.precision().ns_per_tick()));
    let message = message(item, 0, ts_ns, Arc::clone(kind), originator, &String::from_utf8_lossy(&data));
    // Also for a query topic, whose computed columns must not be saved over the row that they come from.
    Message { is_stored: item.table().is_some(), ..message }
}

/// A message of a topic. `event` is 0 for a row, and otherwise counts the events of `item` from 1.
fn message(
    item: &Item,
    event: usize,
    ts_ns: Option<i64>,
    kind: Arc<str>,
    originator: Originator,
    data: &str,
) -> Message {
    let position = item.position();
    // The time of the write depends on how the server has grouped the records, so it is no part of the id.
    let first = hash((position.topic, position.vgroup, position.version, position.index, event));
    let [a, b, c, d, e, f, g, h] = first.to_be_bytes();
    let [i, j, ..] = hash(first).to_be_bytes();
    let id = Uuid::at(ts_ns.unwrap_or(0), [i, j, a, b, c, d, e, f, g, h]);
    let ts_ns = ts_ns.unwrap_or(item.written_ns());
    // In the order of the keys, which makes the map cheap to build.
    let metadata = [
        ("db", originator.database.clone()),
        ("deviceName", originator.name.clone()),
        ("deviceType", originator.stable.clone()),
        ("tm_topic", position.topic.to_owned()),
        ("tm_version", position.version.to_string()),
        ("tm_vgroup", position.vgroup.to_string()),
        ("ts", ts_ns.div_euclid(1_000_000).to_string()),
    ];
    let metadata = metadata.into_iter().collect();
    Message {
        id,
        ts_ns,
        kind,
        originator: Arc::new(originator),
        data: data.into(),
        metadata,
        is_stored: false,
    }
}

/// The same in every process of one release.
fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
