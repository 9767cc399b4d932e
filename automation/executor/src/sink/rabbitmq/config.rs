//! The `clientConfiguration` of a RabbitMQ sink.

use amq_protocol::types::ShortString;
use model::Result;
use model::fields::Fields;

use super::frame::short_string;
use crate::envelope::Format;
use crate::sink::pool::Endpoint;
use crate::sink_context::Context;
use crate::template::{PayloadTemplate, Template, parse_missing};

pub(super) const ROUTING_KEY: &str = "routingKey";

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct RabbitmqConfig {
    pub(super) endpoint: Endpoint,
    pub(super) virtual_host: ShortString,
    /// Empty for the default exchange.
    pub(super) exchange: ShortString,
    pub(super) routing_key: Template,
    pub(super) headers: Vec<(ShortString, Template)>,
    /// `None` names what the body is.
    pub(super) content_type: Option<ShortString>,
    pub(super) is_persistent: bool,
    pub(super) is_mandatory: bool,
    pub(super) format: Format,
    pub(super) payload: Option<PayloadTemplate>,
    pub(super) is_missing_empty: bool,
}

impl RabbitmqConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let endpoint = Endpoint::parse(fields, context, |is_tls| if is_tls { 5671 } else { 5672 }, None)?;
        let exchange = short_text(fields, "exchange")?;
        if exchange
            .as_ref()
            .is_some_and(|name| Template::parse(name.as_str()).is_ok_and(|name| name.has_placeholders()))
        {
            return Err(fields
                .invalid("exchange", "cannot have placeholders")
                .hint("put them in routingKey"));
        }
        let text = fields.text(ROUTING_KEY)?.unwrap_or_default();
        if exchange.is_none() && text.is_empty() {
            return Err(fields
                .invalid(ROUTING_KEY, "is required without an exchange")
                .hint("set it to the name of a queue, or set exchange"));
        }
        let routing_key = Template::of_field(fields, ROUTING_KEY, &text, context)?;
        short(fields, ROUTING_KEY, routing_key.sample())?;
        let payload = PayloadTemplate::parse(fields, context)?;
        if let Some(payload) = &payload {
            short(fields, "contentType", payload.content_type.clone())?;
        }
        Ok(Self {
            endpoint,
            virtual_host: short_text(fields, "virtualHost")?.unwrap_or_else(|| "/".into()),
            exchange: exchange.unwrap_or_default(),
            routing_key,
            headers: fields.object("headers", |fields| headers(fields, context))?,
            content_type: short_text(fields, "contentType")?,
            is_persistent: fields.boolean("persistent")?.unwrap_or(true),
            is_mandatory: fields.boolean("mandatory")?.unwrap_or(true),
            format: Format::parse(fields)?,
            payload,
            is_missing_empty: parse_missing(fields)?,
        })
    }
}

fn headers(fields: &mut Fields, context: &Context<'_>) -> Result<Vec<(ShortString, Template)>> {
    let texts = fields.remaining_texts()?;
    let header = |(name, text): (String, String)| {
        if ["CC", "BCC"].contains(&name.as_str()) {
            return Err(fields.invalid(&name, "cannot be set, because RabbitMQ needs an array there"));
        }
        let template = Template::of_field(fields, &name, &text, context)?;
        let key = short_string(name.clone());
        Ok((
            key.ok_or_else(|| fields.invalid(&name, "has a name with more than 255 bytes or a NUL"))?,
            template,
        ))
    };
    texts.into_iter().map(header).collect()
}

fn short_text(fields: &mut Fields, key: &str) -> Result<Option<ShortString>> {
    fields.text(key)?.map(|text| short(fields, key, text)).transpose()
}

fn short(fields: &Fields, key: &str, text: String) -> Result<ShortString> {
    short_string(text).ok_or_else(|| fields.invalid(key, "must have at most 255 bytes and no NUL"))
}
