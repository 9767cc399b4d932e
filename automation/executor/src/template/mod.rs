//! Text with placeholders: `${key}` for metadata and the message's origin, and `$[field]` for the payload.

mod body;
mod payload;
mod render;
#[cfg(test)]
mod tests;

use model::Result;
use model::fields::Fields;
pub(crate) use model::template::Piece;
use model::template::topic_level;
use percent_encoding::{AsciiSet, utf8_percent_encode};

pub(crate) use self::body::BodyTemplate;
pub(crate) use self::payload::PayloadTemplate;
pub(crate) use self::render::{Renderer, Scope, parse_missing};
use crate::envelope::INTEGRATION_NAME;
use crate::sink_context::Context;

/// A parsed template. It has no `Debug`, because its text may be a secret.
#[derive(Clone)]
pub(crate) struct Template(Vec<Piece>);

impl Template {
    /// The error continues a sentence that starts with the template's key.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        model::template::parse(text).map(Self)
    }

    /// Parses and [checks](Self::check) `text`, which is the value of the member `key`.
    pub(crate) fn of_field(
        fields: &mut Fields,
        key: &str,
        text: &str,
        context: &Context<'_>,
    ) -> Result<Self> {
        let template = Self::parse(text).map_err(|problem| fields.invalid(key, problem))?;
        template.check(fields, key, context)?;
        Ok(template)
    }

    /// Refuses placeholders that the source cannot supply, and warns about unknown variables.
    pub(crate) fn check(&self, fields: &mut Fields, key: &str, context: &Context<'_>) -> Result<()> {
        for piece in &self.0 {
            match piece {
                Piece::Field(path) if path != "*" && context.delivery.is_per_block => {
                    return Err(fields
                        .invalid(key, "cannot use $[field] if granularity is block")
                        .hint("remove the placeholder, or set granularity to row"));
                }
                Piece::Variable(name) if !is_known(name, context) => {
                    fields.warn(key, format_args!("uses ${{{name}}}, which is missing from metadata"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.0
    }

    /// Percent-encodes the text around the placeholders.
    pub(crate) fn encode_literals(mut self, encoded: &'static AsciiSet) -> Self {
        for piece in &mut self.0 {
            if let Piece::Literal(text) = piece {
                *text = utf8_percent_encode(text, encoded).to_string();
            }
        }
        self
    }

    /// The text with a letter for each placeholder, to validate the rest.
    pub(crate) fn sample(&self) -> String {
        self.0
            .iter()
            .map(|piece| if let Piece::Literal(text) = piece { text.as_str() } else { "x" })
            .collect()
    }

    pub(crate) fn has_placeholders(&self) -> bool {
        self.0.iter().any(|piece| !matches!(piece, Piece::Literal(_)))
    }

    /// Whether the messages of one pack can give different results.
    pub(crate) fn varies_in_pack(&self, context: &Context<'_>) -> bool {
        self.0.iter().any(|piece| match piece {
            Piece::Literal(_) => false,
            Piece::Variable(name) if context.is_mqtt_source() => is_mqtt_variable(name),
            Piece::Variable(name) => name == "stable" || name == "table",
            Piece::Field(_) => true,
        })
    }
}

fn is_known(name: &str, context: &Context<'_>) -> bool {
    let is_origin = if context.is_mqtt_source() {
        is_mqtt_variable(name)
    } else {
        ["topic", "db", "stable", "table"].contains(&name)
    };
    is_origin || ["*", INTEGRATION_NAME].contains(&name) || context.metadata.contains_key(name)
}

fn is_mqtt_variable(name: &str) -> bool {
    ["topic", "clientId"].contains(&name) || topic_level(name).is_some()
}
