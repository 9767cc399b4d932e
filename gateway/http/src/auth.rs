//! The `Authorization` header.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use engine::Credentials;
use model::{Code, Error};

/// TDengine derives a `Taosd` token from the name and password alone, so scripts have this one for root hard-coded. It
/// stands for the default password, and works exactly as long as that does.
const DEFAULT_ROOT_TOKEN: &str = "/KfeAzX/f9na8qdtNZmtONryp201ma04bEl8LcvLUd7a8qdtNZmtONryp201ma04";

/// A client's credentials. It has no `Debug`, so that they cannot reach a log.
pub enum Authorization {
    /// A user's name and password.
    Password {
        /// The name.
        user: String,
        /// The password.
        password: String,
    },
    /// An API token, or the token of a session.
    Token(String),
}

/// Why a request carries no usable credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizationError {
    /// The header is absent or empty.
    Missing,
    /// The scheme is not supported.
    UnknownScheme,
    /// The value is not `USER:PASSWORD` in Base64.
    InvalidBasic,
}

impl Authorization {
    /// Reads the header of a request.
    pub fn of(headers: &HeaderMap) -> Result<Self, AuthorizationError> {
        Self::parse(headers.get(AUTHORIZATION).map_or(&[], |value| value.as_bytes()))
    }

    /// Reads the schemes `Basic`, `Bearer`, TDengine's `Taosd`, and InfluxDB's `Token`, which may hold `USER:PASSWORD`.
    pub fn parse(header: &[u8]) -> Result<Self, AuthorizationError> {
        let header = str::from_utf8(header).map_err(|_| AuthorizationError::UnknownScheme)?.trim();
        let (scheme, value) = header.split_once(' ').unwrap_or((header, ""));
        let value = value.trim();
        match scheme.to_ascii_lowercase().as_str() {
            "" => Err(AuthorizationError::Missing),
            "basic" => {
                // Flight clients omit the padding.
                let decoded = STANDARD_NO_PAD.decode(value.trim_end_matches('=')).unwrap_or_default();
                str::from_utf8(&decoded).ok().and_then(Self::password).ok_or(AuthorizationError::InvalidBasic)
            }
            "token" => Ok(Self::password(value).unwrap_or_else(|| Self::Token(value.to_owned()))),
            "taosd" if value == DEFAULT_ROOT_TOKEN => {
                Ok(Self::Password { user: "root".to_owned(), password: "taosdata".to_owned() })
            }
            "bearer" | "taosd" => Ok(Self::Token(value.to_owned())),
            _ => Err(AuthorizationError::UnknownScheme),
        }
    }

    /// Reads `USER:PASSWORD`.
    pub fn password(pair: &str) -> Option<Self> {
        let (user, password) = pair.split_once(':')?;
        let is_complete = !user.is_empty() && !password.is_empty();
        is_complete.then(|| Self::Password { user: user.to_owned(), password: password.to_owned() })
    }

    /// The form that the engine checks.
    pub fn credentials(&self) -> Credentials<'_> {
        match self {
            Self::Password { user, password } => Credentials::Password { user, password },
            Self::Token(token) => Credentials::Token(token),
        }
    }
}

impl From<AuthorizationError> for Error {
    fn from(error: AuthorizationError) -> Self {
        let message = match error {
            AuthorizationError::Missing => "no auth info input",
            AuthorizationError::UnknownScheme => "invalid type of Authorization",
            AuthorizationError::InvalidBasic => "invalid basic Authorization",
        };
        Self::text(Code::AuthFailure, message)
            .hint("send USER:PASSWORD with Basic authentication, or the header Authorization: Bearer TOKEN")
    }
}
