//! What the nodes that save and delete attributes share: the scope, and the message about a change.

use model::Result;
use model::fields::Fields;
use model::rules::{Call, MAIN, Message, Queued, Route, Scope};

use crate::Context;
use crate::nodes::common::config::{SCOPES, scope_name};
use crate::nodes::common::data::failed;

pub(super) fn read_scope(config: &mut Fields) -> Result<Scope> {
    // A device that subscribes to its shared attributes gets every change.
    config.ignore(&["notifyDevice"]);
    Ok(config.choice("scope", &SCOPES)?.unwrap_or(Scope::Server))
}

/// The metadata `scope`, or else `default`.
pub(super) fn scope_of(message: &Message, default: Scope) -> Result<Scope> {
    let Some(name) = message.metadata.get("scope").filter(|name| !name.is_empty()) else {
        return Ok(default);
    };
    let found = SCOPES.iter().find(|(known, _)| *known == name).map(|(_, scope)| *scope);
    found.ok_or_else(|| failed("metadata.scope must be CLIENT_SCOPE, SHARED_SCOPE or SERVER_SCOPE"))
}

/// Sends a message of type `kind` to Main's root chain. It inherits the count of executed nodes, so that a loop ends.
pub(super) async fn notify(
    cause: &Message,
    kind: &str,
    scope: Scope,
    data: String,
    cx: &Context<'_>,
) -> Result<()> {
    let mut message =
        Message { id: cx.services.new_id(), kind: kind.into(), ..cause.clone().with_data(data) };
    message.metadata.set("scope", scope_name(scope));
    let queued = Box::new(Queued { message, route: Route { executions: cx.executions, ..Route::default() } });
    cx.call(Call::Enqueue { queue: MAIN.to_owned(), queued }).await.map(drop)
}
