//! How a task's outcome reaches the coordinator.
//!
//! datafusion-distributed sends errors as text, and ends a task's stream normally if the worker stops or panics. So a
//! remote task always ends its stream with an error that holds either a Tidemark error or an end marker. A stream that
//! ends without one is incomplete.

use std::fmt;

use compute::operator::steps::{Findings, ReportedEdge};
use datafusion::common::DataFusionError;
use model::{Code, DnodeId, Error};
use serde::{Deserialize, Serialize};

const END: &str = "tidemark:end";
/// Precedes an [`End`] other than the default.
const END_PREFIX: &str = "tidemark:end:";
const ERROR_PREFIX: &str = "tidemark:error:";
/// Errors travel in HTTP/2 trailers, which are limited to 16 KiB. A character takes up to 8 bytes there.
const MESSAGE_CHARS_MAX: usize = 1000;

/// What a complete task has found besides its rows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct End {
    /// Only release 0.5.0 sets and reads it.
    small_drop: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mixture: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    edges: Option<Vec<ReportedEdge>>,
}

impl End {
    pub(super) fn of(findings: &Findings) -> Self {
        let edges = Some(findings.reported_edges()).filter(|edges| !edges.is_empty());
        Self { small_drop: None, mixture: findings.mixture(), edges }
    }

    pub(super) fn add_to(self, findings: &Findings) {
        if let Some(ticks) = self.mixture {
            findings.note_mixture(ticks);
        }
        findings.note_reported(self.edges.unwrap_or_default());
    }
}

/// Whether a query that failed with `error` may succeed once its tables and vgroups are resolved again.
#[must_use]
pub fn is_transient(error: &Error) -> bool {
    matches!(
        error.code(),
        Code::ShuttingDown
            | Code::NotLeader
            | Code::VgroupSplit
            | Code::DnodeOffline
            | Code::Unreachable
            | Code::OutcomeUnknown
            | Code::TypeChanged
    )
}

/// The last item of a remote task's stream.
pub(super) fn encode(outcome: Result<End, Error>) -> DataFusionError {
    let mut error = match outcome {
        Ok(end) if end == End::default() => return DataFusionError::Execution(END.to_owned()),
        Ok(end) => return with_json(END_PREFIX, serde_json::to_string(&end)),
        Err(error) => error,
    };
    if error.message().chars().count() > MESSAGE_CHARS_MAX {
        let start: String = error.message().chars().take(MESSAGE_CHARS_MAX).collect();
        error = Error::text(error.code(), start + "...").hint(error.help());
    }
    with_json(ERROR_PREFIX, serde_json::to_string(&error))
}

fn with_json(prefix: &str, json: serde_json::Result<String>) -> DataFusionError {
    DataFusionError::Execution(format!("{prefix}{}", json.unwrap_or_default()))
}

/// Reverses [`encode`]. Any other error comes from the connection to `dnode`.
pub(super) fn decode(dnode: DnodeId, error: &DataFusionError) -> Result<End, Error> {
    if let DataFusionError::Execution(text) = error.find_root() {
        if text == END {
            return Ok(End::default());
        }
        if let Some(json) = text.strip_prefix(END_PREFIX) {
            return serde_json::from_str(json).map_err(Error::internal);
        }
        if let Some(json) = text.strip_prefix(ERROR_PREFIX) {
            return Err(serde_json::from_str(json).unwrap_or_else(Error::internal));
        }
    }
    Err(lost(dnode, error.find_root()))
}

/// The error for a query that has lost one of its nodes.
pub(super) fn lost(dnode: DnodeId, reason: impl fmt::Display) -> Error {
    Error::with(Code::DnodeOffline, format_args!("query interrupted: dnode={dnode} reason={reason}"))
        .hint("run the query again; SHOW DNODES shows which nodes are offline")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_cut_and_keep_code_and_hint() {
        let long = Error::text(Code::ParameterValue, "é".repeat(100_000)).hint("shorten it");
        let sent = encode(Err(long));
        assert!(sent.to_string().len() < 4096);
        let received = decode(DnodeId(2), &sent).unwrap_err();
        assert_eq!((received.code(), received.help()), (Code::ParameterValue, "shorten it"));
    }
}
