//! The schema change that gives a table what its values need.

use std::mem::discriminant;

use hashbrown::HashMap;
use model::{ColumnDef, DataType, NeededColumn, NeededTable, StableInfo, TableSchema, TableUid};

use super::needed::{NeededSchema, Style, length_max};
use crate::convert::with_length;
use crate::names::{NO_COLUMN, NO_TAG, Role};

/// Up to this length, text columns grow by doubling.
const DOUBLED_MAX: u16 = 1_024;
/// Longer ones grow by this much.
const LENGTH_STEP: u16 = 512;
const MESSAGE_LENGTH_MIN: u16 = 16;

impl NeededSchema {
    /// What the table lacks, given its `current` state, which may be newer than the one that the values were checked
    /// against. `None` if it lacks nothing, or if the values must first be checked against `current`.
    #[must_use]
    pub fn changes(&self, current: Option<(TableUid, &TableSchema)>) -> Option<NeededTable> {
        let name = self.name().to_owned();
        match (self.stored.as_deref(), current) {
            _ if !self.is_changed() => None,
            (None, None) => {
                let (columns, tags) = (self.definition(Role::Field), self.definition(Role::Tag));
                Some(NeededTable { name, is_new: true, columns, tags })
            }
            (Some(stored), Some((uid, current))) if stored.uid == uid => {
                let roles = [Role::Field, Role::Tag].into_iter();
                let all = roles.flat_map(|role| role.of(current).iter().map(move |column| (role, column)));
                let current: HashMap<_, _> =
                    all.map(|(role, column)| (column.name.as_str(), (role, column))).collect();
                let columns = self.extension(Role::Field, stored, &current)?;
                let tags = self.extension(Role::Tag, stored, &current)?;
                (!columns.is_empty() || !tags.is_empty()).then_some(NeededTable {
                    name,
                    is_new: false,
                    columns,
                    tags,
                })
            }
            _ => None,
        }
    }

    fn definition(&self, role: Role) -> Vec<NeededColumn> {
        let declare =
            |column: &ColumnDef| NeededColumn::new(&column.name, self.declared(role, column.data_type, true));
        let mut list: Vec<_> = role.of(&self.schema).iter().map(declare).collect();
        match (role, list.len()) {
            (Role::Field, 1) => list.push(NeededColumn::new(NO_COLUMN, DataType::Bool)),
            (Role::Tag, 0) => list.push(NeededColumn::new(NO_TAG, DataType::NChar(1))),
            _ => {}
        }
        list
    }

    /// `None` if another client has changed one of the same columns in another way.
    fn extension(
        &self,
        role: Role,
        stored: &StableInfo,
        current: &HashMap<&str, (Role, &ColumnDef)>,
    ) -> Option<Vec<NeededColumn>> {
        let mut list = Vec::new();
        for (position, column) in role.of(&self.schema).iter().enumerate() {
            let (needed, before) = (column.data_type, role.of(&stored.schema).get(position));
            if before.is_some_and(|before| before.data_type == needed) {
                continue;
            }
            let replaces = match current.get(column.name.as_str()) {
                None if before.is_none() => None,
                Some((found, now))
                    if *found == role && discriminant(&now.data_type) == discriminant(&needed) =>
                {
                    if now.data_type.length() >= needed.length() {
                        continue;
                    }
                    None
                }
                Some((_, now)) if before == Some(*now) => Some(now.data_type),
                _ => return None,
            };
            let data_type = self.declared(role, needed, before.is_none());
            list.push(NeededColumn { replaces, ..NeededColumn::new(&column.name, data_type) });
        }
        Some(list)
    }

    /// Leaves room to grow, so that a slowly growing value needs few schema changes. Short points get TDengine's lengths.
    fn declared(&self, role: Role, needed: DataType, is_new: bool) -> DataType {
        if !needed.has_length() {
            return needed;
        }
        let length = match (self.rules.style, needed.length()) {
            (Style::Points, length @ ..DOUBLED_MAX) => (length + 1).next_power_of_two(),
            (Style::Points, length) if is_new => length,
            (Style::Messages, length @ ..=DOUBLED_MAX) => length.next_power_of_two().max(MESSAGE_LENGTH_MIN),
            (_, length) => length.checked_next_multiple_of(LENGTH_STEP).unwrap_or(u16::MAX),
        };
        with_length(needed, length.min(length_max(role, needed)))
    }
}
