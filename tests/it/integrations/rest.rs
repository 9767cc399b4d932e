//! The REST API.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::Fixture;
use super::receiver::{Answer, Receiver};
use crate::support::wait_for;

pub(crate) const ROOT: &str = "Basic cm9vdDp0YW9zZGF0YQ==";
const UNKNOWN: &str = "/api/integration/abababab-abab-4bab-abab-abababababab";

/// Sends `request`, such as `GET /ping`, and returns the status and the body.
pub(crate) fn http(address: &str, authorization: &str, request: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!("Host: localhost\r\nConnection: close\r\nAuthorization: {authorization}");
    write!(stream, "{request} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n", body.len()).unwrap();
    stream.write_all(body.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

pub(super) fn entity(name: &str, receiver: &Receiver) -> Value {
    let client = json!({ "restEndpointUrl": receiver.url() });
    json!({ "name": name, "type": "HTTP", "configuration": { "topics": ["readings"], "clientConfiguration": client } })
}

pub(crate) struct Api<'a> {
    pub(crate) address: &'a str,
    pub(crate) authorization: &'a str,
}

impl<'a> Api<'a> {
    pub(crate) fn of_root(fixture: &'a Fixture) -> Self {
        Self { address: fixture.server.http_address(), authorization: ROOT }
    }

    pub(crate) fn ok(&self, request: &str, body: impl ToString) -> Value {
        let (status, text) = http(self.address, self.authorization, request, &body.to_string());
        assert_eq!(status, 200, "{request}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    /// Checks the status and the code of an error, and returns its message.
    #[track_caller]
    pub(crate) fn refused(&self, request: &str, body: impl ToString, expected: (u16, &str)) -> String {
        let (status, text) = http(self.address, self.authorization, request, &body.to_string());
        let error: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((status, error["errorCode"].as_str().unwrap_or_default()), expected, "{request}: {text}");
        assert_eq!(error["status"], status);
        error["message"].as_str().unwrap().to_owned()
    }
}

#[tokio::test]
async fn an_integration_is_created_updated_restarted_and_deleted() {
    let (fixture, first, second) = (Fixture::start().await, Receiver::start(), Receiver::start());
    let api = Api::of_root(&fixture);
    let mut new = entity("hook", &first);
    new["configuration"]["clientConfiguration"]["headers"] = json!({ "Authorization": "Bearer hush" });
    let id = api.ok("POST /api/integration", format!("\u{feff}{new}"))["id"].as_str().unwrap().to_owned();
    let path = format!("/api/integration/{id}");
    fixture.write(0..10).await;
    first.await_values(0..10).await;
    wait_for("it is active", || async { api.ok(&format!("GET {path}"), "")["status"]["success"] == true })
        .await;

    let mut stored = api.ok(&format!("GET {path}"), "");
    assert_eq!(stored["configuration"]["clientConfiguration"]["headers"]["Authorization"], "***");
    stored["enabled"] = false.into();
    assert_eq!(api.ok("POST /api/integration", &stored)["state"], "Disabled");
    api.refused(&format!("POST {path}"), "", (400, "0x7107"));

    stored["enabled"] = true.into();
    stored["configuration"]["clientConfiguration"]["restEndpointUrl"] = second.url().into();
    assert_eq!(api.ok("POST /api/integration", &stored)["id"], id);
    fixture.await_shown("hook", "state", "Active").await;
    fixture.write(10..20).await;
    second.await_values(10..20).await;
    assert_eq!(second.requests()[0].headers["authorization"], "Bearer hush");

    api.ok(&format!("POST {path}"), "");
    fixture.await_event("hook", "LC_EVENT", "event", "REINIT").await;
    let events = format!("GET /api/events/INTEGRATION/{id}/LC_EVENT");
    let page = api.ok(&format!("{events}?pageSize=2&page=0"), "");
    assert_eq!((page["data"].as_array().unwrap().len(), &page["hasNext"]), (2, &json!(true)), "{page}");
    let all = api.ok(&events, "");
    assert!(all["data"].as_array().unwrap().last().unwrap().to_string().contains("CREATED"), "{all}");
    assert_eq!(api.ok(&format!("{events}?startTime=0&endTime=1000"), "")["totalElements"], 0);
    assert_eq!(api.ok(&format!("{events}?pageSize=1000&page=4294967295"), "")["data"], json!([]));

    api.ok(&format!("DELETE {path}"), "");
    api.refused(&format!("GET {path}"), "", (404, "0x7105"));
}

#[tokio::test]
async fn the_list_is_searched_sorted_and_paged() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let api = Api::of_root(&fixture);
    for name in ["pump b", "valve", "pump a"] {
        api.ok("POST /api/integration", entity(name, &receiver));
    }
    let names = |query: &str| {
        let page = api.ok(&format!("GET /api/integrations?{query}"), "");
        let names = Vec::from_iter(page["data"].as_array().unwrap().iter().map(|entity| &entity["name"]));
        json!([names, page["totalPages"], page["totalElements"], page["hasNext"]])
    };
    assert_eq!(names("pageSize=2&page=0"), json!([["pump b", "valve"], 2, 3, true]));
    assert_eq!(names("pageSize=2&page=1"), json!([["pump a"], 2, 3, false]));
    assert_eq!(names("textSearch=PUMP&sortProperty=name"), json!([["pump a", "pump b"], 1, 2, false]));
    assert_eq!(names("sortProperty=name&sortOrder=DESC&pageSize=1"), json!([["valve"], 3, 3, true]));
    assert_eq!(names("page=4294967295"), json!([[], 1, 3, false]));
}

#[tokio::test]
async fn a_refused_request_saves_nothing() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let api = Api::of_root(&fixture);
    let good = entity("hook", &receiver);
    assert_eq!(api.ok("POST /api/integration/check", &good), json!({ "warnings": [] }));
    receiver.answer(|_| Answer::Status(500));
    for request in ["POST /api/integration/check", "POST /api/integration?check=true"] {
        assert!(api.refused(request, &good, (400, "0x7103")).contains("500"));
    }
    let mut bad = good.clone();
    bad["configuration"]["clientConfiguration"]["requestMethod"] = "FETCH".into();
    assert!(api.refused("POST /api/integration", &bad, (400, "0x7102")).contains("requestMethod"));
    api.refused("POST /api/integration", "[]", (400, "0x7102"));
    for method in ["GET", "POST", "DELETE"] {
        api.refused(&format!("{method} {UNKNOWN}"), "", (404, "0x7105"));
    }
    for (request, body, status, text) in [
        ("POST /api/integration", "{\n\"name\": }".to_owned(), 400, "line 2"),
        ("POST /api/integration", "[".repeat(1_000), 400, "not valid JSON"),
        ("POST /api/integration", " ".repeat(2 << 20), 413, "bytes_max"),
        ("POST /api/integration?check=maybe", String::new(), 400, "check=maybe"),
        ("GET /api/integration/7", String::new(), 400, "UUID"),
        ("GET /api/integrations?pageSize=0", String::new(), 400, "pageSize=0"),
        ("GET /api/integrations?sortProperty=age", String::new(), 400, "sortProperty=age"),
    ] {
        let response = http(api.address, ROOT, request, &body);
        assert!(response.0 == status && response.1.contains(text), "{request}: {response:?}");
    }
    assert_eq!(api.ok("GET /api/integrations", "")["totalElements"], 0);
}

#[tokio::test]
async fn other_users_can_neither_see_nor_change_an_integration() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let root = Api::of_root(&fixture);
    let stored = root.ok("POST /api/integration", entity("hook", &receiver));
    let id = stored["id"].as_str().unwrap();
    fixture.run("CREATE USER ann PASS 'Secret-1'").await;
    // ann:Secret-1
    let ann = Api { authorization: "Basic YW5uOlNlY3JldC0x", ..root };
    assert_eq!(ann.ok("GET /api/integrations", "")["totalElements"], 0);
    for (request, body) in [
        ("POST /api/integration".to_owned(), entity("mine", &receiver).to_string()),
        ("POST /api/integration".to_owned(), stored.to_string()),
        ("POST /api/integration/check".to_owned(), entity("mine", &receiver).to_string()),
        ("POST /api/integration/check".to_owned(), stored.to_string()),
        (format!("GET /api/integration/{id}"), String::new()),
        (format!("POST /api/integration/{id}"), String::new()),
        (format!("DELETE /api/integration/{id}"), String::new()),
        (format!("GET /api/events/INTEGRATION/{id}/ERROR"), String::new()),
    ] {
        ann.refused(&request, body, (403, "0x0303"));
        assert_eq!(http(root.address, "", &request, "").0, 401, "{request}");
    }
    assert!(receiver.requests().is_empty());
}

#[tokio::test]
async fn without_an_executor_saving_times_out() {
    let roles = ["--roles", "mnode,vnode,gateway"];
    let fixture = Fixture::start_process("integrations.check_timeout_sec = 1", &roles, None).await;
    Api::of_root(&fixture).refused(
        "POST /api/integration",
        entity("hook", &Receiver::start()),
        (504, "0x7101"),
    );
}
