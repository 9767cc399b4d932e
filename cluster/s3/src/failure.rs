//! Why a request has failed.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use http::StatusCode;
use object_store::client::HttpError;

/// How much of a response an error quotes.
const QUOTED_CHARS_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// No complete response has arrived.
    Network,
    /// The store throttles requests, or has an internal error.
    Overloaded,
    /// The request did not reach the store whole.
    Rejected,
    /// Repeating the request would not help.
    Permanent,
}

#[derive(Debug)]
pub(crate) struct Failure {
    pub kind: Kind,
    text: String,
}

impl Failure {
    pub fn new(kind: Kind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    pub fn of_response(kind: Kind, status: StatusCode, body: &[u8]) -> Self {
        // The rest of the response can repeat the signed URL, which has the session token.
        let body = String::from_utf8_lossy(body);
        let cause = body.split_inclusive("</Message>").next().unwrap_or_default();
        Self::new(kind, format!("the store answered {status}: {cause:.QUOTED_CHARS_MAX$}"))
    }

    /// The last failure of a request that was tried for `elapsed`.
    pub fn after(self, elapsed: Duration) -> Self {
        Self::new(self.kind, format!("gave up after {} ms: {}", elapsed.as_millis(), self.text))
    }
}

impl From<HttpError> for Failure {
    fn from(error: HttpError) -> Self {
        Self::new(Kind::Network, explain(&error))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for Failure {}

/// Whether the store was overloaded or out of reach for as long as the request was repeated.
#[must_use]
pub fn is_outage(error: &object_store::Error) -> bool {
    let failure = causes(error).find_map(|cause| cause.downcast_ref::<Failure>());
    failure.is_some_and(|failure| matches!(failure.kind, Kind::Network | Kind::Overloaded))
}

/// The text of an error with its root cause. The outer messages do not say why a connection failed.
#[must_use]
pub fn explain(error: &(dyn Error + 'static)) -> String {
    let root = causes(error).last().map(ToString::to_string).unwrap_or_default();
    let mut text = error.to_string();
    if !text.contains(&root) {
        text.extend([": ", &root]);
    }
    text
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| cause.source())
}
