//! The fields of a submitted form.

use std::ops::Deref;

use axum::extract::{FromRequest, Request};
use gateway_http::{Gateway, Params};

use super::Failure;

/// A URL-encoded body. It is extracted after the [`super::Operator`], so anonymous clients use no request memory.
pub(crate) struct Form(Params);

impl FromRequest<Gateway> for Form {
    type Rejection = Failure;

    async fn from_request(request: Request, gateway: &Gateway) -> Result<Self, Failure> {
        let (head, body) = request.into_parts();
        Ok(Self(Params::of_form(&gateway_http::read_body(gateway, &head.headers, body).await?)?))
    }
}

impl Deref for Form {
    type Target = Params;

    fn deref(&self) -> &Params {
        &self.0
    }
}
