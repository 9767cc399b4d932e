//! Applies a mapping to one message, and stores nothing.

use ingest::RejectedValue;
use ingest::messages::Rejections;
use mappings::{Claims, Envelope, Mapping};
use mnode::MqttMapping;
use model::cold::ColdSort as _;
use model::mqtt::Message;
use model::{DataType, Precision, Value};
use row_writer::DryRun;

use super::state::MqttStore;

/// The rows that a mapping makes of a message.
#[derive(Debug)]
pub struct MappingPreview {
    /// The timestamp, and then the tags and the columns that get a value.
    pub columns: Vec<PreviewColumn>,
    /// The first rows.
    pub rows: Vec<PreviewRow>,
    /// The number of all rows.
    pub row_count: usize,
    /// What would go to the rejected log.
    pub rejected: Vec<RejectedValue>,
    /// Of the timestamps.
    pub precision: Precision,
}

/// A column or tag of the super table.
#[derive(Debug)]
pub struct PreviewColumn {
    /// As it is stored.
    pub name: String,
    /// After the schema change that the message needs.
    pub data_type: DataType,
    /// Whether it is a tag.
    pub is_tag: bool,
}

/// One row.
#[derive(Debug)]
pub struct PreviewRow {
    /// Its child table.
    pub table: String,
    /// One for each of the preview's columns. A NULL timestamp stands for the receive time.
    pub values: Vec<Value>,
}

impl MappingPreview {
    /// The most rows that it holds.
    pub const ROWS_MAX: usize = 20;
}

impl MqttStore {
    pub(crate) fn preview(&self, definition: &MqttMapping, message: &Message) -> MappingPreview {
        let mapping = Mapping::of_listener(definition, self.0.engine.time_zone());
        let (mut claims, mut rejected) = (Claims::default(), Rejections::default());
        let records = mapping.parse(&message.payload, &mut rejected);
        let series = mapping.series(Envelope::of_listener(message), &records, &mut claims, &mut rejected);
        let DryRun { schema, children, precision } =
            self.0.writer.dry_run(&mapping.destination(), &series, &mut rejected);

        let all = children.iter().flat_map(|child| child.rows.iter().map(move |row| (child, row)));
        let shown = Vec::from_iter(all.take(MappingPreview::ROWS_MAX));
        let tags = positions(shown.iter().flat_map(|(child, _)| &child.tags));
        let fields = positions(shown.iter().flat_map(|(_, row)| &row.cells));
        let places = [
            (false, &schema.columns, &[0][..]),
            (true, &schema.tags, &tags[..]),
            (false, &schema.columns, &fields[..]),
        ];
        let mut columns = Vec::new();
        for (is_tag, defined, used) in places {
            for column in used.iter().filter_map(|position| defined.get(*position)) {
                columns.push(PreviewColumn {
                    name: column.name.clone(),
                    data_type: column.data_type,
                    is_tag,
                });
            }
        }
        let rows = shown.iter().map(|(child, row)| {
            let mut values = vec![row.tick.map_or(Value::Null, Value::Timestamp)];
            values.extend(tags.iter().map(|position| value_at(&child.tags, *position)));
            values.extend(fields.iter().map(|position| value_at(&row.cells, *position)));
            PreviewRow { table: claims.plain_name(&child.name).to_owned(), values }
        });
        MappingPreview {
            columns,
            rows: rows.collect(),
            row_count: children.iter().map(|child| child.rows.len()).sum(),
            rejected: rejected.entries().iter().map(|(_, value)| value.clone()).collect(),
            precision,
        }
    }
}

fn positions<'a>(cells: impl Iterator<Item = &'a (usize, Value)>) -> Vec<usize> {
    let mut all = Vec::from_iter(cells.map(|(position, _)| *position));
    all.cold_sort();
    all.dedup();
    all
}

fn value_at(cells: &[(usize, Value)], position: usize) -> Value {
    let index = cells.binary_search_by_key(&position, |(position, _)| *position).ok();
    index.and_then(|index| cells.get(index)).map_or(Value::Null, |(_, value)| value.clone())
}
