//! `delete attributes`: sets tags of the originator's table to NULL.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{Call, Message, Scope};
use serde_json::json;

use super::attribute_events::{notify, read_scope, scope_of};
use crate::nodes::common::config::{flag, templates};
use crate::nodes::common::data::render_keys;
use crate::{Context, Node, Output, Setup, Template};

struct DeleteAttributes {
    scope: Scope,
    keys: Vec<Template>,
    notifies: bool,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(DeleteAttributes {
        scope: read_scope(setup.config)?,
        keys: templates(setup.config, "keys")?,
        notifies: flag(setup.config, "sendAttributesDeletedNotification", false)?,
    }))
}

#[async_trait]
impl Node for DeleteAttributes {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let keys = render_keys(&self.keys, &message)?;
        if keys.is_empty() {
            return Ok(Output::success(message));
        }
        let scope = scope_of(&message, self.scope)?;
        // It lists the keys without a value too, so that a retry sends the same notification.
        let notification = self.notifies.then(|| json!({"attributes": keys}).to_string());
        cx.call(Call::DeleteAttributes { originator: Arc::clone(&message.originator), scope, keys }).await?;
        if let Some(data) = notification {
            notify(&message, "ATTRIBUTES_DELETED", scope, data, cx).await?;
        }
        Ok(Output::success(message))
    }
}
