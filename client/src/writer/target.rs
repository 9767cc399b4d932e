//! What a writer knows of the table it writes to.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{AcceptedTimes, Code, ColumnId, Error, Precision, Result, TableUid, VgroupId};
use proto::v1;

use crate::decode::Column;

#[derive(Clone, Debug)]
pub(super) struct TargetColumn {
    pub(super) id: ColumnId,
    /// Part of a composite key.
    pub(super) is_key: bool,
    pub(super) column: Arc<Column>,
}

/// The schema of the super table or normal table that a writer writes to.
#[derive(Clone, Debug)]
pub struct Target {
    database: String,
    table: String,
    precision: Precision,
    times: AcceptedTimes,
    /// Each vgroup once.
    pub(super) vgroups: Vec<VgroupId>,
    /// For each hash slot, the index of its vgroup. After a split, a vgroup can have several slots.
    pub(super) slots: Vec<usize>,
    pub(super) stable: Option<TableUid>,
    columns: Vec<TargetColumn>,
    tags: Vec<TargetColumn>,
}

impl Target {
    pub(super) fn from_wire(database: &str, table: &str, target: v1::DescribeTargetResponse) -> Result<Self> {
        let precision = proto::convert::precision_from_wire(target.precision)?;
        let column = |column: v1::ColumnDef| {
            let is_key = column.is_key;
            let (id, name, data_type) = proto::convert::column_from_wire(column)?;
            Ok(TargetColumn { id, is_key, column: Arc::new(Column { name, data_type, precision }) })
        };
        let read = |columns: Vec<v1::ColumnDef>| columns.into_iter().map(column).collect::<Result<Vec<_>>>();
        if target.vgroups.is_empty() || target.columns.is_empty() {
            return Err(Error::with(Code::InvalidMessage, "a table without vgroups or columns"));
        }
        let mut vgroups = Vec::new();
        let mut indices = BTreeMap::new();
        let index = |vgroup: u32| {
            *indices.entry(vgroup).or_insert_with(|| {
                vgroups.push(VgroupId(vgroup));
                vgroups.len() - 1
            })
        };
        let slots = target.vgroups.into_iter().map(index).collect();
        Ok(Self {
            database: database.to_owned(),
            table: table.to_owned(),
            precision,
            times: AcceptedTimes {
                common: target.common_first_time.unwrap_or(target.first_time)..=target.last_time,
                first_ticks: target
                    .child_times
                    .into_iter()
                    .map(|child| (child.table, child.first_time))
                    .collect(),
            },
            vgroups,
            slots,
            stable: (target.stable != 0).then_some(TableUid(target.stable)),
            columns: read(target.columns)?,
            tags: read(target.tags)?,
        })
    }

    /// The database.
    #[must_use]
    pub fn database(&self) -> &str {
        &self.database
    }

    /// The super table or normal table.
    #[must_use]
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Returns the database's timestamp precision.
    #[must_use]
    pub fn precision(&self) -> Precision {
        self.precision
    }

    /// Returns the timestamp range that the server accepted when the writer was created, in the database's precision.
    /// The lower bound is set by `KEEP` and advances with time. It is the earliest of any child table.
    #[must_use]
    pub fn times(&self) -> RangeInclusive<i64> {
        self.times.of_any()
    }

    /// As [`Self::times`], for each child table. They differ if a child has its own `KEEP`.
    #[must_use]
    pub fn times_by_table(&self) -> &AcceptedTimes {
        &self.times
    }

    /// Whether the target is a super table.
    #[must_use]
    pub fn is_super(&self) -> bool {
        self.stable.is_some()
    }

    /// Its columns, the primary timestamp first.
    pub fn columns(&self) -> impl ExactSizeIterator<Item = &Column> {
        self.columns.iter().map(|column| &*column.column)
    }

    /// The second column of its composite key, if it has one.
    #[must_use]
    pub fn key_column(&self) -> Option<&Column> {
        self.key().map(|key| &*key.column)
    }

    /// Its tags; none for a normal table.
    pub fn tags(&self) -> impl ExactSizeIterator<Item = &Column> {
        self.tags.iter().map(|tag| &*tag.column)
    }

    /// Its columns' ids and names, the primary timestamp first.
    pub(crate) fn numbered_columns(&self) -> impl Iterator<Item = (ColumnId, &str)> {
        self.columns.iter().map(|column| (column.id, column.column.name.as_str()))
    }

    pub(super) fn tag_columns(&self) -> &[TargetColumn] {
        &self.tags
    }

    pub(super) fn all_columns(&self) -> Vec<TargetColumn> {
        self.columns.clone()
    }

    /// The column that is part of a composite key, if there is one.
    pub(super) fn key(&self) -> Option<&TargetColumn> {
        self.columns.iter().find(|column| column.is_key)
    }

    /// The columns called `names`; the first must be the primary timestamp, and that of a composite key one of them.
    pub(super) fn select(&self, names: &[&str]) -> Result<Vec<TargetColumn>> {
        let find = |name: &&str| {
            let found = self.columns.iter().find(|column| column.column.name == **name);
            found.cloned().ok_or_else(|| Error::with(Code::InvalidColumn, name))
        };
        let columns = names.iter().map(find).collect::<Result<Vec<_>>>()?;
        if columns.first().is_none_or(|first| first.id != ColumnId::TIMESTAMP) {
            return Err(Error::of(Code::FirstColumn));
        }
        if let Some(key) = self.key().filter(|key| columns.iter().all(|column| column.id != key.id)) {
            let text = "Primary key column should not be none";
            return Err(Error::text(Code::InvalidOperation, text)
                .hint(format!("add {} to the column list", key.column.name)));
        }
        match names.iter().enumerate().find(|(at, name)| names.iter().take(*at).any(|n| n == *name)) {
            Some((_, twice)) => Err(Error::with(Code::DuplicateColumn, twice)),
            None => Ok(columns),
        }
    }
}
