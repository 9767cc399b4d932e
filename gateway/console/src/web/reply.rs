//! The responses that `assets/forms.js` and `assets/request.js` understand.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use gateway_http::status_of;
use maud::Html;
use model::Error;
use serde_json::json;

use crate::ui;

pub(crate) type Reply = Result<Response, Failure>;

/// Html for the form's output, or for the script that asked.
pub(crate) fn fragment(markup: Html) -> Response {
    axum::response::Html(markup.into_string()).into_response()
}

/// Tells the script to show `notice`, on the page at `location` or else on the refreshed current one.
pub(crate) fn navigate(location: Option<&str>, notice: &str) -> Response {
    gateway_http::json(StatusCode::OK, json!({ "location": location, "notice": notice }).to_string())
}

/// An error as a fragment.
pub(crate) struct Failure(Error);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (status_of(&self.0), fragment(ui::error(&self.0))).into_response()
    }
}
