//! The request and result of a schemaless write.

use async_trait::async_trait;
use bytes::Bytes;
pub use ingest::points::Protocol as SchemalessProtocol;
use model::limits::NAME_BYTES_MAX;
use model::{Code, DatabaseInfo, Error, Result};
use proto::write::WriteBlock;

use crate::engine::Engine;

/// A write in a text protocol.
#[derive(Clone, Debug)]
pub struct SchemalessWrite {
    /// The database, which must exist.
    pub database: String,
    /// The format of `body`.
    pub protocol: SchemalessProtocol,
    /// The points. The caller counts them against the memory budget.
    pub body: Bytes,
    /// See [`PointOptions::ttl_days`].
    pub ttl_days: Option<u32>,
    /// See [`PointOptions::table_name_key`].
    pub table_name_key: Option<String>,
    /// See [`PointOptions::partial`].
    pub partial: bool,
}

/// Where and how points are written.
#[derive(Clone, Debug)]
pub struct PointOptions {
    /// The database, which must exist.
    pub database: String,
    /// The TTL of new child tables.
    pub ttl_days: Option<u32>,
    /// The tag whose value names the child table. It is not stored.
    pub table_name_key: Option<String>,
    /// InfluxDB's `rp`. Any but the default policy is stored as a tag.
    pub retention_policy: Option<String>,
    /// Write the valid points even if others are invalid.
    pub partial: bool,
    /// How many invalid points the outcome describes. Finding the line of each takes a pass over the request.
    pub errors_max: usize,
}

impl PointOptions {
    pub(super) const fn all_or_nothing(database: String) -> Self {
        Self {
            database,
            ttl_days: None,
            table_name_key: None,
            retention_policy: None,
            partial: false,
            errors_max: 1,
        }
    }

    pub(super) fn check(&self) -> Result<()> {
        let problem = if self.ttl_days.is_some_and(|days| i32::try_from(days).is_err()) {
            format!("ttl is more than {} days", i32::MAX)
        } else if self.table_name_key.as_ref().is_some_and(|key| key.len() > NAME_BYTES_MAX) {
            format!("table_name_key is longer than {NAME_BYTES_MAX} bytes")
        } else if self.retention_policy.as_ref().is_some_and(|policy| policy.len() > NAME_BYTES_MAX) {
            format!("the retention policy is longer than {NAME_BYTES_MAX} bytes")
        } else {
            return Ok(());
        };
        Err(Error::with(Code::InvalidParameters, problem))
    }
}

/// Gives rows without a timestamp their final ones, in place of the vgroup's leader.
#[async_trait]
pub trait TimeChooser: Send + Sync {
    /// Replaces the proposed timestamps of the blocks at the indexes `generated`, and returns the new ones in that order.
    async fn choose(
        &self,
        engine: &Engine,
        database: &DatabaseInfo,
        blocks: &mut [WriteBlock],
        generated: &[usize],
    ) -> Result<Vec<i64>>;
}

/// The result of a schemaless write.
#[derive(Debug)]
pub struct SchemalessOutcome {
    /// Rows written. Points of one chunk with the same series and timestamp make one row.
    pub written: u64,
    /// Valid points.
    pub accepted: u64,
    /// Invalid points.
    pub rejected: u64,
    /// The first invalid points.
    pub errors: Vec<RejectedPoint>,
    /// The tables and the numbers of their rows that got a timestamp of their own, if the decoder has asked for that.
    pub generated: Vec<(String, usize)>,
}

/// An invalid point.
#[derive(Debug)]
pub struct RejectedPoint {
    /// The reason, with its position.
    pub error: Error,
    /// The start of the line, JSON point or series.
    pub text: String,
}
