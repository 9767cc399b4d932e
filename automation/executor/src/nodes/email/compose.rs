//! Turns the data of a SEND_EMAIL message into a MIME message.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lettre::message::header::ContentType;
use lettre::message::{Attachment, Mailbox, MultiPart, SinglePart};
use model::{Code, Error, Result};
use rules::Services;
use serde::Deserialize;

use crate::sink::email::message::{self, Email, NAME_BYTES_MAX, RECIPIENTS_MAX};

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
    let date = UNIX_EPOCH + Duration::from_nanos(services.now_ns().try_into().unwrap_or(0));
    let builder = message::builder(services.new_id(), date, from, &email.subject.unwrap_or_default());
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
    built.map(|built| Email::of(&built)).map_err(|error| invalid(format_args!("cannot be sent: {error}")))
}

fn mailboxes(key: &str, list: Option<&str>) -> Result<Vec<Mailbox>> {
    message::mailboxes(list.unwrap_or_default())
        .ok_or_else(|| invalid(format_args!("has an invalid address in {key}")))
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
