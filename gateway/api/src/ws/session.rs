//! The login and the options of a `/ws` socket.

use engine::{ClientInfo, Credentials, Session};
use gateway_http::parse_zone;
use model::{Code, Error, Result, Zone};
use serde::Deserialize;
use serde_json::json;

use super::connection::Connection;
use super::login::Description;
use super::reply::Reply;
use super::request::{Request, given, protocol_error};

const MODE_BI: i32 = 0;

const OPTION_CLEAR_ALL: i32 = -1;
const OPTION_CHARSET: i32 = 0;
const OPTION_ZONE: i32 = 1;
const OPTION_USER_IP: i32 = 2;
const OPTION_USER_APP: i32 = 3;
const OPTION_CONNECTOR: i32 = 4;

pub(super) async fn connect(connection: &Connection, request: &Request) -> Result<Reply> {
    #[derive(Deserialize)]
    struct Args {
        user: Option<String>,
        password: Option<String>,
        bearer_token: Option<String>,
        db: Option<String>,
        tz: Option<String>,
        mode: Option<i32>,
        list_instances: Option<bool>,
    }
    let (engine, login) = (&connection.gateway.engine, &connection.login);
    if login.was_accepted() {
        return Err(protocol_error("duplicate connections"));
    }
    let args: Args = request.args()?;
    if let Some(mode) = args.mode.filter(|mode| *mode != MODE_BI) {
        return Err(protocol_error(format!("unexpected mode={mode}")).hint("write 0 for BI mode, or omit it"));
    }
    let client: Description = request.args()?;
    let zone = zone(connection, &args.tz)?;
    let [user, password] = [&args.user, &args.password].map(|text| given(text).unwrap_or_default());
    let mut session = login
        .authenticate(engine, given(&args.bearer_token), Credentials::Password { user, password })
        .await?;
    if let Some(database) = given(&args.db).map(|name| name.trim_matches('`')) {
        engine.check_use(&session, database).map_err(|error| engine.retry_if_stale(error))?;
        *connection.database.lock() = Some(database.to_owned());
    }
    *connection.zone.lock() = zone;
    session.bi_mode = args.mode.is_some();
    login.describe(&session, client.into());
    login.accept(session);
    Ok(Reply::version(args.list_instances))
}

/// The named zone, or else the server's.
fn zone(connection: &Connection, name: &Option<String>) -> Result<Zone> {
    given(name).map_or(Ok(connection.gateway.engine.time_zone()), |name| parse_zone("tz", name))
}

/// Applies all options or none.
pub(super) fn set_options(connection: &Connection, session: &Session, request: &Request) -> Result<Reply> {
    #[derive(Deserialize)]
    struct Args {
        options: Option<Vec<Setting>>,
    }
    #[derive(Deserialize)]
    struct Setting {
        option: i32,
        value: Option<String>,
    }
    let is_utf8 = |name: &str| name.replace('-', "").eq_ignore_ascii_case("utf8");
    let (mut new_zone, mut client) = (*connection.zone.lock(), session.client());
    for Setting { option, value } in request.args::<Args>()?.options.unwrap_or_default() {
        let text = given(&value).map(str::to_owned);
        match option {
            OPTION_CLEAR_ALL => (new_zone, client) = (zone(connection, &None)?, ClientInfo::default()),
            OPTION_ZONE => new_zone = zone(connection, &value)?,
            OPTION_CHARSET if !given(&value).is_none_or(is_utf8) => {
                return Err(Error::not_supported("a charset other than UTF-8").hint("send text as UTF-8"));
            }
            OPTION_CHARSET => {}
            OPTION_USER_IP => client.ip = text,
            OPTION_USER_APP => client.app = text,
            OPTION_CONNECTOR => client.connector = text,
            _ => {
                return Err(
                    Error::with(Code::InvalidParameters, format!("option={option}")).hint("write -1 to 4")
                );
            }
        }
    }
    *connection.zone.lock() = new_zone;
    connection.login.describe(session, client);
    Ok(Reply::done())
}

pub(super) fn connection_info(session: &Session, request: &Request) -> Result<Reply> {
    #[derive(Deserialize)]
    struct Args {
        info: Option<i32>,
    }
    match request.args::<Args>()?.info.unwrap_or(0) {
        0 => Ok(json!({ "info": &*session.user }).into()),
        info => {
            Err(Error::with(Code::InvalidParameters, format!("info={info}"))
                .hint("write 0 for the user name"))
        }
    }
}
