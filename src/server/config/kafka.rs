//! The address that Kafka clients are told.

use std::fmt;
use std::net::IpAddr;

use model::{Code, Error, Result};

use super::address::node_address;

/// The value of `kafka_advertise`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertised {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// `None` for the port of the listener.
    pub port: Option<u16>,
}

impl Advertised {
    /// Reads `HOST` or `HOST:PORT`. `None` for empty text.
    pub fn parse(text: &str) -> Result<Option<Self>> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(None);
        }
        let has_port = text.contains(':') && !text.ends_with(']');
        let address = if has_port { text.to_owned() } else { format!("{text}:1") };
        let address = node_address("kafka_advertise", &address).ok().flatten().unwrap_or_default();
        let (host, port) = address.rsplit_once(':').ok_or_else(|| {
            Error::with(Code::InvalidConfig, format!("kafka_advertise={text} is not a valid address"))
                .hint("write the HOST or HOST:PORT at which Kafka clients reach this node, such as db1.example:9092")
        })?;
        Ok(Some(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().ok().filter(|_| has_port),
        }))
    }
}

impl fmt::Display for Advertised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.parse() {
            Ok(IpAddr::V6(host)) => write!(f, "[{host}]")?,
            _ => f.write_str(&self.host)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_is_optional_and_the_host_must_be_reachable() {
        for (text, host, port) in [
            ("db1:9092", "db1", Some(9092)),
            ("db1", "db1", None),
            ("[::1]:1", "::1", Some(1)),
            ("[::1]", "::1", None),
        ] {
            let advertised = Advertised::parse(text).unwrap().unwrap();
            assert_eq!((advertised.host.as_str(), advertised.port), (host, port));
            assert_eq!(advertised.to_string(), text);
        }
        for text in ["0.0.0.0", "0.0.0.0:1", "db1:0", "::1", "PLAINTEXT://db1:1"] {
            assert_eq!(Advertised::parse(text).unwrap_err().code(), Code::InvalidConfig, "{text}");
        }
    }
}
