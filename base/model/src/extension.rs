//! The columns and tags that rows need, and the edits that give them to a table.
//!
//! A need says what must exist, not what to do. Meeting it twice changes nothing, so resent and concurrent requests are
//! harmless.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Code, ColumnDef, ColumnId, DataType, Error, Result, SchemaVersion, StableInfo, TableSchema, limits,
};

/// The estimated size at which one change of super tables is full. A vgroup receives their whole schemas in one message.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// What a column takes in such a message besides its name.
const COLUMN_BYTES: usize = 16;

/// A super table that rows need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeededTable {
    /// Its name.
    pub name: String,
    /// If set, `columns` and `tags` are its whole definition, and an existing table is left alone. Otherwise the table must
    /// exist.
    pub is_new: bool,
    /// Data columns. Those of a new table begin with the primary timestamp.
    pub columns: Vec<NeededColumn>,
    /// Tags.
    pub tags: Vec<NeededColumn>,
}

impl NeededTable {
    /// An estimate of the bytes that it adds to a definition.
    #[must_use]
    pub fn size(&self) -> usize {
        with_roles(&self.columns, &self.tags).map(|(_, needed)| needed.name.len() + COLUMN_BYTES).sum()
    }
}

/// A column or tag that rows need.
///
/// A missing one is added, and shorter text is widened. If another client has given the name another type or role, it is
/// left alone, so the caller must check the resulting schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeededColumn {
    /// Its name.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// A data column of exactly this type is converted to `data_type`.
    pub replaces: Option<DataType>,
}

impl NeededColumn {
    /// A need that converts no column.
    #[must_use]
    pub fn new(name: impl Into<String>, data_type: DataType) -> Self {
        Self { name: name.into(), data_type, replaces: None }
    }

    fn added(&self, id: ColumnId, is_tag: bool) -> Result<ColumnDef> {
        limits::check_column_name(&self.name)?;
        let (name, data_type) = (&self.name, self.data_type);
        Ok(if is_tag { ColumnDef::tag(id, name, data_type) } else { ColumnDef::column(id, name, data_type) })
    }

    /// What `stored` must become, if anything.
    fn modified(&self, stored: &ColumnDef, is_tag: bool) -> Result<Option<ColumnDef>> {
        let widens = stored.data_type.widens_to(self.data_type);
        if is_tag {
            return Ok(widens.then(|| ColumnDef { data_type: self.data_type, ..stored.clone() }));
        }
        let converts = self.replaces == Some(stored.data_type) && stored.data_type != self.data_type;
        (widens || converts).then(|| stored.modified(self.data_type)).transpose()
    }
}

/// Adds or modifies one column or tag, and raises the schema's version by one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnEdit {
    /// Its definition afterwards.
    pub column: ColumnDef,
    /// Whether it is a tag.
    pub is_tag: bool,
    /// Whether it is added.
    pub is_new: bool,
}

/// A super table that was created or extended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DefinedStable {
    /// Its definition afterwards.
    pub stable: Arc<StableInfo>,
    /// The edits that led there. Empty if it was created.
    pub edits: Vec<ColumnEdit>,
}

impl DefinedStable {
    /// A super table that is created as it is.
    #[must_use]
    pub fn created(stable: &Arc<StableInfo>) -> Self {
        Self { stable: Arc::clone(stable), edits: Vec::new() }
    }
}

/// Divides tables into as few changes as their sizes allow, and keeps their order.
pub fn definition_batches<T>(tables: Vec<T>, size: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut batches, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for table in tables {
        let more = size(&table);
        match batches.last_mut().filter(|_| bytes + more <= BATCH_BYTES_MAX) {
            Some(batch) => {
                batch.push(table);
                bytes += more;
            }
            None => {
                batches.push(vec![table]);
                bytes = more;
            }
        }
    }
    batches
}

impl TableSchema {
    /// An estimate of its encoded size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        with_roles(&self.columns, &self.tags).map(|(_, column)| column.name.len() + COLUMN_BYTES).sum()
    }

    /// The edits that meet the needs, columns before tags. Only the first need of a name counts.
    ///
    /// # Errors
    /// If a name, a type or the resulting table is invalid.
    pub fn edits_for(&self, columns: &[NeededColumn], tags: &[NeededColumn]) -> Result<Vec<ColumnEdit>> {
        let mut stored: BTreeMap<&str, Option<(bool, &ColumnDef)>> =
            with_roles(columns, tags).map(|(_, needed)| (needed.name.as_str(), None)).collect();
        for (is_tag, column) in with_roles(&self.columns, &self.tags) {
            if let Some(found) = stored.get_mut(column.name.as_str()) {
                *found = Some((is_tag, column));
            }
        }
        let mut ids = (self.next_column_id.0..u16::MAX).map(ColumnId);
        let no_id = || Error::with(Code::TooManyColumns, "this table has run out of column ids");
        let mut edits = Vec::new();
        for (is_tag, needed) in with_roles(columns, tags) {
            let Some(found) = stored.remove(needed.name.as_str()) else { continue };
            let column = match found {
                None => Some(needed.added(ids.next().ok_or_else(no_id)?, is_tag)?),
                Some((role, column)) if role == is_tag => needed.modified(column, is_tag)?,
                Some(_) => None,
            };
            edits.extend(column.map(|column| ColumnEdit { column, is_tag, is_new: found.is_none() }));
        }
        self.check_edits(&edits)?;
        Ok(edits)
    }

    fn check_edits(&self, edits: &[ColumnEdit]) -> Result<()> {
        edits.iter().try_for_each(|edit| edit.column.check_length(edit.is_tag))?;
        let added = |is_tag: bool| {
            edits.iter().filter(move |edit| edit.is_new && edit.is_tag == is_tag).map(|edit| &edit.column)
        };
        if added(false).next().is_some() {
            limits::check_columns(self.columns.iter().chain(added(false)).map(ColumnDef::named), None)?;
        }
        if added(true).next().is_none() {
            return Ok(());
        }
        if self.tags.iter().chain(added(true)).any(|tag| tag.data_type == DataType::Json) {
            return Err(Error::of(Code::JsonTagOnly).hint("write to a super table without a JSON tag"));
        }
        limits::check_tags(self.tags.iter().chain(added(true)).map(ColumnDef::named), None)
    }

    /// The schema after the `edits` that [`Self::edits_for`] has given.
    #[must_use]
    pub fn edited(&self, edits: &[ColumnEdit]) -> Self {
        let mut schema = self.clone();
        for ColumnEdit { column, is_tag, is_new } in edits {
            if *is_new {
                schema.append(column.clone(), *is_tag);
            } else {
                schema.replace(column.clone(), *is_tag);
            }
            schema.version = SchemaVersion(schema.version.0.saturating_add(1));
        }
        schema
    }
}

/// Each item, with whether it is a tag.
fn with_roles<'a, T>(columns: &'a [T], tags: &'a [T]) -> impl Iterator<Item = (bool, &'a T)> {
    columns.iter().map(|column| (false, column)).chain(tags.iter().map(|tag| (true, tag)))
}

#[cfg(test)]
mod tests {
    use DataType::{BigInt, Double, Int, NChar, Timestamp, Varchar};

    use super::*;

    fn schema() -> TableSchema {
        let columns = vec![("ts".into(), Timestamp), ("n".into(), BigInt), ("s".into(), Varchar(8))];
        TableSchema::new(columns, vec![("t".into(), NChar(4))])
    }

    fn needs(all: &[(&str, DataType)]) -> Vec<NeededColumn> {
        all.iter().map(|(name, data_type)| NeededColumn::new(*name, *data_type)).collect()
    }

    #[test]
    fn needs_are_met_once() {
        let mut columns = needs(&[("x", Double), ("s", Varchar(16)), ("x", Int)]);
        columns.push(NeededColumn { replaces: Some(BigInt), ..NeededColumn::new("n", Double) });
        let tags = needs(&[("t", NChar(8)), ("u", NChar(2)), ("x", NChar(2))]);
        let after = schema().edited(&schema().edits_for(&columns, &tags).unwrap());
        let shown =
            |all: &[ColumnDef]| Vec::from_iter(all.iter().map(|column| (column.id.0, column.data_type)));
        assert_eq!(shown(&after.columns), [(1, Timestamp), (2, Double), (3, Varchar(16)), (5, Double)]);
        assert_eq!(shown(&after.tags), [(4, NChar(8)), (6, NChar(2))]);
        assert_eq!((after.version, after.next_column_id), (SchemaVersion(6), ColumnId(7)));
        assert_eq!(after.edits_for(&columns, &tags).unwrap(), []);
    }

    #[test]
    fn what_another_client_has_defined_is_left_alone() {
        let mut columns = needs(&[("s", Varchar(4)), ("t", Double)]);
        columns.push(NeededColumn { replaces: Some(Int), ..NeededColumn::new("n", Double) });
        assert_eq!(schema().edits_for(&columns, &[]).unwrap(), []);
        assert_eq!(
            schema().edits_for(&needs(&[("n", Varchar(64))]), &needs(&[("s", NChar(9))])).unwrap(),
            []
        );
    }

    #[test]
    fn batches_are_bounded_unless_one_table_is_larger() {
        let batches = definition_batches(vec![1, 15, 1, 20, 2, 3], |mib: &usize| mib << 20);
        assert_eq!(batches, [vec![1, 15], vec![1], vec![20], vec![2, 3]]);
    }

    #[test]
    fn invalid_needs_are_refused() {
        let refusal = |schema: &TableSchema, columns: &[NeededColumn], tags: &[NeededColumn]| {
            schema.edits_for(columns, tags).unwrap_err().code()
        };
        let many = |count: usize| Vec::from_iter((0..count).map(|n| NeededColumn::new(format!("c{n}"), Int)));
        assert!(schema().edits_for(&many(limits::COLUMNS_MAX - 3), &[]).is_ok());
        assert_eq!(refusal(&schema(), &many(limits::COLUMNS_MAX - 2), &[]), Code::TooManyColumns);
        assert_eq!(refusal(&schema(), &[], &many(limits::TAGS_MAX)), Code::TagCount);
        assert_eq!(refusal(&schema(), &needs(&[("", Int)]), &[]), Code::InvalidIdentifier);
        assert_eq!(refusal(&schema(), &needs(&[("s", Varchar(u16::MAX))]), &[]), Code::ColumnLength);
        let spent = TableSchema { next_column_id: ColumnId(u16::MAX), ..schema() };
        assert_eq!(refusal(&spent, &many(1), &[]), Code::TooManyColumns);
        let json = TableSchema { tags: vec![ColumnDef::tag(ColumnId(4), "j", DataType::Json)], ..schema() };
        assert_eq!(refusal(&json, &[], &many(1)), Code::JsonTagOnly);
    }
}
