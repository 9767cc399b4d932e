//! Tells agents whether to send a request again.
//!
//! Prometheus and Telegraf resend a batch after any 5xx status, and nothing behind it moves until that succeeds. They drop
//! it after a 4xx. No status is 408 or 429, because Prometheus and two of Telegraf's outputs drop the batch after those too.

use std::fmt::Display;

use axum::http::StatusCode;
use engine::SchemalessOutcome;
use model::{Code, Error, ErrorKind};

use crate::body::is_broken_off;

/// Telegraf's `influxdb` output acts on these phrases, whatever the status is, and a message can quote them from a point.
/// After the first, it creates the database and resends the batch.
const RESEND_PHRASE: (&str, &str) = ("database not found", "database not-found");
/// After these, it drops the batch.
const DROP_PHRASES: [(&str, &str); 5] = [
    ("partial write", "incomplete write"),
    ("unable to parse", "cannot parse"),
    ("retention policy not found", "retention policy not-found"),
    ("points beyond retention policy", "points beyond retention-policy"),
    ("hinted handoff queue not empty", "hinted handoff queue not-empty"),
];

/// An error response, before a protocol gives it its form.
#[derive(Debug)]
pub struct Failure {
    /// It tells the agent whether to resend.
    pub status: StatusCode,
    /// The error with its code and hint.
    pub message: String,
    /// The first rejected line.
    pub line: Option<u32>,
}

impl Failure {
    /// A failure that names no line.
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), line: None }
    }

    /// A content type or encoding that the route does not take. Some senders then try another one.
    pub fn unsupported(what: impl Display, remedy: &str) -> Self {
        let error = Error::with(Code::BadRequest, format!("{what} is not supported")).hint(remedy);
        Self { status: StatusCode::UNSUPPORTED_MEDIA_TYPE, ..error.into() }
    }

    /// 204 if all points were written.
    pub fn unless_complete(outcome: &SchemalessOutcome) -> Result<StatusCode, Self> {
        let SchemalessOutcome { accepted, rejected, errors, .. } = outcome;
        let Some(first) = errors.first() else { return Ok(StatusCode::NO_CONTENT) };
        let reasons: Vec<_> = errors.iter().map(|point| point.error.to_string()).collect();
        let reasons = reasons.join("\n").replace(RESEND_PHRASE.0, RESEND_PHRASE.1);
        // Programs for InfluxDB look for these words, and do not send such points again.
        let is_late = errors.iter().all(|point| point.error.code() == Code::TimestampOutOfRange);
        let late = if is_late {
            format!("; points beyond retention policy dropped={rejected}")
        } else {
            String::new()
        };
        Err(Self {
            status: StatusCode::BAD_REQUEST,
            message: format!("partial write: {reasons}{late}; written={accepted} dropped={rejected}"),
            line: first.error.place().map(|place| place.line),
        })
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let phrases = DROP_PHRASES.into_iter().chain([RESEND_PHRASE]);
        let text = phrases.fold(error.to_string(), |text, (phrase, other)| text.replace(phrase, other));
        match error.code() {
            Code::DatabaseNotExist => Self::new(status(&error), format!("{}: {text}", RESEND_PHRASE.0)),
            _ => Self::new(status(&error), text),
        }
    }
}

fn status(error: &Error) -> StatusCode {
    if error.may_retry() || is_broken_off(error) {
        return StatusCode::SERVICE_UNAVAILABLE;
    }
    match error.code() {
        Code::AuthFailure | Code::UserDisabled | Code::UserNotExist => StatusCode::UNAUTHORIZED,
        Code::DatabaseNotExist => StatusCode::NOT_FOUND,
        Code::RequestTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        // These concern the nodes, not the request.
        Code::NotEnoughDnodes | Code::ClusterMismatch => StatusCode::SERVICE_UNAVAILABLE,
        // A point can need a new column type, which is checked against the stored rows.
        Code::ColdObjectLost | Code::TieringNotConfigured => StatusCode::INTERNAL_SERVER_ERROR,
        code => match code.kind() {
            ErrorKind::Denied => StatusCode::FORBIDDEN,
            // An agent names only its database. Anything else was dropped meanwhile, and a retry finds or creates it.
            ErrorKind::NotFound => StatusCode::SERVICE_UNAVAILABLE,
            // The batch is valid, so the agent must keep it until the server is repaired.
            ErrorKind::Damaged | ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            // Waiting does not end these, as when a topic uses a column that would have to change.
            ErrorKind::Busy
            | ErrorKind::Unavailable
            | ErrorKind::Invalid
            | ErrorKind::Exists
            | ErrorKind::Limit
            | ErrorKind::State
            | ErrorKind::Unsupported => StatusCode::BAD_REQUEST,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retry_that_can_help_is_asked_for() {
        for code in Code::ALL.iter().filter(|code| code.may_retry()) {
            assert_eq!(status(&Error::of(*code)), 503, "{code:?}");
        }
        for (code, expected) in [
            (Code::StableNotExist, 503),
            (Code::VgroupNotExist, 503),
            (Code::Damaged, 500),
            (Code::ColdObjectLost, 500),
            (Code::TieringNotConfigured, 500),
            (Code::TopicMustDrop, 400),
            (Code::StreamMustDrop, 400),
            (Code::SingleStableMode, 400),
            (Code::UserDisabled, 401),
            (Code::PermissionDenied, 403),
            (Code::DatabaseNotExist, 404),
            (Code::RequestTooLarge, 413),
        ] {
            assert_eq!(status(&Error::of(code)), expected, "{code:?}");
        }
    }

    #[test]
    fn quoted_text_does_not_instruct_telegraf() {
        for (phrase, _) in DROP_PHRASES.into_iter().chain([RESEND_PHRASE]) {
            assert!(!Failure::from(Error::with(Code::Conflict, phrase)).message.contains(phrase));
        }
        assert!(Failure::from(Error::of(Code::DatabaseNotExist)).message.starts_with("database not found"));
    }
}
