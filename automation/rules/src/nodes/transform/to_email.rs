//! `to email`: makes the message that a `send email` node sends.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;
use model::template::Piece;
use serde_json::{Map, Value};

use crate::nodes::common::config::required_template;
use crate::nodes::common::data::{self, failed, into_text};
use crate::{Context, Node, Output, Setup, Template};

struct ToEmail {
    /// Each with its key in the result.
    addresses: [(&'static str, Option<Template>); 4],
    subject: Template,
    body: Template,
    /// The body is HTML if this gives `true`.
    is_html: Template,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let addresses = [
        ("from", Some(required_template(config, "fromTemplate")?)),
        ("to", Some(required_template(config, "toTemplate")?)),
        ("cc", Template::read(config, "ccTemplate")?),
        ("bcc", Template::read(config, "bccTemplate")?),
    ];
    let mut free_text =
        |key| config.text(key).map(|text| Template::of_free_text(key, &text.unwrap_or_default()));
    let (subject, body) = (free_text("subjectTemplate")?, free_text("bodyTemplate")?);
    let dynamic = free_text("isHtmlTemplate")?;
    let key = "mailBodyType";
    let is_html = match config.value(key).map(into_text).unwrap_or_default().as_str() {
        "dynamic" => dynamic,
        fixed @ ("" | "true" | "false") => Template::of_free_text(key, fixed),
        _ => return Err(config.invalid(key, "must be true, false or dynamic")),
    };
    Ok(Box::new(ToEmail { addresses, subject, body, is_html }))
}

#[async_trait]
impl Node for ToEmail {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let mut email = Map::new();
        for (key, template) in &self.addresses {
            let text = template.as_ref().map(|template| address(template, &message)).transpose()?;
            email.insert((*key).to_owned(), text.into());
        }
        let subject = self.subject.render_text(&message)?.replace(char::is_control, " ");
        email.insert("subject".to_owned(), subject.into());
        let is_html = self.is_html.render_text(&message)?.eq_ignore_ascii_case("true");
        let body = if is_html { self.body.render_html(&message) } else { self.body.render_text(&message) };
        email.insert("body".to_owned(), body?.into());
        email.insert("html".to_owned(), is_html.into());
        if let Some(json) = message.metadata.get("images").filter(|json| !json.is_empty()) {
            let images = json.parse().ok().filter(Value::is_object);
            email.insert(
                "images".to_owned(),
                images.ok_or_else(|| failed("metadata.images must be a JSON object"))?,
            );
        }
        Ok(Output::success(Message { kind: "SEND_EMAIL".into(), ..data::with_object(message, email) }))
    }

    fn is_pure(&self) -> bool {
        true
    }
}

/// Where a placeholder stands in a list of addresses.
enum Place {
    /// It is a whole entry, and may give several addresses.
    Entry,
    /// In a quoted name.
    Quoted,
    /// It is a part of an address or a name.
    Part,
}

/// The place of each placeholder.
fn places(pieces: &[Piece]) -> Vec<Place> {
    let (mut places, mut is_entry_empty, mut is_quoted, mut is_escaped) = (Vec::new(), true, false, false);
    let mut rest = pieces.iter();
    while let Some(piece) = rest.next() {
        let Piece::Literal(text) = piece else {
            let ends_entry = match rest.as_slice() {
                [] => true,
                [Piece::Literal(last)] if last.trim().is_empty() => true,
                [Piece::Literal(next), ..] => next.trim_start().starts_with(','),
                _ => false,
            };
            places.push(match (is_entry_empty && ends_entry, is_quoted && !is_escaped) {
                (true, _) => Place::Entry,
                (_, true) => Place::Quoted,
                _ => Place::Part,
            });
            is_entry_empty = false;
            continue;
        };
        for c in text.chars() {
            is_quoted ^= c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_entry_empty = (c == ',' && !is_quoted) || (is_entry_empty && c.is_whitespace());
        }
    }
    places
}

fn address(template: &Template, message: &Message) -> Result<String> {
    let mut places = places(template.pieces()).into_iter();
    let text = template.render_with(message, |_, value, text| {
        match places.next() {
            Some(Place::Entry) => text.push_str(value),
            Some(Place::Quoted) => text.push_str(&value.replace('\\', r"\\").replace('"', "\\\"")),
            _ if value.contains([',', ';', '<', '>', '"', '\\']) => {
                return Err("has a value with a comma, semicolon, quote, backslash or angle bracket");
            }
            _ => text.push_str(value),
        }
        Ok(())
    })?;
    if text.contains(char::is_control) {
        return Err(template.unusable("has a control character"));
    }
    Ok(text)
}
