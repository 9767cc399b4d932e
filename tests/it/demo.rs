//! `tidemark demo --keep`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};

use client::{Connection, ConnectionSettings, Row};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::support::{IS_OPTIMIZED, PATIENCE, Turn, number, query, shares, tidemark, wait_for};

const FREE_PORT: &str = "127.0.0.1:0";

struct Demo {
    process: Child,
    lines: Receiver<String>,
    scratch: TempDir,
}

impl Demo {
    fn start(args: &[&str]) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let mut process = command(&scratch, FREE_PORT).args(args).stdout(Stdio::piped()).spawn().unwrap();
        let (stdout, (sender, lines)) = (process.stdout.take().unwrap(), sync_channel(1_000));
        std::thread::spawn(move || {
            BufReader::new(stdout).lines().try_for_each(|line| sender.send(line.unwrap()))
        });
        Self { process, lines, scratch }
    }

    /// The rest of the next line that starts with `prefix`.
    fn line(&self, prefix: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("no line {prefix}"));
            if let Some(rest) = line.strip_prefix(prefix) {
                return rest.trim().to_owned();
            }
        }
    }

    async fn connect(&self) -> Connection {
        let login = self.line("Login:");
        let (user, password) = login.split_once(" / ").unwrap();
        let host = self.line("SQL:").strip_prefix("tidemark sql -h ").unwrap().to_owned();
        let mut options = ConnectionSettings::new(host);
        options.user = user.into();
        options.password = password.into();
        Connection::open(options).await.unwrap()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    /// The running processes whose data is in the demo's directory.
    fn servers(&self) -> usize {
        let is_server = |process: &std::fs::DirEntry| {
            let command = std::fs::read(process.path().join("cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&command).contains(self.scratch.path().to_str().unwrap())
        };
        std::fs::read_dir("/proc").unwrap().flatten().filter(is_server).count()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs outside the checkout, without a home, and with a setting that would keep a server from starting.
fn command(scratch: &TempDir, http: &str) -> Command {
    let mut command = tidemark();
    command.args(["demo", "--keep", "--grpc", FREE_PORT, "--http", http]).current_dir("/");
    command
        .env("TMPDIR", scratch.path())
        .env("HOME", "/nonexistent")
        .env("TIDEMARK_TLS_CERT", "/nonexistent");
    command
}

async fn wait_for_row(connection: &Connection, sql: &str, matches: impl Fn(&Row<'_>) -> bool) {
    wait_for(sql, || async { query(connection, sql).await.iter().any(|row| matches(&row)) }).await;
}

fn text(row: &Row<'_>, column: &str) -> String {
    row.by_name::<Option<String>>(column).unwrap().unwrap_or_default()
}

/// Summed over the vgroups; `None` until each has a committed offset.
async fn lag(connection: &Connection, group: &str) -> Option<i64> {
    let rows = query(connection, "SHOW SUBSCRIPTIONS").await;
    let rows = rows.iter().filter(|row| text(row, "consumer_group") == group);
    rows.map(|row| row.by_name::<Option<i64>>("lag").unwrap()).sum()
}

async fn wait_for_new_readings(connection: &Connection) {
    let count = || number(connection, "SELECT COUNT(*) FROM demo.meters");
    let before = count().await;
    wait_for("new readings", || async { count().await > before }).await;
}

#[tokio::test]
async fn the_live_demo_has_data_for_every_page_and_survives_a_visitor() {
    let (_turn, mut demo) = (Turn::wait(), Demo::start(&[]));
    let console = demo.line("Console:");
    assert_eq!(demo.line("Dashboard:"), format!("{console}console/dashboards/view?name=demo"));
    let connection = &demo.connect().await;
    if !IS_OPTIMIZED {
        assert!(demo.line("Warning:").starts_with("this build is not optimized"));
    }
    wait_for_row(connection, "SHOW DASHBOARDS", |row| text(row, "name") == "demo").await;

    let address = console.strip_prefix("http://").unwrap().trim_end_matches('/');
    let (mut socket, mut page) = (TcpStream::connect(address).unwrap(), String::new());
    write!(socket, "GET /console/login HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    socket.read_to_string(&mut page).unwrap();
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("password"), "{page}");

    assert!(number(connection, "SELECT COUNT(*) FROM demo.meters WHERE ts < NOW - 30m").await > 10_000);
    wait_for_new_readings(connection).await;
    wait_for_row(connection, "SELECT COUNT(*) FROM demo.meters_1m", |row| row.get::<i64>(0).unwrap() >= 240)
        .await;

    for group in ["billing", "analytics"] {
        wait_for(group, || async { shares(connection, group).await.keys().flatten().count() == 2 }).await;
    }
    wait_for("billing is ahead of analytics", || async {
        let lags = lag(connection, "billing").await.zip(lag(connection, "analytics").await);
        lags.is_some_and(|(billing, analytics)| billing < 20 && analytics > 100)
    })
    .await;
    wait_for("report is idle", || async { shares(connection, "report").await.keys().eq([&None]) }).await;

    wait_for_row(connection, "SHOW INTEGRATIONS", |row| {
        row.by_name::<Option<i64>>("processed").unwrap() > Some(0)
    })
    .await;
    let is_surge = |row: &Row<'_>| text(row, "error").contains("voltage is out of range");
    wait_for_row(connection, "SHOW DEAD LETTERS FROM voltage_webhook", is_surge).await;
    wait_for_row(connection, "SHOW ALARMS ACTIVE", |row| text(row, "originator") == "boiler1").await;
    wait_for_row(connection, "SHOW ALARMS CLEARED", |row| text(row, "originator") == "boiler2").await;
    wait_for_row(connection, "SHOW ALARMS", |row| text(row, "type") == "voltage_surge").await;
    // The history has 720 readings.
    wait_for_row(connection, "SELECT COUNT(kwh) FROM plant.heat_meters", |row| {
        row.get::<i64>(0).unwrap() > 720
    })
    .await;

    // A visitor breaks things, and repairs one of them.
    query(connection, "DISABLE INTEGRATION voltage_webhook").await;
    query(connection, "DROP TOPIC FORCE readings").await;
    assert!(demo.line("note: consumer billing-1").starts_with("failed and retries"));
    wait_for_new_readings(connection).await;
    query(connection, "CREATE TOPIC readings AS STABLE demo.meters").await;
    demo.line("note: consumer billing-1 has resumed");

    assert_eq!(demo.servers(), 1);
    demo.signal(Signal::INT);
    let kept = PathBuf::from(demo.line("The data is kept in"));
    assert!(demo.process.wait().unwrap().success());
    assert_eq!(demo.servers(), 0);
    assert!(tidemark().arg("verify").arg(kept.join("data")).output().unwrap().status.success());
}

#[tokio::test]
async fn the_nodes_of_a_live_cluster_stop_when_the_demo_dies() {
    let (_turn, demo) = (Turn::wait(), Demo::start(&["--cluster"]));
    let connection = demo.connect().await;
    wait_for_new_readings(&connection).await;
    assert_eq!(demo.servers(), 3);
    // Like the SIGHUP of a closed terminal, this runs no handler.
    demo.signal(Signal::KILL);
    wait_for("the nodes stop", || async { demo.servers() == 0 }).await;
}

#[test]
fn a_chosen_address_that_is_taken_is_an_error() {
    let (taken, scratch) = (TcpListener::bind(FREE_PORT).unwrap(), tempfile::tempdir().unwrap());
    let address = taken.local_addr().unwrap().to_string();
    let output = command(&scratch, &address).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(error.contains(&format!("cannot listen: http={address}")), "{error}");
}
