//! SHOW REJECTED VALUES.

use model::DurationLiteral;

use super::{BinaryOp, Limit};

/// The columns of SHOW REJECTED VALUES after `ts`. All are text.
pub const REJECTED_TEXT_COLUMNS: [&str; 12] = [
    "protocol",
    "db_name",
    "table_name",
    "user_name",
    "device",
    "client",
    "topic",
    "key",
    "value",
    "code",
    "reason",
    "remedy",
];

/// SHOW REJECTED VALUES.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShowRejected {
    /// FROM
    pub database: Option<String>,
    /// WHERE. All must hold.
    pub conditions: Vec<RejectedCondition>,
    /// LIMIT and OFFSET
    pub limit: Option<Limit>,
}

/// A condition on the rejected log. The log holds the values of all users, so a condition is never an arbitrary
/// expression: a subquery or a failing cast could reveal them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RejectedCondition {
    /// `column {= | != | LIKE | NOT LIKE} 'text'`
    Text {
        /// One of [`REJECTED_TEXT_COLUMNS`].
        column: &'static str,
        /// Whether `text` is a pattern of LIKE.
        is_pattern: bool,
        /// `!=` or NOT LIKE.
        negated: bool,
        /// What the column is compared with.
        text: String,
    },
    /// `ts op 'time'`
    Time(BinaryOp, String),
    /// `ts op NOW - duration`
    Age(BinaryOp, DurationLiteral),
}
