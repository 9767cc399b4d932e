//! Turns the data of a SEND_EMAIL message into a MIME message.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lettre::Message;
use lettre::address::Envelope;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::message::{Attachment, Mailbox, MultiPart, SinglePart};
use model::{Code, Error, Result};
use rules::Services;
use serde::Deserialize;

const RECIPIENTS_MAX: usize = 100;
/// The longest list of addresses.
const ADDRESSES_BYTES_MAX: usize = 32 << 10;
/// RFC 5322 allows 998 characters in a line. A longer header than this is folded.
const LINE_BYTES_MAX: usize = 900;
/// The longest display name, content id and media type, which may have no space to fold at.
const NAME_BYTES_MAX: usize = 256;
/// The text of one encoded word, whose line may have 76 characters (RFC 2047).
const WORD_BYTES_MAX: usize = 39;

/// An e-mail as it is sent.
pub(super) struct Email {
    pub(super) envelope: Envelope,
    pub(super) bytes: Vec<u8>,
}

#[derive(Deserialize)]
struct Data {
    from: Option<String>,
    to: Option<String>,
    cc: Option<String>,
    bcc: Option<String>,
    subject: Option<String>,
    body: Option<String>,
    html: Option<bool>,
    /// Data URLs by content id.
    images: Option<BTreeMap<String, String>>,
}

/// `default_from` is the sender if `data` names none.
pub(super) fn email(data: &str, default_from: &str, services: &dyn Services) -> Result<Email> {
    let email: Data = serde_json::from_str(data).map_err(|_| invalid("is not the JSON of an e-mail"))?;
    let from = email.from.as_deref().filter(|from| !from.trim().is_empty()).unwrap_or(default_from);
    let [from]: [Mailbox; 1] =
        mailboxes("from", Some(from))?.try_into().map_err(|_| invalid("needs one address in from"))?;
    let to = mailboxes("to", email.to.as_deref())?;
    let (cc, bcc) = (mailboxes("cc", email.cc.as_deref())?, mailboxes("bcc", email.bcc.as_deref())?);
    if to.is_empty() || to.len() + cc.len() + bcc.len() > RECIPIENTS_MAX {
        return Err(invalid(format_args!("needs an address in to, and at most {RECIPIENTS_MAX} recipients")));
    }
    let builder = Message::builder()
        .message_id(Some(format!("<{}@{}>", services.new_id(), from.email.domain())))
        .date(UNIX_EPOCH + Duration::from_nanos(services.now_ns().try_into().unwrap_or(0)))
        .from(from)
        .raw_header(subject(email.subject.unwrap_or_default().replace(char::is_control, " ")));
    let builder = to.into_iter().fold(builder, |builder, mailbox| builder.to(mailbox));
    let builder = cc.into_iter().fold(builder, |builder, mailbox| builder.cc(mailbox));
    let builder = bcc.into_iter().fold(builder, |builder, mailbox| builder.bcc(mailbox));
    let body = email.body.unwrap_or_default();
    let body = if email.html == Some(true) { SinglePart::html(body) } else { SinglePart::plain(body) };
    let built = match email.images.filter(|images| !images.is_empty()) {
        None => builder.singlepart(body),
        Some(images) => {
            let mut parts = MultiPart::related().singlepart(body);
            for (id, url) in images {
                let part = image(id, &url);
                parts = parts
                    .singlepart(part.ok_or_else(|| invalid("has an image that is not a base64 data URL"))?);
            }
            builder.multipart(parts)
        }
    };
    let built = built.map_err(|error| invalid(format_args!("cannot be sent: {error}")))?;
    Ok(Email { envelope: built.envelope().clone(), bytes: fold_headers(&built.formatted()) })
}

/// lettre neither breaks a long word nor protects text that looks like an encoded word. Such a subject is encoded here.
fn subject(text: String) -> HeaderValue {
    let name = HeaderName::new_from_ascii_str("Subject");
    if text.len() <= LINE_BYTES_MAX && !text.contains("=?") {
        return HeaderValue::new(name, text);
    }
    let (mut words, mut rest) = (Vec::new(), text.as_str());
    while !rest.is_empty() {
        let (word, after) = rest.split_at(rest.floor_char_boundary(WORD_BYTES_MAX));
        words.push(format!("=?utf-8?b?{}?=", STANDARD.encode(word)));
        rest = after;
    }
    HeaderValue::dangerous_new_pre_encoded(name, text, words.join("\r\n "))
}

/// lettre writes a list of addresses as one line.
fn fold_headers(message: &[u8]) -> Vec<u8> {
    let (mut folded, mut is_header) = (Vec::with_capacity(message.len()), true);
    for mut line in message.split_inclusive(|byte| *byte == b'\n') {
        is_header &= line != b"\r\n";
        while is_header
            && let Some(head) = line.get(..LINE_BYTES_MAX)
            && let Some(space) = head.iter().rposition(|byte| *byte == b' ').filter(|at| *at > 0)
        {
            let (before, after) = line.split_at(space);
            folded.extend_from_slice(before);
            folded.extend_from_slice(b"\r\n");
            line = after;
        }
        folded.extend_from_slice(line);
    }
    folded
}

/// Parses a comma-separated list, which may have empty entries.
fn mailboxes(key: &str, list: Option<&str>) -> Result<Vec<Mailbox>> {
    let list = list.unwrap_or_default().trim();
    let (mut is_quoted, mut is_escaped) = (false, false);
    let entries = list.split(|c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c == ',' && !is_quoted
    });
    let is_short = |mailbox: &Mailbox| mailbox.name.as_ref().is_none_or(|name| name.len() <= NAME_BYTES_MAX);
    let parsed = entries
        .filter(|entry| !entry.trim().is_empty())
        .map(|entry| entry.parse::<Mailbox>().ok().filter(is_short));
    let is_plain = list.len() <= ADDRESSES_BYTES_MAX && !list.contains(char::is_control);
    let mailboxes = if is_plain { parsed.collect::<Option<Vec<_>>>() } else { None };
    mailboxes.ok_or_else(|| invalid(format_args!("has an invalid address in {key}")))
}

fn image(id: String, url: &str) -> Option<SinglePart> {
    let (media_type, data) = url.strip_prefix("data:")?.split_once(";base64,")?;
    let is_name =
        |text: &str| text.len() <= NAME_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_name(&id) || !is_name(media_type) {
        return None;
    }
    Some(Attachment::new_inline(id).body(STANDARD.decode(data).ok()?, ContentType::parse(media_type).ok()?))
}

fn invalid(problem: impl Display) -> Error {
    Error::with(Code::NodeFailed, format_args!("the message {problem}"))
        .hint("check the templates of the `to email` node")
}
