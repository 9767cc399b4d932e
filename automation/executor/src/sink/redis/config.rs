//! The `clientConfiguration` of a Redis sink.

use model::Result;
use model::fields::Fields;

use crate::envelope::Format;
use crate::sink::pool::Endpoint;
use crate::sink_context::Context;
use crate::template::{PayloadTemplate, Template, parse_missing};

/// The user that `requirepass` sets the password of.
pub(super) const DEFAULT_USER: &str = "default";

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct RedisConfig {
    pub(in crate::sink) endpoint: Endpoint,
    pub(super) database: u32,
    pub(super) mode: Mode,
    /// The stream's key, or the channel.
    pub(super) name: Template,
    pub(super) format: Format,
    pub(super) payload: Option<PayloadTemplate>,
    pub(super) is_missing_empty: bool,
}

#[derive(Clone)]
pub(super) enum Mode {
    /// XADD, with the message as the value of `field`.
    Stream { field: String, length_max: Option<u32> },
    /// PUBLISH
    Channel { requires_subscriber: bool },
}

impl RedisConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let endpoint = Endpoint::parse(fields, context, |_| 6379, Some(DEFAULT_USER))?;
        let field = fields.text("field")?.unwrap_or_else(|| "data".to_owned());
        let length_max = fields.integer("maxLen", 0..=u32::MAX)?.filter(|length| *length > 0);
        let requires_subscriber = fields.boolean("requireSubscriber")?.unwrap_or(false);
        let (mode, name) = match (fields.text("stream")?, fields.text("channel")?) {
            (Some(_), Some(_)) => return Err(fields.invalid("channel", "cannot be set together with stream")),
            (None, None) => return Err(fields.invalid("stream", "is required, or else channel")),
            (Some(name), None) => {
                if requires_subscriber {
                    fields.warn("requireSubscriber", "has no effect on a stream");
                }
                (Mode::Stream { field, length_max }, name)
            }
            (None, Some(name)) => {
                if length_max.is_some() {
                    fields.warn("maxLen", "has no effect on a channel");
                }
                (Mode::Channel { requires_subscriber }, name)
            }
        };
        Ok(Self {
            endpoint,
            database: fields.integer("database", 0..=i32::MAX.unsigned_abs())?.unwrap_or(0),
            name: Template::of_field(fields, mode.key(), &name, context)?,
            mode,
            format: Format::parse(fields)?,
            payload: PayloadTemplate::parse(fields, context)?,
            is_missing_empty: parse_missing(fields)?,
        })
    }
}

impl Mode {
    /// The member that holds the name.
    pub(super) const fn key(&self) -> &'static str {
        match self {
            Self::Stream { .. } => "stream",
            Self::Channel { .. } => "channel",
        }
    }
}
