//! The JSON and binary envelopes of requests.

use bytes::{Buf as _, Bytes};
use model::{Code, Error, Place, Result};
use serde::Deserialize;
use tokio::time::Instant;

/// An unknown action is echoed up to this length.
const ACTION_CHARS_MAX: usize = 64;

/// An error in the use of the protocol. The client sees TDengine's generic code 0xffff.
pub(super) fn protocol_error(message: impl Into<String>) -> Error {
    Error::text(Code::BadRequest, message)
}

/// A request whose envelope is decoded. It has no `Debug`, because the body can hold a password.
pub(super) struct Request {
    /// The action's name, also of a binary request.
    pub action: String,
    /// The action's number if the request is binary.
    pub binary_action: Option<u64>,
    pub req_id: u64,
    /// The id of the result, statement or message that the request refers to, or 0.
    pub resource: u64,
    /// The whole JSON text, or what follows the binary head. Its clones keep the request's memory reserved.
    pub body: Bytes,
    pub started: Instant,
}

impl Default for Request {
    /// Stands for a request that could not be decoded.
    fn default() -> Self {
        let (action, body) = Default::default();
        Self { action, binary_action: None, req_id: 0, resource: 0, body, started: Instant::now() }
    }
}

#[derive(Deserialize)]
struct Envelope<T> {
    action: Option<String>,
    args: Option<T>,
}

#[derive(Default, Deserialize)]
struct Ids {
    req_id: Option<u64>,
    id: Option<u64>,
    result_id: Option<u64>,
    stmt_id: Option<u64>,
    message_id: Option<u64>,
}

impl Request {
    pub fn from_json(body: Bytes) -> Result<Self> {
        let Envelope::<Ids> { action, args } = serde_json::from_slice(&body).map_err(invalid_json)?;
        let Ids { req_id, id, result_id, stmt_id, message_id } = args.unwrap_or_default();
        Ok(Self {
            action: action.unwrap_or_default().chars().take(ACTION_CHARS_MAX).collect(),
            req_id: req_id.unwrap_or(0),
            resource: stmt_id.or(message_id).or(result_id).or(id).unwrap_or(0),
            body,
            ..Self::default()
        })
    }

    /// Finds what an error reply needs in the start and end of a JSON request.
    pub fn from_json_excerpt(excerpt: &[u8]) -> Result<Self> {
        let text = String::from_utf8_lossy(excerpt);
        // Quotes inside strings are escaped, so data cannot look like a key.
        let value = |key: &str| {
            let rest = text.split_once(&format!("\"{key}\""))?.1.trim_start().strip_prefix(':')?;
            serde_json::Deserializer::from_str(rest).into_iter::<serde_json::Value>().next()?.ok()
        };
        let id = |key| value(key).and_then(|id| id.as_u64()).unwrap_or(0);
        let Some(serde_json::Value::String(action)) = value("action") else {
            return Err(Self::default().unknown_action());
        };
        Ok(Self { action, req_id: id("req_id"), resource: id("stmt_id"), ..Self::default() })
    }

    pub fn from_binary(mut body: Bytes) -> Result<Self> {
        let [Ok(req_id), Ok(resource), Ok(number)] = [(); 3].map(|()| body.try_get_u64_le()) else {
            return Err(too_short("the 24-byte head"));
        };
        let action = match number {
            1 => "set_tags",
            2 => "bind",
            3 => "write_raw",
            4 => "write_raw_block",
            5 => "write_raw_block_with_fields",
            6 => "binary_query",
            7 => "fetch_raw_block",
            9 => "stmt2_bind",
            10 => "validate_sql",
            11 => "stmt2_bind_exec",
            _ => "unknown",
        };
        Ok(Self {
            action: action.to_owned(),
            binary_action: Some(number),
            req_id,
            resource,
            body,
            ..Self::default()
        })
    }

    /// The `args` of a JSON request. Connectors send `null` for absent values, so optional fields must be `Option`s.
    pub fn args<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        let Envelope { args, .. } = serde_json::from_slice(&self.body).map_err(invalid_json)?;
        args.map_or_else(|| serde_json::from_str("{}").map_err(invalid_json), Ok)
    }

    /// What follows the version field of a binary request.
    pub fn versioned_body(&self) -> Result<&[u8]> {
        let mut body = &*self.body;
        match body.try_get_u16_le().map_err(|_| too_short("the version"))? {
            1 => Ok(body),
            other => Err(protocol_error(format!("unknown version of {}: version={other}", self.action))
                .hint("send a binary message of version 1")),
        }
    }

    /// The statement of a binary request.
    pub fn binary_sql(&self) -> Result<&str> {
        let mut body = self.versioned_body()?;
        let length = body.try_get_u32_le().map_err(|_| too_short("the statement's length"))?;
        let text = body.get(..length as usize).ok_or_else(|| too_short("the statement"))?;
        str::from_utf8(text).map_err(|_| {
            let valid = text.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            let error = protocol_error("the statement is not UTF-8").hint("convert the text to UTF-8");
            error.at(Place::of(valid, valid.len()))
        })
    }

    pub fn unknown_action(&self) -> Error {
        protocol_error(match self.binary_action {
            Some(number) => format!("unknown binary action {number}"),
            None if self.action.is_empty() => "request no action".to_owned(),
            None => format!("unknown action {}", self.action),
        })
    }
}

/// A text argument, unless it is missing, null or empty.
pub(super) fn given(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|text| !text.is_empty())
}

fn invalid_json(cause: serde_json::Error) -> Error {
    // The cause quotes the offending value, however long.
    protocol_error(format!("invalid JSON request: {:.200}", cause.to_string()))
        .hint(r#"send {"action":NAME,"args":{...}} with the arguments of that action"#)
}

fn too_short(field: &str) -> Error {
    protocol_error(format!("the binary message ends inside {field}"))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn fuzz_envelopes() {
        let json = br#"{"action":"fetch","args":{"req_id":18446744073709551615,"id":3,"x":[null,"\u00e9"]}}"#;
        let binary =
            [[7, 0, 6].map(u64::to_le_bytes).as_flattened(), b"\x01\0\x08\0\0\0select 1 rest"].concat();
        let request = Request::from_json(json.to_vec().into()).unwrap();
        assert_eq!((&*request.action, request.req_id, request.resource), ("fetch", u64::MAX, 3));
        assert_eq!(Request::from_binary(binary.clone().into()).unwrap().binary_sql().unwrap(), "select 1");

        for seed in 0..std::env::var("FUZZ_CASES").map_or(5_000, |cases| cases.parse().unwrap()) {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut bytes = if rng.random() { json.to_vec() } else { binary.clone() };
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..bytes.len());
                match rng.random_range(0..4) {
                    0 => bytes.truncate(at + 1),
                    1 => bytes.insert(at, rng.random()),
                    _ => bytes[at] = rng.random(),
                }
            }
            for decode in
                [Request::from_json, Request::from_binary, |bytes: Bytes| Request::from_json_excerpt(&bytes)]
            {
                let errors = match decode(bytes.clone().into()) {
                    Ok(request) => [request.args::<Ids>().err(), request.binary_sql().err()],
                    Err(error) => [Some(error), None],
                };
                assert!(errors.iter().flatten().all(|error| error.code() == Code::BadRequest), "seed={seed}");
            }
        }
    }
}
