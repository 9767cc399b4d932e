//! The `payloadTemplate` of the sinks that write to brokers.

use model::Result;
use model::fields::Fields;
use model::integration::PAYLOAD_TEMPLATE;

use super::{BodyTemplate, Scope, Template};
use crate::sink_context::Context;

/// Replaces the envelope. It has no `Debug`, because its text may be a secret.
#[derive(Clone)]
pub(crate) struct PayloadTemplate {
    body: BodyTemplate,
    /// What its values are escaped for.
    pub content_type: String,
}

impl PayloadTemplate {
    /// Reads `payloadTemplate`. Only if that is set, it also reads `contentType`.
    pub(crate) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Option<Self>> {
        let Some(text) = fields.text(PAYLOAD_TEMPLATE)?.filter(|text| !text.trim().is_empty()) else {
            return Ok(None);
        };
        let content_type = fields.text("contentType")?.unwrap_or_else(|| "application/json".to_owned());
        let template = Template::of_field(fields, PAYLOAD_TEMPLATE, &text, context)?;
        let body = BodyTemplate::new(template, &content_type).map_err(|problem| {
            fields
                .invalid(PAYLOAD_TEMPLATE, problem)
                .hint("correct the template, or set contentType to its type: JSON, a form, XML or text/plain")
        })?;
        Ok(Some(Self { body, content_type }))
    }

    /// Appends the payload to `out`, or nothing after an error.
    pub(crate) fn write(&self, scope: &Scope<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(self.body.render(&PAYLOAD_TEMPLATE, scope)?.as_bytes());
        Ok(())
    }
}
