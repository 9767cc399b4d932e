//! An alarm as a row of `_executor.alarms`. Every change overwrites the row.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, StringArray};
use model::DatabaseInfo;
use model::rules::{Alarm, EntityType, Originator, Severity, Uuid};
use system_logs::Cells;
pub(super) use system_logs::{ALARM_NAME_BYTES_MAX as NAME_BYTES_MAX, ALARMS};

use crate::state::KEY_OFFSET_NS;

pub(crate) const NS_PER_MS: i64 = 1_000_000;

/// The columns that [`Row::read`] reads.
pub(super) const COLUMNS: &str = "id, db_name, originator, originator_type, stable_name, `type`, severity, \
                                  start_ts, end_ts, ack_ts, clear_ts, details, db_id, cause";

#[derive(Clone)]
pub(crate) struct Row {
    /// The id of the originator's database, or 0. A new database with the same name does not inherit alarms.
    pub database: i64,
    pub alarm: Alarm,
}

impl Row {
    pub(super) fn read(mut cells: Cells<'_>) -> Option<Self> {
        let (id, database, name, entity) = (cells.text()?, cells.text()?, cells.text()?, cells.text()?);
        let originator = Originator {
            entity: EntityType::ALL.into_iter().find(|known| known.name() == entity)?,
            database: database.to_owned(),
            name: name.to_owned(),
            stable: cells.text()?.to_owned(),
        };
        let (kind, severity) = (cells.text()?.to_owned(), Severity::named(cells.text()?)?);
        let [start_ms, end_ms, ack_ms, clear_ms] = [(); 4].map(|()| Some(cells.integer()? / NS_PER_MS));
        let (details, database, cause) = (cells.text()?.to_owned(), cells.integer()?, cells.integer()?);
        let alarm = Alarm {
            id: id.parse().ok()?,
            originator: Arc::new(originator),
            kind,
            severity,
            start_ms: start_ms?,
            end_ms: end_ms?,
            ack_ms,
            clear_ms,
            details,
            cause: cause.cast_unsigned(),
        };
        Some(Self { database, alarm })
    }
}

/// The `db_id` of a database.
pub(super) fn number_of(database: &DatabaseInfo) -> i64 {
    i64::from(database.id.0)
}

/// All columns after the key.
pub(super) fn columns(rows: &[&Row]) -> Vec<ArrayRef> {
    let alarms = || rows.iter().map(|row| &row.alarm);
    let texts = |cell: fn(&Alarm) -> &str| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(alarms().map(cell)))
    };
    let times = |cell: fn(&Alarm) -> Option<i64>| -> ArrayRef {
        Arc::new(Int64Array::from_iter(alarms().map(|alarm| Some(cell(alarm)?.saturating_mul(NS_PER_MS)))))
    };
    vec![
        Arc::new(StringArray::from_iter_values(alarms().map(|alarm| alarm.id.to_string()))),
        texts(|alarm| &alarm.originator.database),
        texts(|alarm| &alarm.originator.name),
        texts(|alarm| alarm.originator.entity.name()),
        texts(|alarm| &alarm.originator.stable),
        texts(|alarm| &alarm.kind),
        texts(|alarm| alarm.severity.name()),
        texts(|alarm| alarm.status()),
        times(|alarm| Some(alarm.start_ms)),
        times(|alarm| Some(alarm.end_ms)),
        times(|alarm| alarm.ack_ms),
        times(|alarm| alarm.clear_ms),
        texts(|alarm| &alarm.details),
        Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.database))),
        Arc::new(Int64Array::from_iter_values(alarms().map(|alarm| alarm.cause.cast_signed()))),
    ]
}

/// The id of the alarm in the row `key`. It is a version 7 UUID that ends with the rest of the creation time, so that an
/// id gives its row's key without an index.
pub(super) fn id_of(key: i64, salt: u64) -> Uuid {
    let created_ns = key.saturating_sub(KEY_OFFSET_NS);
    let [_, _, _, _, _, x, y, z] = (created_ns % NS_PER_MS).to_be_bytes();
    let [a, b, c, d, e, f, g, _] = salt.to_be_bytes();
    Uuid::at(created_ns, [a, b, c, d, e, f, g, x, y, z])
}

/// The inverse of [`id_of`]. Any other id gives some key, whose row has another id if it exists.
pub(super) fn key_of(id: Uuid) -> i64 {
    let [a, b, c, d, e, f, .., x, y, z] = id.0;
    let (ms, rest_ns) =
        (i64::from_be_bytes([0, 0, a, b, c, d, e, f]), i64::from_be_bytes([0, 0, 0, 0, 0, x, y, z]));
    ms.saturating_mul(NS_PER_MS).saturating_add(rest_ns).saturating_add(KEY_OFFSET_NS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_gives_the_key_of_its_row() {
        for created_ns in [0, 999_999, 1_000_000, 1_798_266_421_123_456_789] {
            let key = created_ns + KEY_OFFSET_NS;
            assert_eq!(key_of(id_of(key, u64::MAX)), key);
        }
        assert_eq!(key_of(Uuid([0xff; 16])), i64::MAX);
    }
}
