//! The ids of the executors' calls that have changed a state table, for its next leader.
//!
//! A receipt is a row of `_executor.receipts`. It is in the same write as the change, so both are stored or neither is. The
//! receipts of a state table are a ring: the newest overwrites the oldest.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, Int64Array};
use engine::service::SystemStable;
use model::DataType::{BigInt, Timestamp, Varbinary};
use model::invariant::Invariant as _;
use model::rules::CallId;
use model::{Result, Value};
use serde::de::DeserializeOwned;
use system_logs::Cells;

use super::resends::Resends;
use super::{DATABASE, KEY_OFFSET_NS, StateTable, TAG, damaged};
use crate::service::RuleState;

/// The rows for one state table.
const RING_ROWS: i64 = 65_536;

/// The tag is the [`super::Kind`] of the state table. Only calls with an id create it.
pub(crate) const RECEIPTS: SystemStable = SystemStable {
    database: DATABASE,
    name: "receipts",
    columns: &[
        ("row_key", Timestamp),
        ("number", BigInt),
        ("sender", BigInt),
        ("sequence", BigInt),
        ("subject", Varbinary(64)),
    ],
    tag: TAG,
};

struct Receipt {
    /// Counts the receipts of a state table.
    number: i64,
    id: CallId,
    /// The [`StateTable::Subject`] in postcard.
    subject: Vec<u8>,
}

/// The end of a ring, and the receipts that wait for the write of their changes.
#[derive(Default)]
pub(super) struct Receipts {
    last_number: i64,
    unwritten: BTreeMap<i64, Receipt>,
}

impl Receipts {
    /// Tells `resends` what earlier leaders have applied.
    pub async fn load<T: StateTable>(rules: &RuleState, resends: &mut Resends<T::Subject>) -> Result<Self> {
        let sql = "SELECT row_key, `number`, `sender`, `sequence`, `subject` FROM receipts WHERE `part` = ?";
        let mut receipts = Self::default();
        rules
            .read_state_rows(sql, vec![Value::Int(T::KIND as i64)], |mut cells| {
                let key = cells.integer().invariant("a state row has its key")?;
                let (number, id, subject) = read(cells).ok_or_else(|| damaged(RECEIPTS.name, key))?;
                receipts.last_number = receipts.last_number.max(number);
                resends.mark_applied(id, subject);
                Ok(())
            })
            .await?;
        Ok(receipts)
    }

    pub fn push(&mut self, id: CallId, subject: Vec<u8>) {
        self.last_number = self.last_number.saturating_add(1);
        let number = self.last_number;
        self.unwritten.insert(KEY_OFFSET_NS + number % RING_ROWS, Receipt { number, id, subject });
    }

    /// The ascending keys of the unwritten receipts, and their other columns.
    pub fn take(&mut self) -> Option<(Vec<i64>, Vec<ArrayRef>)> {
        if self.unwritten.is_empty() {
            return None;
        }
        let rows = std::mem::take(&mut self.unwritten);
        let numbers = |cell: fn(&Receipt) -> i64| -> ArrayRef {
            Arc::new(Int64Array::from_iter_values(rows.values().map(cell)))
        };
        let columns: Vec<ArrayRef> = vec![
            numbers(|receipt| receipt.number),
            numbers(|receipt| receipt.id.sender.cast_signed()),
            numbers(|receipt| receipt.id.sequence.cast_signed()),
            Arc::new(BinaryArray::from_iter_values(rows.values().map(|receipt| &receipt.subject))),
        ];
        Some((rows.into_keys().collect(), columns))
    }
}

fn read<S: DeserializeOwned>(mut cells: Cells<'_>) -> Option<(i64, CallId, S)> {
    let (number, sender, sequence) = (cells.integer()?, cells.integer()?, cells.integer()?);
    let id = CallId { sender: sender.cast_unsigned(), sequence: sequence.cast_unsigned() };
    Some((number, id, postcard::from_bytes(cells.bytes()?).ok()?))
}

#[cfg(test)]
mod tests {
    use arrow::array::AsArray as _;
    use arrow::datatypes::Int64Type;

    use super::*;

    #[test]
    fn the_newest_receipt_takes_the_row_of_the_oldest() {
        let mut receipts = Receipts { last_number: RING_ROWS - 2, ..Receipts::default() };
        for sequence in 1..=3 {
            receipts.push(CallId { sender: 7, sequence }, Vec::new());
        }
        let (keys, columns) = receipts.take().unwrap();
        assert_eq!(keys, [0, 1, RING_ROWS - 1].map(|row| KEY_OFFSET_NS + row));
        assert_eq!(columns[2].as_primitive::<Int64Type>().values().to_vec(), [2, 3, 1]);
        assert!(receipts.take().is_none());
    }
}
