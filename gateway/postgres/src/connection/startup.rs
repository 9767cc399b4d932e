//! From the first byte to a logged-in user.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BufMut as _;
use engine::{ClientInfo, Credentials, Engine, Session};
use model::{Code, Error};
use pgwire::messages::startup::{Authentication, BackendKeyData, NegotiateProtocolVersion, SecretKey};

use super::failure::{Failure, Handled};
use super::frontend::{self, Opening};
use super::shared::{Backend, Shared};
use super::socket::Socket;
use crate::errors::{PgError, PgResult};
use crate::statements::State;

const PROTOCOL_3_0: i32 = 3 << 16;
const API_TOKEN_CHARS: usize = 63;
/// Tools connect to these when they have no database of their own.
const MAINTENANCE_DATABASES: [&str; 2] = ["postgres", "template1"];

pub(super) struct Login {
    pub backend: Backend,
    pub session: Session,
    pub state: State,
}

/// The parameters of a startup message.
#[derive(Debug, Default, PartialEq)]
struct Startup {
    user: String,
    database: String,
    /// Those of `options` come first, so that the others override them.
    settings: Vec<(String, String)>,
    /// Extensions of the protocol, none of which is supported.
    extensions: Vec<String>,
}

/// Answers the messages before the first ReadyForQuery. With `is_direct_tls`, the client begins with the TLS handshake.
pub(super) async fn log_in(
    shared: &Arc<Shared>,
    socket: &mut Socket,
    peer: SocketAddr,
    is_direct_tls: bool,
) -> Handled<Login> {
    let (minor_version, parameters) = negotiate(shared, socket, is_direct_tls).await?;
    let Startup { user, database, settings, extensions } = Startup::new(parameters)?;
    if minor_version > 0 || !extensions.is_empty() {
        socket.output.put(&NegotiateProtocolVersion::new(PROTOCOL_3_0, extensions));
    }
    let backend = shared.admit()?;
    socket.output.put(&Authentication::CleartextPassword);
    socket.flush().await?;
    let password = loop {
        match frontend::password(&mut socket.input)? {
            Some(password) => break password,
            None => socket.read().await?,
        }
    };
    let session = authenticate(&shared.engine, &user, &String::from_utf8_lossy(&password), peer).await?;
    let connector = Some("PostgreSQL protocol".to_owned());
    session.set_client(ClientInfo { app: None, ip: Some(peer.ip().to_string()), connector });
    socket.output.put(&Authentication::Ok);
    let database = current_database(&shared.engine, &session, database).await?;
    let mut state = State::new(Arc::clone(&shared.engine), session.clone(), database, backend.pid);
    settings.iter().try_for_each(|(name, value)| state.set_at_startup(name, value))?;
    socket.output.parameters(state.take_changed_parameters());
    socket.output.put(&BackendKeyData::new(backend.pid, SecretKey::I32(backend.secret)));
    Ok(Login { backend, session, state })
}

/// Answers requests for encryption, and returns the minor version and the parameters of the startup message.
async fn negotiate(
    shared: &Shared,
    socket: &mut Socket,
    is_direct_tls: bool,
) -> Handled<(u16, Vec<(String, String)>)> {
    let (mut has_tls, mut asked) = (false, Vec::new());
    let acceptor = shared.tls.as_ref().map(|current| current.borrow().clone());
    if let Some(tls) = acceptor.as_ref().filter(|_| is_direct_tls) {
        socket.start_tls(tls).await?;
        has_tls = true;
    }
    loop {
        let request = match frontend::opening(&mut socket.input)? {
            None => {
                socket.read().await?;
                continue;
            }
            // Most clients cancel without TLS, whatever their connection uses.
            Some(Opening::Cancel { pid, secret }) => {
                shared.cancel(pid, secret);
                return Err(Failure::Closed);
            }
            Some(Opening::Startup { .. }) if shared.tls.is_some() && !has_tls => {
                let error = PgError::new("28000", "this server requires TLS");
                return Err(error.hint("connect with sslmode=verify-full or sslmode=require").into());
            }
            Some(Opening::Startup { minor_version, parameters }) => return Ok((minor_version, parameters)),
            Some(request) => request,
        };
        if has_tls || asked.contains(&request) {
            return Err(Failure::protocol("encryption was requested twice"));
        }
        // Somebody between the two ends could have added these bytes.
        if !socket.input.is_empty() {
            return Err(Failure::protocol("received unencrypted data after a request for encryption"));
        }
        let tls = acceptor.as_ref().filter(|_| request == Opening::Ssl);
        socket.output.bytes.put_u8(if tls.is_some() { b'S' } else { b'N' });
        socket.flush().await?;
        if let Some(tls) = tls {
            socket.start_tls(tls).await?;
            has_tls = true;
        }
        asked.push(request);
    }
}

impl Startup {
    fn new(parameters: Vec<(String, String)>) -> PgResult<Self> {
        let mut startup = Self::default();
        for (name, value) in parameters {
            match name.as_str() {
                "user" => startup.user = value,
                "database" => startup.database = value,
                "options" => startup.settings = [options(&value)?, startup.settings].concat(),
                "replication" if ["0", "false", "off", "no"].contains(&value.as_str()) => {}
                "replication" => {
                    let error = Error::not_supported("PostgreSQL's replication protocol");
                    return Err(error.hint("subscribe to a topic, or use tidemark replicate").into());
                }
                _ if name.starts_with("_pq_.") => startup.extensions.push(name),
                _ => startup.settings.push((name, value)),
            }
        }
        if startup.user.is_empty() {
            return Err(PgError::new("28000", "the startup message names no user").hint("set the user name"));
        }
        Ok(startup)
    }
}

/// The settings in `-c name=value`, `-cname=value` and `--name=value`.
fn options(text: &str) -> PgResult<Vec<(String, String)>> {
    let (mut words, mut settings) = (words(text).into_iter(), Vec::new());
    while let Some(word) = words.next() {
        let setting = match word.as_str() {
            "-c" => words.next(),
            _ => word.strip_prefix("--").or(word.strip_prefix("-c")).map(str::to_owned),
        };
        let (name, value) =
            setting.as_deref().and_then(|setting| setting.split_once('=')).ok_or_else(|| {
                PgError::new("42601", format!("invalid startup option: {word}"))
                    .hint("write options as -c name=value, with a backslash before a space in a value")
            })?;
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

/// Splits at white space that has no backslash before it.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut characters) = (Vec::new(), String::new(), text.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            _ if character.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(character),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

/// `secret` is the user's password or one of the user's API tokens.
async fn authenticate(engine: &Engine, user: &str, secret: &str, peer: SocketAddr) -> PgResult<Session> {
    let mut token_error = None;
    if secret.len() == API_TOKEN_CHARS && secret.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        match engine.session_from(secret, Some(peer)) {
            Ok(session) if *session.user == *user => return Ok(session),
            other => token_error = other.err(),
        }
    }
    let verified = engine.authenticate(Credentials::Password { user, password: secret }, Some(peer)).await;
    verified.map_err(|error| {
        if error.code() != Code::AuthFailure {
            return error.into();
        }
        let refusal =
            Error::text(Code::AuthFailure, format!("password authentication failed for user \"{user}\""));
        match token_error {
            Some(cause) => PgError::from(refusal.hint(cause.help())).detail(cause.message()),
            None => refusal.hint("give the user's password, or an API token of that user").into(),
        }
    })
}

/// `None` if `name` does not exist and is only a client's default, which for libpq is the name of the user.
async fn current_database(engine: &Engine, session: &Session, name: String) -> PgResult<Option<String>> {
    if engine.check_use(session, &name).is_ok() {
        return Ok(Some(name));
    }
    if name.is_empty() || name == *session.user || MAINTENANCE_DATABASES.contains(&name.as_str()) {
        return Ok(None);
    }
    // It may just have been created through another node.
    engine.await_metadata().await?;
    engine.check_use(session, &name).map_err(|_| {
        Error::text(Code::DatabaseNotExist, format!("database \"{name}\" does not exist"))
            .hint("connect to the database postgres, and run SHOW DATABASES or CREATE DATABASE")
    })?;
    Ok(Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn options_take_every_spelling_and_yield_to_parameters() {
        let options = r" -c search_path=a,\ b  -cTimeZone=UTC --statement-timeout=5s -c x=\\=";
        let parameters = [("TimeZone", "CET"), ("user", "ann"), ("options", options), ("_pq_.x", "1")];
        let settings = [
            ("search_path", "a, b"),
            ("TimeZone", "UTC"),
            ("statement_timeout", "5s"),
            ("x", r"\="),
            ("TimeZone", "CET"),
        ];
        let expected = Startup {
            user: "ann".into(),
            database: String::new(),
            settings: pairs(&settings),
            extensions: vec!["_pq_.x".into()],
        };
        assert_eq!(Startup::new(pairs(&parameters)).unwrap(), expected);
    }

    #[test]
    fn bad_parameters_are_refused() {
        for (name, value, state) in [
            ("options", "-c", "42601"),
            ("options", "-c a", "42601"),
            ("options", "a=b", "42601"),
            ("replication", "database", "0A000"),
            ("user", "", "28000"),
        ] {
            assert_eq!(Startup::new(pairs(&[("user", "ann"), (name, value)])).unwrap_err().state(), state);
        }
    }
}
