//! The login and the options of a `/ws` socket.

use engine::{Credentials, Session};
use gateway_http::parse_zone;
use model::{Code, Error, Result, Zone};
use serde::Deserialize;
use serde_json::json;

use super::connection::Connection;
use super::reply::Reply;
use super::request::{Request, given, protocol_error};

const OPTION_CLEAR_ALL: i32 = -1;
const OPTION_CHARSET: i32 = 0;
const OPTION_ZONE: i32 = 1;
/// The options from here to [`OPTION_CONNECTOR`] only describe the client.
const OPTION_USER_IP: i32 = 2;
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
    match args.mode {
        None => {}
        Some(0) => {
            return Err(
                Error::not_supported("BI mode").hint("connect without it, and select tbname explicitly")
            );
        }
        Some(mode) => return Err(protocol_error(format!("unexpected mode={mode}")).hint("omit the mode")),
    }
    let zone = zone(&args.tz)?;
    let [user, password] = [&args.user, &args.password].map(|text| given(text).unwrap_or_default());
    let session = login
        .authenticate(engine, given(&args.bearer_token), Credentials::Password { user, password })
        .await?;
    if let Some(database) = given(&args.db).map(|name| name.trim_matches('`')) {
        engine.check_use(&session, database).map_err(|error| engine.retry_if_stale(error))?;
        *connection.database.lock() = Some(database.to_owned());
    }
    *connection.zone.lock() = zone;
    login.accept(session);
    Ok(Reply::version(args.list_instances))
}

fn zone(name: &Option<String>) -> Result<Zone> {
    given(name).map_or(Ok(Zone::UTC), |name| parse_zone("tz", name))
}

/// Applies all options or none.
pub(super) fn set_options(connection: &Connection, request: &Request) -> Result<Reply> {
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
    let mut new_zone = *connection.zone.lock();
    for Setting { option, value } in request.args::<Args>()?.options.unwrap_or_default() {
        match option {
            OPTION_CLEAR_ALL => new_zone = Zone::UTC,
            OPTION_ZONE => new_zone = zone(&value)?,
            OPTION_CHARSET if !given(&value).is_none_or(is_utf8) => {
                return Err(Error::not_supported("a charset other than UTF-8").hint("send text as UTF-8"));
            }
            OPTION_CHARSET | OPTION_USER_IP..=OPTION_CONNECTOR => {}
            _ => {
                return Err(
                    Error::with(Code::InvalidParameters, format!("option={option}")).hint("write -1 to 4")
                );
            }
        }
    }
    *connection.zone.lock() = new_zone;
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
