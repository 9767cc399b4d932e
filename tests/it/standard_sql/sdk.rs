//! The SQL mode over gRPC.

use client::{Code, SqlDialect};
use proto::v1;
use proto::v1::session_client::SessionClient;
use proto::v1::sql_client::SqlClient;

use super::{HALF, error, lines};
use crate::support::{Server, connect, query};

#[tokio::test(flavor = "multi_thread")]
async fn set_applies_to_one_connection_and_outlasts_a_restart() {
    let mut server = Server::start();
    let (connection, other) = (connect(&server).await, connect(&server).await);
    query(&connection, "SET sql_dialect = 'standard'").await;
    assert_eq!(lines(&connection.clone(), HALF).await, ["3"]);
    assert_eq!(lines(&other, HALF).await, ["3.5"]);

    assert_eq!(error(&connection, "SET sql_dialect = 'mysql'").await.code(), Code::InvalidParameters);
    let once = connection.sql_with_dialect(SqlDialect::Tdengine, HALF).await.unwrap().rows().await.unwrap();
    assert_eq!(once.iter().next().unwrap().get::<f64>(0).unwrap().to_string(), "3.5");
    assert_eq!(connection.dialect(), SqlDialect::Standard);

    server.kill_and_restart_on_the_same_port();
    assert_eq!(lines(&connection, HALF).await, ["3"]);
    query(&connection, "SET sql_dialect TO tdengine").await;
    assert_eq!(lines(&connection, HALF).await, ["3.5"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_mode_falls_back_to_the_other() {
    let server = Server::start();
    let connection = connect(&server).await;
    let hinted = error(&connection, "WITH t AS (SELECT 1 AS n) SELECT n FROM t").await;
    assert_eq!(hinted.code(), Code::Syntax);
    assert!(hinted.help().contains("standard"), "{hinted}");
    assert!(!error(&connection, "SELECT 1 +* FROM").await.help().contains("standard"));

    connection.set_dialect(SqlDialect::Standard);
    let windowed = error(&connection, "SELECT count(*) FROM d.t INTERVAL(1s) FILL(PREV)").await;
    assert_eq!(windowed.code(), Code::Syntax, "{windowed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sends_no_mode_cannot_set_one() {
    let server = Server::start();
    let address = format!("http://{}", server.address());
    let channel = tonic::transport::Channel::from_shared(address).unwrap().connect().await.unwrap();
    let login = v1::LoginRequest { user: "root".into(), password: "taosdata".into(), replicates: false };
    let token = SessionClient::new(channel.clone()).login(login).await.unwrap().into_inner().token;
    let run = async |dialect: &str, sql: &str| {
        let message = v1::ExecuteRequest { sql: sql.into(), dialect: dialect.into(), ..Default::default() };
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        let first =
            async { SqlClient::new(channel.clone()).execute(request).await?.into_inner().message().await };
        first.await.map(drop).map_err(|status| proto::status::from_status(&status))
    };
    let refused = run("", "SET sql_dialect = 'standard'").await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidOperation);
    assert!(refused.help().contains("upgrade"), "{refused}");
    run("", "SET sql_dialect = 'tdengine'").await.unwrap();
    assert_eq!(run("mysql", HALF).await.unwrap_err().code(), Code::InvalidParameters);
}
