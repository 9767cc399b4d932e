//! `save attributes`: stores the data as tags of the originator's table.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{Call, Message, POST_ATTRIBUTES, Reply, Scope};
use serde_json::{Map, Value};

use super::attribute_events::{notify, read_scope, scope_of};
use super::persistence::Persistence;
use crate::nodes::common::config::flag;
use crate::nodes::common::data::{self, require_type};
use crate::nodes::common::states::States;
use crate::nodes::common::storage::{stored_value, unexpected_reply};
use crate::{Context, Node, Output, Setup};

const ANNOUNCED_MAX: usize = 256;

struct SaveAttributes {
    scope: Scope,
    is_only_changes: bool,
    notifies: bool,
    persistence: Persistence,
    announced: States<Announced>,
}

/// The attributes whose stored value is known to have had its notification. Any other is announced even if it is
/// unchanged, because an earlier attempt may have ended between the write and the notification.
#[derive(Default)]
struct Announced {
    epoch: u64,
    /// Each with whether it is shared.
    keys: BTreeSet<(bool, String)>,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    Ok(Box::new(SaveAttributes {
        scope: read_scope(config)?,
        is_only_changes: flag(config, "updateAttributesOnlyOnValueChange", setup.version > 0)?,
        notifies: flag(config, "sendAttributesUpdatedNotification", false)?,
        persistence: Persistence::read(config, "attributes")?,
        announced: States::default(),
    }))
}

#[async_trait]
impl Node for SaveAttributes {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        require_type(&message, POST_ATTRIBUTES)?;
        let members = data::object(&message)?;
        if !members.is_empty() {
            let save = self.save(&message, members, cx);
            self.persistence.save(&message.originator, message.event_ns(), save).await?;
        }
        Ok(Output::success(message))
    }
}

impl SaveAttributes {
    async fn save(&self, message: &Message, mut members: Map<String, Value>, cx: &Context<'_>) -> Result<()> {
        let (scope, is_only_changes) = (scope_of(message, self.scope)?, self.is_only_changes);
        let (originator, data) = (Arc::clone(&message.originator), Arc::clone(&message.data));
        let write = cx.call(Call::SaveAttributes { originator, scope, data, is_only_changes });
        if !self.notifies || scope == Scope::Client {
            return write.await.map(drop);
        }
        let mut announced = self.announced.lock(&message.originator).await;
        let epoch = cx.services.assignment_epoch();
        if announced.epoch != epoch || announced.keys.len() > ANNOUNCED_MAX {
            *announced = Announced { epoch, keys: BTreeSet::new() };
        }
        members.retain(|_, value| !value.is_null());
        let name = |key: &String| (scope == Scope::Shared, key.clone());
        let keys = Vec::from_iter(members.keys().map(name));
        // They count as announced again only if both the write and the notification succeed.
        let known = BTreeSet::from_iter(keys.iter().filter_map(|key| announced.keys.take(key)));
        let Reply::Json(written) = write.await? else { return Err(unexpected_reply()) };
        let written = stored_value(&written)?;
        // Null stands for a rejected value.
        members.retain(|key, _| {
            written.get(key).map_or_else(|| !known.contains(&name(key)), |value| !value.is_null())
        });
        if !members.is_empty() {
            notify(message, "ATTRIBUTES_UPDATED", scope, Value::Object(members).to_string(), cx).await?;
        }
        announced.keys.extend(keys);
        Ok(())
    }
}
