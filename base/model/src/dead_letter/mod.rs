//! Dead letters on their way back: what the server stores of them, and what an executor reports about a retry.
//!
//! A letter has a *body* with the whole message. Its encoding depends on the owner: the executor defines that of a sink,
//! a queue uses [`Queued`](crate::rules::Queued), and [`of_source`] writes that of a source.

mod source;

use serde::{Deserialize, Serialize};

pub use self::source::{of_cut_source, of_source, push_source};
use crate::integration::IntegrationId;
use crate::precision::Precision;

/// The largest body. A larger message is listed, but cannot be sent again.
pub const BODY_BYTES_MAX: usize = crate::mqtt::STORED_BLOB_BYTES_MAX;
/// How much of a message is listed as text.
pub const TEXT_BYTES_MAX: u16 = 60_000;

/// A stored dead letter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeadLetter {
    /// When it was stored, in nanoseconds. It is unique among those of its owner.
    pub id: i64,
    /// Where it was read.
    pub topic: String,
    /// The vgroup, or the Kafka partition of a source.
    pub vgroup: u32,
    /// The WAL version, or the Kafka offset of a source.
    pub version: u64,
    /// How often it was sent.
    pub attempts: u32,
    /// How many retries have failed.
    pub retries: u32,
    /// What is left of the message.
    pub content: Content,
}

/// What a [`DeadLetter`] has of its message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Content {
    /// The whole message.
    Body(Vec<u8>),
    /// Only the listed text, which may be cut. Storage formats before 10 have no body.
    Text(String),
}

/// What a retry has made of a letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It is no longer needed.
    Delivered,
    /// It stays, with these values.
    Failed {
        /// All attempts so far.
        attempts: u32,
        /// All failed retries so far.
        retries: u32,
        /// The latest error.
        error: String,
    },
    /// It stays, but holds too little to be sent.
    Incomplete,
}

impl DeadLetter {
    /// The verdict after `attempts` more have failed.
    #[must_use]
    pub fn failed(&self, attempts: u32, error: &crate::Error) -> Verdict {
        Verdict::Failed {
            attempts: self.attempts.saturating_add(attempts),
            retries: self.retries.saturating_add(1),
            error: error.to_string(),
        }
    }
}

/// An executor's call about the letters that a user has told an integration to retry. It may be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RetryCall {
    /// Asks for the oldest letters whose ids are above `after`.
    Take {
        /// Whose.
        integration: IntegrationId,
        /// The executor that asks.
        service_id: String,
        /// The last id of the previous page.
        after: Option<i64>,
    },
    /// Stores verdicts. The reply is empty.
    Settle {
        /// Whose.
        integration: IntegrationId,
        /// Each with the id of its letter.
        verdicts: Vec<(i64, Verdict)>,
    },
}

/// The reply to a [`RetryCall`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RetryPage {
    /// Oldest first.
    pub letters: Vec<DeadLetter>,
    /// The topics of the letters that have only a text, if they still exist.
    pub topics: Vec<TopicShape>,
    /// Letters are waiting, but another executor is to send them. Ask again later, in case it has gone.
    pub is_elsewhere: bool,
}

/// What the text of a letter does not say about its rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicShape {
    /// The topic.
    pub name: String,
    /// Its database.
    pub database: String,
    /// The precision of that database.
    pub precision: Precision,
    /// The columns of a query topic: a JSON array of objects with `name` and `type`.
    pub schema_json: Option<String>,
}
