//! Every port that runs queries reads remote rows, and says so if it cannot. Kafka and MQTT deliver only from the WAL.

use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::rows::{self, SCAN, SCAN_SUM};
use super::site::Site;
use super::store::Store;
use crate::cluster::http::{Request, get};
use crate::support::{Server, console_query, pytest_with, sql_refusal, wait_for};

/// The answer to [`SCAN`] or the error, on each port that needs no foreign client.
async fn answers(server: &Server) -> Vec<(&'static str, String)> {
    let port = server.listener("postgres").unwrap().rsplit_once(':').unwrap().1;
    let login = format!("host=127.0.0.1 port={port} user=root password=taosdata dbname=d");
    let (client, connection) = tokio_postgres::connect(&login, NoTls).await.unwrap();
    tokio::spawn(connection);
    let postgres = match client.simple_query("SELECT SUM(v) FROM m WHERE v * v > 25").await {
        Ok(messages) => String::from_iter(messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0),
            _ => None,
        })),
        Err(error) => format!("{error:?}"),
    };
    let form = SCAN.replace('>', "%3E").replace(' ', "+");
    vec![
        ("gRPC", format!("{:?}", server.run("sql", &["-o", "csv", "-s", SCAN]))),
        ("REST", Request::sql(server.http_address(), SCAN).response()),
        ("InfluxQL", get(server, "/query?db=d&q=SELECT+sum(v)+FROM+m+WHERE+v+%3E+5")),
        ("PostgreSQL", postgres),
        ("console", console_query(server, &form)),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_influxql_and_the_console_read_remote_rows() {
    let site = Site::empty(Store::directory(), &["--postgres", "127.0.0.1:0"], &[]).await;
    rows::create(&site.db, "d", "SS_KEEPLOCAL 1d").await;
    site.move_out().await;
    for (is_mounted, expected) in [(false, "is not mounted".to_owned()), (true, SCAN_SUM.to_string())] {
        site.store.set_mounted(is_mounted);
        // A query may first join a fetch that is still failing.
        let has_noticed = || async { sql_refusal(&site.db, SCAN).await.is_none() == is_mounted };
        wait_for("queries notice the change", has_noticed).await;
        for (port, answer) in answers(&site.server).await {
            assert!(answer.contains(&expected), "{port}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: the Python clients take seconds to load"]
async fn extended_flight_websocket_and_prometheus_read_remote_rows() {
    let site = Site::moved(Store::directory(), &[]).await;
    pytest_with(&site.server, "test_tiering.py", &[("TIDEMARK_TEST_COLD", site.store.root().as_os_str())]);
}
