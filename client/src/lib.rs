//! The Rust SDK for Tidemark. A [`Connection`] runs SQL, a [`Writer`] writes columnar batches, and a [`Consumer`] reads
//! topics. Results and messages are Arrow record batches, with row-wise accessors.
//!
//! In Kafka's terms, a *vgroup* is a partition and a *version* is an offset: the position of a record in the vgroup's
//! write-ahead log (WAL). A *super table* defines columns and tags, like an InfluxDB measurement, and each of its
//! *child tables* holds one series.
//!
//! The SDK does not parse SQL, store data or assign vgroups; the server does.
//!
//! ```no_run
//! use client::{Connection, ConnectionSettings};
//!
//! # #[tokio::main]
//! # async fn main() -> client::Result<()> {
//! let connection = Connection::open(ConnectionSettings::default()).await?;
//! connection.sql("CREATE DATABASE power VGROUPS 4").await?;
//! connection.sql("CREATE TABLE power.d1 (ts TIMESTAMP, current FLOAT)").await?;
//! connection.sql("INSERT INTO power.d1 VALUES (now, 10.3)").await?;
//! for row in &connection.sql("SELECT count(*) FROM power.d1").await?.rows().await? {
//!     println!("{} rows", row.get::<i64>(0)?);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! <!-- For maintainers. Each module imports only those after it:
//!
//! 1. `consumer`, `prepare`, `writer`, `sql`, `backup`, `executor`, `influx`: the calls, one module for each kind.
//! 2. `connection`: retries and failover.
//! 3. `nodes`, `node`, `endpoint`, `channels`, `tls`, `pem`: logins and transport.
//! 4. `settings`, `renewable`, `address`: configuration.
//! 5. `failure`, `refusal`, `retry`: why calls fail, which are retried, and when.
//! 6. `row`, `decode`: results.
//! -->

// An `async fn` is compiled again in each crate that awaits it. So public ones stay thin, and reach tonic and the retry
// loops only through plain functions that return a boxed future.

mod address;
mod backup;
mod channels;
mod connection;
mod consumer;
mod decode;
mod endpoint;
mod executor;
mod failure;
mod influx;
mod node;
mod nodes;
#[doc(hidden)]
pub mod pem;
mod prepare;
mod refusal;
mod renewable;
mod retry;
mod row;
mod settings;
mod sql;
mod tls;
mod writer;

#[doc(hidden)]
pub use backup::BackupSession;
pub use connection::Connection;
pub use consumer::{
    AutoOffsetReset, Block, CommitCallback, ConfigError, Consumer, ConsumerSettings, ConsumerState,
    Membership, Message, MessageKind, Messages, OfflineVgroup, Skipped, TimeOffset, VgroupAssignment,
};
pub use decode::Column;
#[doc(hidden)]
pub use endpoint::endpoint_for;
pub use model::{
    AcceptedTimes, Code, DataType, Decimal, Error, Precision, Result, SqlDialect, TimeUnit, Value,
};
pub use prepare::PreparedInsert;
#[doc(hidden)]
pub use proto::v1::ReplacedValue;
#[doc(hidden)]
pub use refusal::Refusal;
#[doc(hidden)]
pub use renewable::Renewable;
pub use retry::RetryPolicy;
pub use row::{FromValue, Row, Rows, value_at};
pub use settings::ConnectionSettings;
pub use sql::{QueryResult, Summary};
#[doc(hidden)]
pub use tls::verifier_trusting;
pub use writer::{Batch, ColumnBuilder, Table, Target, Writer, WriterOptions};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
