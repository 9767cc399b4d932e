//! HTTP requests by root. Unlike the SDK, they go to exactly one node and are never repeated.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::support::{PATIENCE, Server};

/// A request that has been sent. If the node cannot be reached, its response is empty.
pub struct Request(Option<TcpStream>);

impl Request {
    pub fn send(address: &str, method: &str, path: &str, body: &str) -> Self {
        let headers = "Host: 127.0.0.1\r\nAuthorization: Basic cm9vdDp0YW9zZGF0YQ==\r\nConnection: close";
        let request =
            format!("{method} {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let stream = TcpStream::connect(address).ok();
        Self(stream.filter(|mut stream| stream.write_all(request.as_bytes()).is_ok()))
    }

    /// Sends a statement.
    pub fn sql(address: &str, sql: &str) -> Self {
        Self::send(address, "POST", "/rest/sql", sql)
    }

    /// Waits up to `timeout`, and returns whether the response has begun or will never come.
    pub fn is_answered_within(&self, timeout: Duration) -> bool {
        self.0.as_ref().is_none_or(|stream| {
            stream.set_read_timeout(Some(timeout)).unwrap();
            !stream.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        })
    }

    /// What arrives until the connection ends.
    pub fn response(self) -> String {
        let mut response = Vec::new();
        if let Some(mut stream) = self.0 {
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
            let read = stream.read_to_end(&mut response);
            assert!(!read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock), "no response");
        }
        String::from_utf8_lossy(&response).into_owned()
    }

    /// The response to a statement. `Err` if the statement failed.
    pub fn result(self) -> Result<String, String> {
        let response = self.response();
        if response.contains(r#"{"code":0,"#) { Ok(response) } else { Err(response) }
    }
}

pub fn get(node: &Server, path: &str) -> String {
    Request::send(node.http_address(), "GET", path, "").response()
}

pub fn post(node: &Server, path: &str, body: &str) -> String {
    Request::send(node.http_address(), "POST", path, body).response()
}

/// The response to a statement. `Err` if the statement failed.
pub fn rest(node: &Server, sql: &str) -> Result<String, String> {
    Request::sql(node.http_address(), sql).result()
}

/// The status code of a response.
pub fn status(response: &str) -> u16 {
    response.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status line")
}
