//! Which data columns a scan or a flush reads, in which order.

use arrow_schema::DataType as Arrow;
use model::{ColumnId, DataType, Precision, TableSchema};

use crate::conversion::{Conversion, convert, convert_back};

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
    /// As `ScanPlan::has_older_types`.
    pub(crate) has_older_types: bool,
    /// The position of each column, by ascending id.
    positions: Vec<(ColumnId, usize)>,
}

impl Projection {
    /// An empty projection.
    pub(crate) fn none(schema: &TableSchema) -> Self {
        Self { key: KeyKind::of(schema), ..Self::default() }
    }

    /// What gives stored values the type of their column here.
    pub(crate) fn conversion(&self) -> Conversion {
        if self.has_older_types { convert_back } else { convert }
    }

    /// All columns of a schema in its order.
    pub(crate) fn all(schema: &TableSchema, precision: Precision) -> Self {
        let mut all = Self::none(schema);
        for column in &schema.columns {
            all.add(column.id, column.data_type.arrow(precision));
        }
        all
    }

    /// The position of a column, if it is read.
    pub(crate) fn position(&self, id: ColumnId) -> Option<usize> {
        let found = self.positions.binary_search_by_key(&id, |(known, _)| *known).ok()?;
        self.positions.get(found).map(|(_, at)| *at)
    }

    /// The position of a column, which is added if it is not there yet.
    pub(crate) fn add(&mut self, id: ColumnId, data_type: Arrow) -> usize {
        if let Some(at) = self.position(id) {
            return at;
        }
        let place = self.positions.partition_point(|(known, _)| *known < id);
        self.positions.insert(place, (id, self.columns.len()));
        self.columns.push(ReadColumn { id, data_type });
        self.columns.len() - 1
    }
}
