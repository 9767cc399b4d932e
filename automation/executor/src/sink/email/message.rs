//! The headers of a MIME message. No text that is given to this module can add a header or a recipient.

use std::fmt::Display;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lettre::Message;
use lettre::address::Envelope;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, MessageBuilder};

pub(crate) const RECIPIENTS_MAX: usize = 100;
/// The longest list of addresses.
const ADDRESSES_BYTES_MAX: usize = 32 << 10;
/// RFC 5322 allows 998 characters in a line. A longer header than this is folded.
const LINE_BYTES_MAX: usize = 900;
/// The longest display name, content id and media type, which may have no space to fold at.
pub(crate) const NAME_BYTES_MAX: usize = 256;
/// The text of one encoded word, whose line may have 76 characters (RFC 2047).
const WORD_BYTES_MAX: usize = 39;

/// An e-mail as it is sent.
pub(crate) struct Email {
    pub envelope: Envelope,
    pub bytes: Vec<u8>,
}

impl Email {
    pub(crate) fn of(message: &Message) -> Self {
        Self { envelope: message.envelope().clone(), bytes: fold_headers(&message.formatted()) }
    }
}

/// A message that still needs its recipients and its body. `id` must be unique.
pub(crate) fn builder(id: impl Display, date: SystemTime, from: Mailbox, title: &str) -> MessageBuilder {
    Message::builder()
        .message_id(Some(format!("<{id}@{}>", from.email.domain())))
        .date(date)
        .from(from)
        .raw_header(subject(title.replace(char::is_control, " ")))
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

/// Parses a comma-separated list, which may have empty entries. `None` if an address is invalid.
pub(crate) fn mailboxes(list: &str) -> Option<Vec<Mailbox>> {
    let list = list.trim();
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
    if is_plain { parsed.collect() } else { None }
}
