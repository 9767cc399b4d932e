//! Which data columns a scan or a flush reads, in which order.

use arrow_schema::DataType as Arrow;
use model::{ColumnId, DataType, Precision, TableSchema};

/// One column that is read.
#[derive(Clone, Debug)]
pub(crate) struct ReadColumn {
    pub(crate) id: ColumnId,
    pub(crate) data_type: Arrow,
}

/// The second part of the primary key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// The timestamp is the whole key.
    #[default]
    None,
    /// An integer column.
    Number(ColumnId),
    /// A string column.
    Text(ColumnId),
}

impl KeyKind {
    fn of(schema: &TableSchema) -> Self {
        match schema.key() {
            None => Self::None,
            Some(key) if matches!(key.data_type, DataType::Varchar(_)) => Self::Text(key.id),
            Some(key) => Self::Number(key.id),
        }
    }

    /// The column of a composite key.
    pub(crate) fn column(self) -> Option<ColumnId> {
        match self {
            Self::None => None,
            Self::Number(id) | Self::Text(id) => Some(id),
        }
    }
}

/// The columns to read, without duplicates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Projection {
    pub(crate) columns: Vec<ReadColumn>,
    /// The key to merge by, whether or not its column is projected.
    pub(crate) key: KeyKind,
}

impl Projection {
    /// An empty projection.
    pub(crate) fn none(schema: &TableSchema) -> Self {
        Self { columns: Vec::new(), key: KeyKind::of(schema) }
    }

    /// All columns of a schema in its order.
    pub(crate) fn all(schema: &TableSchema, precision: Precision) -> Self {
        let columns = schema
            .columns
            .iter()
            .map(|c| ReadColumn { id: c.id, data_type: c.data_type.arrow(precision) })
            .collect();
        Self { columns, key: KeyKind::of(schema) }
    }

    /// The position of a column, which is added if it is not there yet.
    pub(crate) fn add(&mut self, id: ColumnId, data_type: Arrow) -> usize {
        if let Some(at) = self.columns.iter().position(|c| c.id == id) {
            return at;
        }
        self.columns.push(ReadColumn { id, data_type });
        self.columns.len() - 1
    }
}
