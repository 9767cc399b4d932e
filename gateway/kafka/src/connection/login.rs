//! From the first request to a session, with SASL PLAIN (RFC 4616).

use std::net::SocketAddr;

use engine::{ClientInfo, Credentials, Engine, Session};
use model::{Code, Error, Result};

use super::end::{End, Handled};
use super::header::Header;
use super::shared::Shared;
use super::socket::Socket;
use crate::api::{self, Api};
use crate::codec::{Reader, Writer};
use crate::errors::ErrorCode;

const MECHANISM: &str = "PLAIN";
const API_TOKEN_CHARS: usize = 63;

/// Answers ApiVersions and the SASL requests. Any other request closes the connection, as in Kafka.
pub(super) async fn log_in(shared: &Shared, socket: &mut Socket, peer: SocketAddr) -> Handled<Session> {
    let handshake = expect(Api::SaslHandshake, shared, socket, peer).await?;
    let (is_plain, mut out) = (Reader::new(&handshake.body).string()? == MECHANISM, handshake.response());
    write_handshake(if is_plain { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism }, &mut out);
    if !is_plain {
        let error = refuse(&shared.engine, "the SASL mechanism of the Kafka client is not PLAIN", peer).await;
        socket.send_refusal(out).await?;
        return Err(error.into());
    }
    socket.output.send(out).await?;

    let (session, out) = match handshake.version {
        // The credentials are a bare frame, and an empty frame accepts them.
        0 => {
            let message = socket.input.small_frame().await?;
            let empty = Writer { buffer: vec![0; 4], ..Writer::default() };
            (authenticate(&shared.engine, &message, peer).await?, empty)
        }
        _ => sasl_authenticate(shared, socket, peer).await?,
    };
    session.set_client(ClientInfo {
        app: Some(handshake.client_id).filter(|id| !id.is_empty()),
        ip: Some(peer.ip().to_string()),
        connector: Some("Kafka protocol".to_owned()),
    });
    socket.output.send(out).await?;
    Ok(session)
}

/// The session, and the response that confirms it.
async fn sasl_authenticate(
    shared: &Shared,
    socket: &mut Socket,
    peer: SocketAddr,
) -> Handled<(Session, Writer)> {
    let request = expect(Api::SaslAuthenticate, shared, socket, peer).await?;
    let (message, mut out) = (Reader::new(&request.body).bytes()?, request.response());
    match authenticate(&shared.engine, message, peer).await {
        Ok(session) => {
            write_outcome(request.version, ErrorCode::None, None, &mut out);
            Ok((session, out))
        }
        // Clients give up after a refusal, but reconnect after a closed connection.
        Err(error) if error.code().may_retry() => Err(error.into()),
        Err(error) => {
            let text = format!("{}: {}", error.message(), error.help());
            write_outcome(request.version, ErrorCode::SaslAuthenticationFailed, Some(&text), &mut out);
            socket.send_refusal(out).await?;
            Err(error.into())
        }
    }
}

/// The next request other than ApiVersions, which must be of the kind `wanted`.
async fn expect(wanted: Api, shared: &Shared, socket: &mut Socket, peer: SocketAddr) -> Handled<Header> {
    let mut is_kafka_python = false;
    loop {
        let header = Header::decode(&socket.input.small_frame().await?)?;
        let mut out = header.response();
        match header.supported().inspect(|api| shared.metrics.count(*api)) {
            Some(api) if api == wanted => return Ok(header),
            Some(Api::Versions) => {
                is_kafka_python |= api::names_kafka_python(&header.body);
                api::list_versions(header.version, is_kafka_python, &mut out);
                socket.output.send(out).await?;
            }
            None if header.api == Some(wanted) => {
                out.error(ErrorCode::UnsupportedVersion).count(0);
                socket.send_refusal(out).await?;
                return Err(End::Invalid("the version of the SASL request is not supported"));
            }
            _ => {
                let cause = "the Kafka client sent a request without logging in with SASL PLAIN";
                return Err(refuse(&shared.engine, cause, peer).await.into());
            }
        }
    }
}

/// The password in `message` may also be one of the user's API tokens.
async fn authenticate(engine: &Engine, message: &[u8], peer: SocketAddr) -> Result<Session> {
    let Some((user, password)) = credentials(message) else {
        return Err(refuse(engine, "the SASL PLAIN message is malformed, or names two users", peer).await);
    };
    engine.await_metadata().await?;
    let mut token_error = None;
    if password.len() == API_TOKEN_CHARS && password.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        match engine.session_from(password, Some(peer)) {
            Ok(session) if *session.user == *user => return Ok(session),
            other => token_error = other.err().map(|error| engine.retry_if_stale(error)),
        }
    }
    let verified = engine.authenticate(Credentials::Password { user, password }, Some(peer)).await;
    verified.map_err(|error| token_error.filter(|_| error.code() == Code::AuthFailure).unwrap_or(error))
}

/// The user and the password. Nobody can act for another user.
fn credentials(message: &[u8]) -> Option<(&str, &str)> {
    let (acts_for, rest) = str::from_utf8(message).ok()?.split_once('\0')?;
    rest.split_once('\0').filter(|(user, _)| !user.is_empty() && ["", *user].contains(&acts_for))
}

/// Counts, logs and delays the refusal, like that of a wrong password.
async fn refuse(engine: &Engine, cause: &str, peer: SocketAddr) -> Error {
    let error = Error::with(Code::AuthFailure, cause)
        .hint("set security.protocol to SASL_PLAINTEXT or SASL_SSL, sasl.mechanism to PLAIN, and a user and password");
    engine.refuse_login(error, Some(peer)).await
}

pub(super) fn write_handshake(code: ErrorCode, out: &mut Writer) {
    out.error(code).count(1).string(MECHANISM);
}

/// The response to SaslAuthenticate.
pub(super) fn write_outcome(version: i16, code: ErrorCode, message: Option<&str>, out: &mut Writer) {
    out.error(code).nullable_string(message).bytes(&[]);
    if version >= 1 {
        out.i64(0); // session_lifetime_ms: the client need not log in again
    }
}

#[cfg(test)]
pub(crate) fn decode(api: Api, _version: i16, body: &[u8]) -> crate::codec::Decoded<()> {
    match api {
        Api::SaslHandshake => Reader::new(body).string().map(drop),
        _ => Reader::new(body).bytes().map(credentials).map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_logs_in_only_as_herself() {
        assert_eq!(credentials(b"\0ann\0secret"), Some(("ann", "secret")));
        assert_eq!(credentials(b"ann\0ann\0secret"), Some(("ann", "secret")));
        for message in [&b"root\0ann\0secret"[..], b"\0\0secret", b"ann\0secret", b"\0ann\0\xff", b""] {
            assert_eq!(credentials(message), None);
        }
    }
}
