//! `tidemark integration`, and the start of `tidemark serve --roles executor`.

use std::io::{BufRead as _, BufReader};
use std::process::{Output, Stdio};

use client::Code;
use proto::executor::Body;
use serde_json::{Value, json};

use super::receiver::Receiver;
use super::rest::{Api, entity, http};
use super::{Fixture, Session};
use crate::support::{Server, connect, tidemark, wait_for};

const SECRET: &str = "0123456789abcdef";

/// The exit status, stdout and stderr.
fn texts(output: Output) -> (i32, String, String) {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[track_caller]
fn ok(server: &Server, args: &[&str]) -> String {
    let (status, stdout, stderr) = texts(server.run("integration", args));
    assert_eq!(status, 0, "{args:?}: {stderr}");
    stdout
}

pub(super) fn send_file(
    server: &Server,
    command: &[&str],
    content: impl AsRef<[u8]>,
) -> (i32, String, String) {
    let path = server.scratch().join("in.json");
    std::fs::write(&path, content).unwrap();
    texts(server.run("integration", &[command, &["-f", path.to_str().unwrap()]].concat()))
}

#[tokio::test]
async fn an_integration_is_managed_from_a_file_to_its_drop() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let (server, name) = (&fixture.server, r#"Ann's "größe" \ hook"#);
    let file = entity(name, &receiver).to_string();
    assert_eq!(send_file(server, &["check"], &file).1, format!("checked {name}\n"));
    assert_eq!(ok(server, &["list", "-o", "json"]), "");
    assert_eq!(send_file(server, &["create"], &file).1, format!("created {name}\n"));
    assert_eq!(serde_json::from_str::<Value>(&ok(server, &["list", "-o", "json"])).unwrap()["name"], name);

    let shown = || serde_json::from_str::<Value>(&ok(server, &["show", name])).unwrap();
    ok(server, &["disable", name]);
    let mut edited = shown();
    assert_eq!(edited["state"], "Disabled");
    edited["additionalInfo"] = json!({ "description": "edited" });
    assert_eq!(send_file(server, &["create"], edited.to_string()).1, format!("updated {name}\n"));
    ok(server, &["enable", name]);
    ok(server, &["restart", name]);
    assert!(ok(server, &["events", name, "--type", "lc_event", "-o", "csv"]).contains("CREATED"));
    assert_eq!(ok(server, &["events", name, "--limit", "1", "-o", "json"]).lines().count(), 1);

    let exported = ok(server, &["export", name]);
    ok(server, &["drop", name]);
    let (status, _, stderr) = texts(server.run("integration", &["show", name]));
    assert!(status == 1 && stderr.contains("0x7105"), "{stderr}");
    assert_eq!(send_file(server, &["create", "--check"], exported).1, format!("created {name}\n"));
    assert_eq!(shown()["additionalInfo"]["description"], "edited");
}

#[tokio::test]
async fn a_file_is_read_as_editors_save_it() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let text = |name| format!("\u{feff}{:#}\n", entity(name, &receiver)).replace('\n', "\r\n");
    let utf16 = |name, order: fn(u16) -> [u8; 2]| Vec::from_iter(text(name).encode_utf16().flat_map(order));
    for (name, bytes) in [
        ("ä", text("ä").into_bytes()),
        ("ö", utf16("ö", u16::to_le_bytes)),
        ("ü", utf16("ü", u16::to_be_bytes)),
    ] {
        let (status, stdout, stderr) = send_file(&fixture.server, &["create"], bytes);
        assert_eq!((status, stdout), (0, format!("created {name}\n")), "{stderr}");
    }
}

#[tokio::test]
async fn only_a_new_integration_that_relies_on_skip_all_gets_a_note() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let notes = |entity: Value| send_file(&fixture.server, &["create"], entity.to_string()).2;
    let note = notes(entity("a", &receiver));
    assert!(note.starts_with("note: a: ackStrategy is SKIP_ALL") && note.lines().count() == 1, "{note}");
    assert_eq!(notes(serde_json::from_str(&ok(&fixture.server, &["show", "a"])).unwrap()), "");
    let mut chosen = entity("b", &receiver);
    chosen["configuration"]["delivery"] = json!({ "ackStrategy": "SKIP_ALL" });
    assert_eq!(notes(chosen), "");
    let saved = Api::of_root(&fixture).ok("POST /api/integration", entity("c", &receiver));
    assert!(saved.get("warnings").is_none(), "{saved}");
}

#[tokio::test]
async fn a_refused_entry_is_named_and_the_others_are_created() {
    let (fixture, receiver, closed) = (Fixture::start().await, Receiver::start(), Receiver::closed());
    let entries = json!([entity("a", &receiver), entity("b", &closed), entity("c", &receiver)]);
    let (status, stdout, stderr) = send_file(&fixture.server, &["create", "--check"], entries.to_string());
    assert_eq!((status, stdout.as_str()), (1, "created a\ncreated c\n"), "{stderr}");
    assert!(stderr.contains("0x7103") && stderr.contains("in.json, entry 2, name=b"), "{stderr}");

    let then_a_number = json!([entity("d", &receiver), 7]).to_string();
    for (content, expected) in [
        (&b"{\r\"name\": \"a\",\r}"[..], "line 3"),
        (b"", "not valid JSON"),
        (b"[]", "has no integration"),
        (b"{\"name\": \"gr\xf6\xdfe\"}", "not valid UTF-8"),
        (then_a_number.as_bytes(), "entry=2"),
    ] {
        let (status, _, stderr) = send_file(&fixture.server, &["create"], content);
        assert!(status == 1 && stderr.contains("in.json") && stderr.contains(expected), "{stderr}");
    }
    assert_eq!(fixture.column::<String>("SHOW INTEGRATIONS", "name").await, ["a", "c"]);
}

#[test]
fn an_executor_needs_the_servers_secret_and_serves_metrics_on_request() {
    let server = Server::try_start(&[], Some(SECRET)).unwrap();
    let executor = |secret: &str, args: &[&str]| {
        let mut command = tidemark();
        command.current_dir(server.scratch()).env("TIDEMARK_CLUSTER_SECRET", secret);
        command.args(["serve", "--roles", "executor"]).args(args);
        command
    };
    let join = ["--join", server.address()];
    for (secret, args, expected) in
        [(SECRET, &[][..], "--join"), ("another secret of some length", &join, "cluster secret")]
    {
        let (status, stdout, stderr) = texts(executor(secret, args).output().unwrap());
        assert!(status == 1 && stdout.is_empty() && stderr.contains(expected), "{stderr}");
    }

    let mut command = executor(SECRET, &join);
    command.args(["--http", "127.0.0.1:0"]).env("TIDEMARK_EXECUTOR_SERVICE_ID", "north");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let address = line.trim_end().strip_prefix("ready executor=north http=");
    let statuses = address.map(|address| {
        ["GET /metrics", "GET /ping", "GET /ready"].map(|request| http(address, "", request, "").0)
    });
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(statuses, Some([200, 204, 200]), "{line}");
    assert!(!server.scratch().join("tidemark-data").exists());
}

#[tokio::test]
async fn not_even_root_can_make_an_executors_calls() {
    let server = Server::try_start(&[], Some(SECRET)).unwrap();
    let root = connect(&server).await;
    assert_eq!(root.executor_sync(Body::default()).await.unwrap_err().code(), Code::NoPrivilege);
    assert_eq!(root.record_events(Body::default()).await.unwrap_err().code(), Code::NoPrivilege);
}

#[tokio::test]
async fn the_embedded_executor_keeps_its_service_id_across_restarts() {
    let service_ids = async |server: &Server| {
        let session = Session(connect(server).await);
        let shown = || session.column::<String>("SHOW EXECUTORS", "service_id");
        wait_for("the executor has registered", || async { !shown().await.is_empty() }).await;
        shown().await
    };
    let mut server = Server::start();
    let before = service_ids(&server).await;
    server.kill();
    server.start_again();
    assert_eq!(service_ids(&server).await, before);
}
