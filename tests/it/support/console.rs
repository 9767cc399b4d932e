//! Requests of root to the console, without a browser.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::Server;

/// The response to a GET of `/console/PATH`.
pub fn console_page(server: &Server, path: &str) -> String {
    send(server, &format!("GET /console/{path} HTTP/1.1\r\nCookie: {}", log_in(server)), "none", "")
}

/// Runs a statement in the query editor. Returns the table of its result, or else the editor's report. `sql` is encoded for
/// a form.
pub fn console_query(server: &Server, sql: &str) -> String {
    let cookie = log_in(server);
    let get = |path: &str| send(server, &format!("GET {path} HTTP/1.1\r\nCookie: {cookie}"), "none", "");
    let run = format!("POST /console/query/run HTTP/1.1\r\nCookie: {cookie}");
    let report = send(server, &run, &csrf_token(server, &cookie), &format!("sql={sql}"));
    // The link is in a JSON string.
    match report.find("/console/query/table") {
        Some(start) => get(report[start..].split('\\').next().unwrap()),
        None => report,
    }
}

/// The headers that a POST of root needs.
pub fn console_headers(server: &Server) -> String {
    let cookie = log_in(server);
    format!("Cookie: {cookie}\r\nx-csrf-token: {}", csrf_token(server, &cookie))
}

fn csrf_token(server: &Server, cookie: &str) -> String {
    let page = send(server, &format!("GET /console/query HTTP/1.1\r\nCookie: {cookie}"), "none", "");
    page.split_once("csrf-token\" content=\"").unwrap().1.split('"').next().unwrap().to_owned()
}

/// Returns the cookie.
fn log_in(server: &Server) -> String {
    let login = send(server, "POST /console/login HTTP/1.1", "none", "user=root&password=taosdata");
    login.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next()).unwrap().to_owned()
}

fn send(server: &Server, head: &str, csrf_token: &str, body: &str) -> String {
    let address = server.http_address();
    let mut socket = TcpStream::connect(address).unwrap();
    let common = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    write!(socket, "{head}\r\n{common}\r\nx-csrf-token: {csrf_token}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}
