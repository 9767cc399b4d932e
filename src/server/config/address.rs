//! Parses the addresses of listeners, nodes and web pages. `name` is the setting that an error names.

use std::net::SocketAddr;
use std::num::NonZeroU16;

use model::{Code, Error, Result};

pub(super) fn listen_address(name: &str, text: &str) -> Result<SocketAddr> {
    let text = text.replace("localhost", "127.0.0.1");
    text.parse().map_err(|_| {
        Error::with(Code::InvalidConfig, format!("{name}={text} is not a valid address"))
            .hint("write HOST:PORT with a numeric host, such as 127.0.0.1:6030")
    })
}

/// The address of a listener that can be `off`.
pub(super) fn optional_address(name: &str, text: &str) -> Result<Option<SocketAddr>> {
    if text == "off" { Ok(None) } else { listen_address(name, text).map(Some) }
}

/// `HOST:PORT` of a node, where the host may be a name. `None` for empty text.
pub(super) fn node_address(name: &str, text: &str) -> Result<Option<String>> {
    let text = text.trim();
    let is_name = |host: &str| {
        (1..=253).contains(&host.len())
            && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    let is_valid = match text.parse::<SocketAddr>() {
        Ok(address) => address.port() != 0 && !address.ip().is_unspecified(),
        Err(_) => text
            .split_once(':')
            .is_some_and(|(host, port)| is_name(host) && port.parse::<NonZeroU16>().is_ok()),
    };
    if is_valid || text.is_empty() {
        return Ok(is_valid.then(|| text.to_ascii_lowercase()));
    }
    Err(Error::with(Code::InvalidConfig, format!("{name}={text} is not a valid address"))
        .hint("write the HOST:PORT of a node's gRPC listener, such as db1.example:6030"))
}

/// An origin in the form that browsers send.
pub(super) fn web_origin(name: &str, text: &str) -> Result<String> {
    let origin = text.trim().trim_end_matches('/').to_ascii_lowercase();
    match origin.split_once("://") {
        Some((scheme, host)) if !host.contains(['/', '*']) => {
            let default_port = if scheme == "https" { ":443" } else { ":80" };
            Ok(origin.trim_end_matches(default_port).to_owned())
        }
        _ => Err(Error::with(Code::InvalidConfig, format!("{name}={text}"))
            .hint("write each origin as SCHEME://HOST[:PORT], without a path or wildcard")),
    }
}

pub(in crate::server) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_addresses_need_a_reachable_host_and_a_port() {
        for good in ["DB1.example:6030", " 10.0.0.1:1 ", "[::1]:6030"] {
            assert_eq!(node_address("join", good).unwrap(), Some(good.trim().to_lowercase()));
        }
        for bad in [
            "db1",
            "db1:0",
            ":1",
            "0.0.0.0:1",
            "[::]:1",
            "http://db1:1",
            "a b:1",
            "db1:99999",
            "a:1\npeer 2 b:1",
        ] {
            assert_eq!(node_address("join", bad).unwrap_err().code(), Code::InvalidConfig, "{bad}");
        }
    }
}
