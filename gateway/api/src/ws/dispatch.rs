//! The actions of `/ws`.

use std::sync::Arc;

use gateway_http::Gateway;
use model::{DIALECT_VERSION, Error, Result};
use serde_json::json;

use super::connection::Connection;
use super::login::Login;
use super::reply::Reply;
use super::request::Request;
use super::stmt::{self, Statements};
use super::transport::{Lane, Protocol};
use super::{query, schemaless, session};

const STATUS_SERVICE_OK: u8 = 2;

/// A socket for SQL statements and writes.
pub(super) struct SqlSocket {
    connection: Connection,
    statements: Statements,
}

impl Protocol for SqlSocket {
    fn new(gateway: Gateway, login: Arc<Login>) -> Self {
        let statements = Statements::new(gateway.settings.body_bytes_max);
        Self { connection: Connection::new(gateway, login), statements }
    }

    fn lane(request: &Request) -> Option<Lane> {
        match request.action.as_str() {
            "conn" | "options_connection" => Some(Lane::Session),
            "fetch" | "fetch_block" | "fetch_raw_block" | "num_fields" | "free_result" => {
                Some(Lane::Result(request.resource))
            }
            action if stmt::is_action(action) => Some(Lane::Statement(request.resource)),
            _ => None,
        }
    }

    async fn handle(&self, request: &Request) -> Result<Reply> {
        let connection = &self.connection;
        match request.action.as_str() {
            "" => Err(request.unknown_action()),
            "version" => Ok(Reply::version(None)),
            "conn" => session::connect(connection, request).await,
            // Always about this server: an anonymous client must not make it probe the address in the request.
            "check_server_status" => Ok(json!({ "status": STATUS_SERVICE_OK, "details": "" }).into()),
            "free_result" => {
                connection.results.free(request.resource);
                Ok(Reply::None)
            }
            _ => self.handle_logged_in(request).await,
        }
    }
}

impl SqlSocket {
    async fn handle_logged_in(&self, request: &Request) -> Result<Reply> {
        let connection = &self.connection;
        let session = &connection.login.session()?;
        match request.action.as_str() {
            "options_connection" => session::set_options(connection, session, request),
            "get_connection_info" => session::connection_info(session, request),
            "get_current_db" => Ok(json!({ "db": connection.context().database.unwrap_or_default() }).into()),
            "get_server_info" => Ok(json!({ "info": DIALECT_VERSION }).into()),
            "query" => query::json_query(connection, session, request).await,
            "binary_query" => query::execute(connection, session, request, request.binary_sql()?).await,
            "validate_sql" => query::validate(connection, session, request).await,
            "fetch_raw_block" => query::fetch_raw_block(&connection.results, request).await,
            "fetch" => query::fetch(&connection.results, request).await,
            "fetch_block" => query::fetch_block(&connection.results, request),
            "num_fields" => query::count_fields(&connection.results, request),
            "insert" => schemaless::insert(connection, session, request).await,
            "write_raw" => {
                Err(Error::not_supported("writing raw TMQ messages").hint("use `tidemark replicate`"))
            }
            "write_raw_block" | "write_raw_block_with_fields" => {
                Box::pin(stmt::write_raw_block(connection, &self.statements, session, request)).await
            }
            action if stmt::is_action(action) => {
                Box::pin(stmt::handle(connection, &self.statements, session, request)).await
            }
            _ => Err(request.unknown_action()),
        }
    }
}
