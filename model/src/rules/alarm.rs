//! Alarms.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Originator, Uuid};

/// An alarm. An originator has at most one of each type that is not cleared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// Identifies it.
    pub id: Uuid,
    /// What it is about.
    pub originator: Arc<Originator>,
    /// Its type.
    pub kind: String,
    /// How serious it is.
    pub severity: Severity,
    /// The time of the first event.
    pub start_ms: i64,
    /// The time of the last update.
    pub end_ms: i64,
    /// When it was acknowledged.
    pub ack_ms: Option<i64>,
    /// When it was cleared.
    pub clear_ms: Option<i64>,
    /// JSON text.
    pub details: String,
}

/// The severity of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it all")]
pub enum Severity {
    Critical,
    Major,
    Minor,
    Warning,
    Indeterminate,
}
