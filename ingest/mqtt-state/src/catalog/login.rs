//! Authenticates MQTT clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use engine::Credentials;
use futures::future::BoxFuture;
use model::{Code, Error, ErrorKind, Result};

use super::{MqttClient, token_hash};
use crate::service::MqttState;

/// How long an unknown device waits for a node to catch up. It equals the delay of a failed login.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(500);

/// What a client presents when it connects. It has no `Debug`, so that secrets cannot reach a log.
#[derive(Clone, Copy)]
pub struct MqttLogin<'a> {
    /// The common name in its verified certificate.
    pub certificate_cn: Option<&'a str>,
    /// A user's name or a device's token.
    pub user: Option<&'a str>,
    /// A user's password, or an API token if there is no user name.
    pub password: Option<&'a [u8]>,
    /// Whether a client without credentials is accepted.
    pub allow_anonymous: bool,
    /// Its address.
    pub peer: Option<SocketAddr>,
}

impl MqttState {
    /// Tries the certificate, a device's token, a user's password, and anonymous access, in this order. Wrong
    /// credentials never give anonymous access.
    ///
    /// # Errors
    /// After a delay: [`Code::AuthFailure`] for wrong credentials, [`Code::MqttDenied`] for none, and
    /// [`Code::UserDisabled`]. [`Code::Overloaded`] if too many logins wait. [`Code::NotLeader`] in place of a
    /// refusal if the metadata may be out of date, because some clients do not connect again after wrong credentials.
    #[inline(never)]
    pub fn log_in<'a>(&'a self, login: MqttLogin<'a>) -> BoxFuture<'a, Result<MqttClient>> {
        Box::pin(async move {
            // Asked before each attempt, because the node may catch up while a refusal is delayed.
            let staleness = || {
                Some(self.engine.retry_if_stale(Error::of(Code::AuthFailure)))
                    .filter(|error| !is_denied(error))
            };
            if staleness().is_some() {
                match self.attempt_login(login, false).await {
                    Err(error) if is_denied(&error) => {}
                    result => return result,
                }
                if let Some(error) = staleness() {
                    return Err(error);
                }
            }
            self.attempt_login(login, true).await
        })
    }

    /// An unknown device is logged and counted only if the attempt `is_final`.
    fn attempt_login<'a>(
        &'a self,
        login: MqttLogin<'a>,
        is_final: bool,
    ) -> BoxFuture<'a, Result<MqttClient>> {
        Box::pin(async move {
            let (user, password) = (login.user.unwrap_or_default(), login.password.unwrap_or_default());
            let is_known_user = {
                let metadata = self.engine.metadata();
                let by_certificate = login.certificate_cn.and_then(|name| metadata.mqtt().device(name));
                // A sub-device has no login, because its gateway has chosen its name.
                let by_certificate = by_certificate.filter(|device| device.gateway.is_none());
                let by_token =
                    || metadata.mqtt().device_by_token(&token_hash(user)).filter(|_| password.is_empty());
                if let Some(device) = by_certificate.or_else(by_token) {
                    return Ok(MqttClient::Device(Arc::clone(device)));
                }
                metadata.user(user).is_some()
            };
            let refusal = match (user, str::from_utf8(password)) {
                ("", Ok("")) if login.allow_anonymous => return Ok(MqttClient::Anonymous),
                ("", Ok("")) => Error::with(Code::MqttDenied, "no credentials")
                    .hint("send a device's token as the user name, or a user name and a password"),
                (_, Ok("")) => Error::with(Code::AuthFailure, "unknown MQTT device token")
                    .hint("use the token that CREATE MQTT DEVICE returned"),
                (_, Err(_)) => Error::of(Code::AuthFailure),
                (_, Ok(password)) => {
                    let credentials = match user {
                        "" => Credentials::Token(password),
                        // Failed logins are logged with their user name, and an unknown name may be a device's token.
                        _ => Credentials::Password { user: if is_known_user { user } else { "" }, password },
                    };

                    return self.engine.authenticate(credentials, login.peer).await.map(MqttClient::User);
                }
            };
            if is_final {
                return Err(self.engine.refuse_login(refusal, login.peer).await);
            }
            tokio::time::sleep(CATCH_UP_PAUSE).await;
            Err(refusal)
        })
    }
}

fn is_denied(error: &Error) -> bool {
    error.code().kind() == ErrorKind::Denied
}
