//! Nodes that write to tables or talk to devices.

mod attribute_events;
mod delete_attributes;
mod geofencing;
mod math;
mod pass_on;
mod persistence;
mod rpc_reply;
mod rpc_request;
mod save_attributes;
mod save_telemetry;
#[cfg(test)]
mod tests;

use crate::NodeType;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType {
        class: "telemetry.TbMsgTimeseriesNode",
        alias: "save time series",
        build: save_telemetry::build,
    },
    NodeType {
        class: "telemetry.TbMsgAttributesNode",
        alias: "save attributes",
        build: save_attributes::build,
    },
    NodeType {
        class: "telemetry.TbMsgDeleteAttributesNode",
        alias: "delete attributes",
        build: delete_attributes::build,
    },
    NodeType { class: "math.TbMathNode", alias: "math function", build: math::build },
    NodeType {
        class: "geo.TbGpsGeofencingActionNode",
        alias: "gps geofencing events",
        build: geofencing::build,
    },
    NodeType { class: "rpc.TbSendRPCRequestNode", alias: "rpc call request", build: rpc_request::build },
    NodeType { class: "rpc.TbSendRPCReplyNode", alias: "rpc call reply", build: rpc_reply::build },
    NodeType {
        class: "profile.TbDeviceProfileNode",
        alias: "device profile",
        build: pass_on::device_profile,
    },
    NodeType {
        class: "telemetry.TbCalculatedFieldsNode",
        alias: "calculated fields",
        build: pass_on::calculated_fields,
    },
    NodeType {
        class: "transaction.TbSynchronizationBeginNode",
        alias: "synchronization start",
        build: pass_on::synchronization,
    },
    NodeType {
        class: "transaction.TbSynchronizationEndNode",
        alias: "synchronization end",
        build: pass_on::synchronization,
    },
];
