//! The configuration keys that say how to reach a broker and log in.

use std::time::Duration;

use model::Result;
use model::fields::Fields;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::sink::credentials::{Credentials, Login};
use crate::sink::tls::TlsOptions;

const DAY_SEC: u32 = 86_400;
const CLIENT_ID_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    V3_1_1,
    V5,
}

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct Broker {
    pub host: ServerName<'static>,
    pub port: u16,
    pub(super) tls: Option<TlsOptions>,
    pub version: Version,
    pub(super) user_and_password: Option<(String, String)>,
    pub(super) keep_alive_sec: u16,
    pub(super) connect_timeout: Duration,
}

impl Broker {
    /// Sinks and rule nodes differ in how they write `credentials` and the protocol version.
    pub(crate) fn parse(
        fields: &mut Fields,
        credentials: fn(&mut Fields) -> Result<Credentials>,
        version: fn(&mut Fields) -> Result<Version>,
    ) -> Result<Self> {
        let host = crate::address::host(fields, "host")?;
        let port = short(fields, "port", 1)?.unwrap_or(1883);
        let Credentials { login, tls } = fields.object("credentials", credentials)?;
        let is_tls = fields.boolean("ssl")?.unwrap_or(false);
        if tls.is_set() && !is_tls {
            return Err(fields.invalid("ssl", "must be true if credentials has a certificate"));
        }
        let timeout_sec = fields.integer("connectTimeoutSec", 1..=DAY_SEC)?.unwrap_or(10);
        Ok(Self {
            host,
            port,
            tls: is_tls.then_some(tls),
            version: version(fields)?,
            user_and_password: user_and_password(fields, login)?,
            keep_alive_sec: short(fields, "keepAliveSec", 0)?.unwrap_or(60),
            connect_timeout: Duration::from_secs(timeout_sec.into()),
        })
    }

    /// Reads the keys of a sink or a source.
    pub(crate) fn of_integration(fields: &mut Fields) -> Result<Self> {
        Self::parse(fields, Credentials::parse, version)
    }
}

/// `None` never reconnects.
pub(crate) fn reconnect_period(fields: &mut Fields) -> Result<Option<Duration>> {
    let seconds = fields.integer("reconnectPeriodSec", 0..=DAY_SEC)?.unwrap_or(5);
    Ok((seconds > 0).then(|| Duration::from_secs(seconds.into())))
}

fn short(fields: &mut Fields, key: &str, min: u32) -> Result<Option<u16>> {
    Ok(fields.integer(key, min..=u16::MAX.into())?.and_then(|number| number.try_into().ok()))
}

fn version(fields: &mut Fields) -> Result<Version> {
    match fields.integer("mqttVersion", 4..=5) {
        Ok(Some(5)) => Ok(Version::V5),
        Ok(_) => Ok(Version::V3_1_1),
        Err(_) => {
            Err(fields.invalid("mqttVersion", "must be 4 (MQTT 3.1.1) or 5; MQTT 3.1 is not supported"))
        }
    }
}

pub(crate) fn client_id(fields: &mut Fields) -> Result<Option<String>> {
    let Some(id) = fields.text("clientId")? else { return Ok(None) };
    if id.len() > CLIENT_ID_BYTES_MAX || id.contains(is_forbidden) {
        let problem = format_args!("must have at most {CLIENT_ID_BYTES_MAX} bytes and no control characters");
        return Err(fields.invalid("clientId", problem));
    }
    Ok(Some(id))
}

fn user_and_password(fields: &Fields, login: Option<Login>) -> Result<Option<(String, String)>> {
    let is_long = |text: &str| text.len() > usize::from(u16::MAX);
    match login {
        None => Ok(None),
        Some(Login::Bearer { .. }) => Err(fields
            .invalid("credentials.type", "cannot be bearer for MQTT")
            .hint("use basic, with the token as the user name or the password")),
        Some(Login::Basic { username, .. }) if is_long(&username) || username.contains(is_forbidden) => {
            Err(fields
                .invalid("credentials.username", "must have at most 65535 bytes and no control characters"))
        }
        Some(Login::Basic { password, .. }) if is_long(&password) => {
            Err(fields.invalid("credentials.password", "must have at most 65535 bytes"))
        }
        Some(Login::Basic { username, password }) => Ok(Some((username, password))),
    }
}

/// Whether a broker may close the connection for this character in a string: control characters and noncharacters.
pub(crate) fn is_forbidden(character: char) -> bool {
    character.is_control()
        || matches!(u32::from(character), 0xfdd0..=0xfdef)
        || u32::from(character) & 0xfffe == 0xfffe
}
