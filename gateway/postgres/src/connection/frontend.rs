//! Decodes what a client sends.
//!
//! pgwire's decoders accept 1 GiB, replace invalid UTF-8, read an unterminated string as empty and any negative length as
//! NULL, and ignore trailing bytes. So a message reaches them only after its length and layout are checked.

use bytes::{Buf as _, Bytes, BytesMut};
use pgwire::messages::copy::CopyFail;
use pgwire::messages::extendedquery::{Bind, Close, Describe, Execute, Parse};
use pgwire::messages::simplequery::Query;
use pgwire::messages::{DecodeContext, Message};

use super::failure::{Failure, Handled};

/// The type byte and the length.
const HEADER_BYTES: usize = 5;
/// The largest value of the setting maxSQLLength, and room for the other fields.
const LARGE_BYTES_MAX: usize = 65 << 20;
/// PostgreSQL's limit for messages without SQL or values, and for all before the login.
const SMALL_BYTES_MAX: usize = 10_000;
/// CopyData is passed on as it arrives, so it can be as long as in PostgreSQL.
const COPY_BYTES_MAX: usize = (1 << 30) - 2;

const CANCEL_REQUEST: [u16; 2] = [1234, 5678];
const SSL_REQUEST: [u16; 2] = [1234, 5679];
const GSS_REQUEST: [u16; 2] = [1234, 5680];

/// A message that opens a connection.
#[derive(Debug, PartialEq)]
pub(super) enum Opening {
    Ssl,
    Gss,
    Cancel { pid: i32, secret: i32 },
    Startup { minor_version: u16, parameters: Vec<(String, String)> },
}

/// A message after the login.
#[derive(Debug, PartialEq)]
pub(super) enum Request {
    Query(Query),
    Parse(Parse),
    Bind(Bind),
    Describe(Describe),
    Execute(Execute),
    Close(Close),
    Flush,
    Sync,
    Terminate,
    /// The payloads of consecutive messages, cut anywhere.
    CopyData(Bytes),
    CopyDone,
    CopyFail(CopyFail),
    FunctionCall,
    /// A well-formed message with text that is not UTF-8.
    NotUtf8 {
        is_query: bool,
    },
}

/// What the front of the input holds.
#[derive(Debug, PartialEq)]
pub(super) enum Decoded {
    Request(Request),
    /// The start of a message that has so many bytes, or 0 if that is not known yet.
    Partial(usize),
}

/// Takes the first message of a connection from `input`, once it is complete.
pub(super) fn opening(input: &mut BytesMut) -> Handled<Option<Opening>> {
    let Ok(length) = input.as_ref().try_get_u32().map(|length| length as usize) else { return Ok(None) };
    if !(8..=SMALL_BYTES_MAX).contains(&length) {
        return Err(Failure::protocol(format!("invalid length of the startup message: {length} bytes")));
    }
    if input.len() < length {
        return Ok(None);
    }
    let mut body = input.split_to(length).split_off(4);
    Ok(Some(match [body.get_u16(), body.get_u16()] {
        SSL_REQUEST if body.is_empty() => Opening::Ssl,
        GSS_REQUEST if body.is_empty() => Opening::Gss,
        CANCEL_REQUEST if body.len() == 8 => Opening::Cancel { pid: body.get_i32(), secret: body.get_i32() },
        [3, minor_version] => {
            let parameters = pairs(&body).ok_or_else(|| Failure::protocol("malformed startup message"))?;
            Opening::Startup { minor_version, parameters }
        }
        [major, minor] => return Err(Failure::protocol(format!("unsupported protocol {major}.{minor}"))),
    }))
}

fn pairs(mut body: &[u8]) -> Option<Vec<(String, String)>> {
    let mut pairs = Vec::new();
    loop {
        let name = str::from_utf8(string(&mut body)?).ok()?;
        if name.is_empty() {
            return body.is_empty().then_some(pairs);
        }
        // An application's name may be in the encoding of its machine.
        pairs.push((name.to_owned(), String::from_utf8_lossy(string(&mut body)?).into_owned()));
    }
}

/// Takes a PasswordMessage from `input`, once it is complete.
pub(super) fn password(input: &mut BytesMut) -> Handled<Option<Vec<u8>>> {
    let Some((kind, length)) = header(input) else { return Ok(None) };
    match kind {
        b'p' => {}
        b'X' => return Err(Failure::Closed),
        _ => return Err(Failure::protocol(format!("expected a password, got message type {kind:#04x}"))),
    }
    let body_bytes = body_bytes(kind, length, SMALL_BYTES_MAX)?;
    let Some(mut body) = input.get(HEADER_BYTES..HEADER_BYTES + body_bytes) else { return Ok(None) };
    let password = string(&mut body).filter(|_| body.is_empty()).ok_or_else(|| malformed(kind))?.to_vec();
    input.advance(HEADER_BYTES + body_bytes);
    Ok(Some(password))
}

/// Splits the input after the login into requests.
#[derive(Default)]
pub(super) struct Decoder {
    /// What has not arrived of the current CopyData.
    copy_bytes_left: usize,
}

impl Decoder {
    /// Takes the next request from `input`.
    pub fn next(&mut self, input: &mut BytesMut) -> Handled<Decoded> {
        let data = self.copy_data(input)?;
        if !data.is_empty() {
            return Ok(Decoded::Request(Request::CopyData(data)));
        }
        let Some((kind, length)) = header(input) else { return Ok(Decoded::Partial(0)) };
        let (layout, bytes_max) = layout(kind)?;
        let body_bytes = body_bytes(kind, length, bytes_max)?;
        let Some(body) = input.get(HEADER_BYTES..HEADER_BYTES + body_bytes) else {
            return Ok(Decoded::Partial(HEADER_BYTES + body_bytes));
        };
        let request = match is_utf8(layout, body).ok_or_else(|| malformed(kind))? {
            // A copy, so that the values of a portal do not keep the whole input buffer.
            true => decode(kind, &mut BytesMut::from(body))?,
            false => Request::NotUtf8 { is_query: kind == b'Q' },
        };
        input.advance(HEADER_BYTES + body_bytes);
        Ok(Decoded::Request(request))
    }

    /// Joins all CopyData at the front of the input, because some clients send a message for each row.
    fn copy_data(&mut self, input: &mut BytesMut) -> Handled<Bytes> {
        let mut data = Vec::new();
        loop {
            let count = self.copy_bytes_left.min(input.len());
            data.extend_from_slice(&input[..count]);
            input.advance(count);
            self.copy_bytes_left -= count;
            let Some((kind @ b'd', length)) = header(input) else { return Ok(data.into()) };
            self.copy_bytes_left = body_bytes(kind, length, COPY_BYTES_MAX)?;
            input.advance(HEADER_BYTES);
            data.reserve(input.len());
        }
    }
}

fn header(mut input: &[u8]) -> Option<(u8, u32)> {
    Some((input.try_get_u8().ok()?, input.try_get_u32().ok()?))
}

/// A message's length counts its own four bytes.
fn body_bytes(kind: u8, length: u32, bytes_max: usize) -> Handled<usize> {
    (length as usize).checked_sub(4).filter(|bytes| *bytes <= bytes_max).ok_or_else(|| {
        let kind = char::from(kind);
        Failure::protocol(format!(
            "invalid length of message {kind}: {length} bytes, the limit is {bytes_max}"
        ))
    })
}

fn malformed(kind: u8) -> Failure {
    Failure::protocol(format!("malformed message {}", char::from(kind)))
}

/// A field of a message.
#[derive(Clone, Copy)]
enum Field {
    /// UTF-8 that ends with NUL.
    Text,
    /// `S` for a statement, or `P` for a portal.
    Target,
    Int32,
    /// A count, and as many items of so many bytes.
    List(usize),
    /// A count, and as many values, each with its length or -1.
    Values,
}

/// The fields of a type of message, and its longest body.
fn layout(kind: u8) -> Handled<(&'static [Field], usize)> {
    use Field::{Int32, List, Target, Text, Values};
    Ok(match kind {
        b'Q' => (&[Text], LARGE_BYTES_MAX),
        b'P' => (&[Text, Text, List(4)], LARGE_BYTES_MAX),
        b'B' => (&[Text, Text, List(2), Values, List(2)], LARGE_BYTES_MAX),
        b'D' | b'C' => (&[Target, Text], SMALL_BYTES_MAX),
        b'E' => (&[Text, Int32], SMALL_BYTES_MAX),
        b'f' => (&[Text], SMALL_BYTES_MAX),
        b'H' | b'S' | b'X' | b'c' => (&[], 0),
        // The last two bytes are the format of the result.
        b'F' => (&[Int32, List(2), Values, List(0)], SMALL_BYTES_MAX),
        _ => return Err(Failure::protocol(format!("invalid message type {kind:#04x}"))),
    })
}

/// Whether all texts are UTF-8. `None` unless `body` has exactly these fields.
fn is_utf8(layout: &[Field], mut body: &[u8]) -> Option<bool> {
    let mut is_utf8 = true;
    for field in layout {
        match *field {
            Field::Text => is_utf8 &= str::from_utf8(string(&mut body)?).is_ok(),
            Field::Target => body = body.strip_prefix(b"S").or(body.strip_prefix(b"P"))?,
            Field::Int32 => body = body.get(4..)?,
            Field::List(item_bytes) => {
                let count = usize::from(body.try_get_u16().ok()?);
                body = body.get(count * item_bytes..)?;
            }
            Field::Values => {
                for _ in 0..body.try_get_u16().ok()? {
                    let length = body.try_get_i32().ok()?;
                    body = if length == -1 { body } else { body.get(usize::try_from(length).ok()?..)? };
                }
            }
        }
    }
    body.is_empty().then_some(is_utf8)
}

fn string<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (text, rest) = body.split_at(memchr::memchr(0, body)?);
    *body = rest.get(1..)?;
    Some(text)
}

fn decode(kind: u8, body: &mut BytesMut) -> Handled<Request> {
    let (length, context) = (body.len() + 4, &DecodeContext::default());
    let request = match kind {
        b'Q' => Query::decode_body(body, length, context).map(Request::Query),
        b'P' => Parse::decode_body(body, length, context).map(Request::Parse),
        b'B' => Bind::decode_body(body, length, context).map(Request::Bind),
        b'D' => Describe::decode_body(body, length, context).map(Request::Describe),
        b'E' => Execute::decode_body(body, length, context).map(Request::Execute),
        b'C' => Close::decode_body(body, length, context).map(Request::Close),
        b'f' => CopyFail::decode_body(body, length, context).map(Request::CopyFail),
        b'H' => Ok(Request::Flush),
        b'S' => Ok(Request::Sync),
        b'X' => Ok(Request::Terminate),
        b'c' => Ok(Request::CopyDone),
        _ => Ok(Request::FunctionCall),
    };
    request.map_err(|_| malformed(kind))
}

#[cfg(test)]
mod tests;
