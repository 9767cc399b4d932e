//! `message type switch`: the relation is the label of the message's type.

use async_trait::async_trait;
use model::Result;
use model::rules::{Message, POST_ATTRIBUTES, POST_TELEMETRY};

use crate::{Context, Node, Output, Setup};

struct TypeSwitch;

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    setup.config.ignore(&["version"]);
    Ok(Box::new(TypeSwitch))
}

#[async_trait]
impl Node for TypeSwitch {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let relation = label(&message.kind);
        Ok(Output::Next(message, relation.into()))
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn checks_type(&self) -> bool {
        true
    }
}

fn label(kind: &str) -> &'static str {
    match kind {
        POST_TELEMETRY => "Post telemetry",
        POST_ATTRIBUTES => "Post attributes",
        "ACTIVITY_EVENT" => "Activity Event",
        "INACTIVITY_EVENT" => "Inactivity Event",
        "CONNECT_EVENT" => "Connect Event",
        "DISCONNECT_EVENT" => "Disconnect Event",
        "ENTITY_CREATED" => "Entity Created",
        "ENTITY_UPDATED" => "Entity Updated",
        "ENTITY_DELETED" => "Entity Deleted",
        "ENTITY_ASSIGNED" => "Entity Assigned",
        "ENTITY_UNASSIGNED" => "Entity Unassigned",
        "ENTITY_ASSIGNED_FROM_TENANT" => "Entity Assigned From Tenant",
        "ENTITY_ASSIGNED_TO_TENANT" => "Entity Assigned To Tenant",
        "ATTRIBUTES_UPDATED" => "Attributes Updated",
        "ATTRIBUTES_DELETED" => "Attributes Deleted",
        "TIMESERIES_UPDATED" => "Timeseries Updated",
        "TIMESERIES_DELETED" => "Timeseries Deleted",
        "ALARM" => "Alarm",
        "ALARM_CREATED" => "Alarm Created",
        "ALARM_UPDATED" => "Alarm Updated",
        "ALARM_SEVERITY_UPDATED" => "Alarm Severity Updated",
        "ALARM_ACK" => "Alarm Acknowledged",
        "ALARM_CLEAR" => "Alarm Cleared",
        "ALARM_ASSIGNED" => "Alarm Assigned",
        "ALARM_UNASSIGNED" => "Alarm Unassigned",
        "COMMENT_CREATED" => "Comment Created",
        "COMMENT_UPDATED" => "Comment Updated",
        "TO_SERVER_RPC_REQUEST" => "RPC Request from Device",
        "RPC_CALL_FROM_SERVER_TO_DEVICE" => "RPC Request to Device",
        "RPC_QUEUED" => "RPC Queued",
        "RPC_SENT" => "RPC Sent",
        "RPC_DELIVERED" => "RPC Delivered",
        "RPC_SUCCESSFUL" => "RPC Successful",
        "RPC_TIMEOUT" => "RPC Timeout",
        "RPC_EXPIRED" => "RPC Expired",
        "RPC_FAILED" => "RPC Failed",
        "RPC_DELETED" => "RPC Deleted",
        "RELATION_ADD_OR_UPDATE" => "Relation Added or Updated",
        "RELATION_DELETED" => "Relation Deleted",
        "RELATIONS_DELETED" => "All Relations Deleted",
        "REST_API_REQUEST" => "REST API request",
        _ => "Other",
    }
}
