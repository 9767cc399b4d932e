//! The words that every part of Tidemark shares: ids, data types and schemas, timestamps and their precision, values,
//! database options, and the one table of error codes.
//!
//! Nothing here reads a clock, a disk or a socket, and nothing here parses SQL. It has only the pieces of SQL text
//! that the server and the command line must treat alike, such as quoting and the literals of time and duration. The one
//! exception is the system's time zone database, which is read when a zone is first named.
//!
//! <!-- For maintainers. Each module imports only those after it:
//!
//! 1. `tag_index`, `tag_digest`, `newer_names`, `dead_letter`, `executor`, `source_pack`, `server_databases`, `alert`, `rules`,
//!    `integration`, `source`, `stream`, `backup`, `unread`, `horizon`, `grant`: the objects that users create, and what executors exchange with the server.
//! 2. `extension`, `number_text`, `retype`, `limits`, `placement`, `catalog`, `schema`, `options`, `table_keep`,
//!    `policy`, `accepted_times`: databases and tables.
//! 3. `mqtt`, `document`, `fields`, `secrets`, `partial`, `origin`, `sql_dialect`, `release`, `cluster_level`:
//!    parts of requests and their results.
//! 4. `value`, `decimal`, `types`: values and their types.
//! 5. `invariant`, `reason`, `error`: errors and their codes.
//! 6. `log_limit`, `clock`, `backoff`, `duration`, `time`, `time_pattern`, `tzdb`, `precision`: time.
//! 7. `ids`, `quoting`, `reading_text`, `secret_text`, `series`, `template`, `path`, `truncate`, `varint`, `cold`: ids,
//!    text, integer encoding and sorting.
//! -->

mod accepted_times;
pub mod alert;
mod backoff;
pub mod backup;
mod catalog;
mod clock;
mod cluster_level;
#[doc(hidden)]
pub mod cold;
pub mod dead_letter;
mod decimal;
pub mod document;
mod duration;
mod error;
pub mod executor;
mod extension;
pub mod fields;
pub mod grant;
pub mod horizon;
mod ids;
pub mod integration;
#[doc(hidden)]
pub mod invariant;
pub mod limits;
mod log_limit;
pub mod mqtt;
mod newer_names;
mod number_text;
mod options;
mod origin;
mod partial;
pub mod path;
mod placement;
mod policy;
mod precision;
mod quoting;
mod reading_text;
mod reason;
mod release;
mod retype;
pub mod rules;
mod schema;
pub mod secret_text;
pub mod secrets;
pub mod series;
mod server_databases;
pub mod source;
pub mod source_pack;
mod sql_dialect;
pub mod stream;
mod table_keep;
pub mod tag_digest;
pub mod tag_index;
pub mod template;
mod time;
mod time_pattern;
pub mod truncate;
mod types;
mod tzdb;
mod unread;
mod value;
#[doc(hidden)]
pub mod varint;

pub use accepted_times::AcceptedTimes;
pub use backoff::Backoff;
pub use catalog::{DatabaseInfo, RetiredVgroup, Splits, StableInfo, TableInfo, TableKind};
pub use clock::{
    CLOCK_GRACE, CLOCK_TOLERANCE_NS, Clock, ClockAgreement, ClockError, ClockEvent, ClockHistory, ClockJump,
    ClockReading, ClockRecord, ClockStatus, ClockWatch, ManualClock, PendingJump, is_far_ahead,
    next_record_time,
};
pub use cluster_level::{ClusterLevel, Feature, SharedLevel};
pub use decimal::{Decimal, DecimalText};
pub use duration::{DurationLiteral, TimeUnit};
pub use error::{Code, Error, ErrorKind, Place, Result};
pub use extension::{ColumnEdit, DefinedStable, NeededColumn, NeededTable, definition_batches};
pub use ids::{
    ColumnId, ConsumerId, DatabaseId, DnodeId, Epoch, SchemaVersion, TableUid, TopicId, Version, VgroupId,
};
pub use log_limit::{LogLimit, Moment};
pub use newer_names::{NEWER_NAMES, NewerNames, calls as calls_function};
pub use number_text::{is_missing_marker, number_in_text};
pub use options::{CacheModel, DatabaseChange, DatabaseOptions, WalOptions, minutes_text};
pub use origin::Origin;
pub use partial::{Retry, VgroupOutcomes};
pub use placement::vgroup_slot;
pub use policy::{ALL_POLICIES, POLICY_TAG, Policies, RetentionPolicy};
pub use precision::Precision;
pub use quoting::{quote_name, quote_text, split_qualified, unquote_name};
pub use reason::ErrorReason;
pub use release::Release;
pub use retype::{DOUBLE_INTEGER_MAX, TypeCheck};
pub use schema::{
    ColumnDef, ColumnStorage, Compression, Encoding, HIDDEN_KEY, Level, StoredLevel, TableSchema,
    check_key_type,
};
pub use server_databases::{EXECUTOR_DATABASE, REJECTED_DATABASE, is_server_database};
pub use sql_dialect::SqlDialect;
pub use table_keep::{KeepChange, StableKeep, TableKeep, TableKeeps};
pub use time::{Zone, format_timestamp, format_wall_clock, parse_timestamp, parse_timestamp_near};
pub use time_pattern::TimePattern;
pub use types::{
    BLOB_BYTES_MAX, DECIMAL_DIGITS_MAX, DataType, JSON_BYTES_MAX, NCHAR_CHARS_MAX, NCHAR_TAG_CHARS_MAX,
    VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX, arrow_unit,
};
pub use tzdb::NamedZone;
pub use unread::{ServiceReader, UnreadHold, WalHolder};
pub use value::Value;

/// The TDengine version that the server announces. Connectors require four numbers, and at least 3.3.6.0. The JDBC
/// driver binds BLOBs only from 3.3.7.0 on.
pub const DIALECT_VERSION: &str = "3.3.7.0";

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
