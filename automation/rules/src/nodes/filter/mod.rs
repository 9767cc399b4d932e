//! Nodes that choose a relation and leave the message unchanged.

mod entity_filter;
mod entity_switch;
mod fields_presence;
mod geofencing;
mod profile_switch;
#[cfg(test)]
mod tests;
mod type_filter;
mod type_switch;

use crate::NodeType;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType { class: "filter.TbMsgTypeFilterNode", alias: "message type filter", build: type_filter::build },
    NodeType { class: "filter.TbMsgTypeSwitchNode", alias: "message type switch", build: type_switch::build },
    NodeType {
        class: "filter.TbCheckMessageNode",
        alias: "check fields presence",
        build: fields_presence::build,
    },
    NodeType {
        class: "filter.TbOriginatorTypeFilterNode",
        alias: "entity type filter",
        build: entity_filter::build,
    },
    NodeType {
        class: "filter.TbOriginatorTypeSwitchNode",
        alias: "entity type switch",
        build: entity_switch::build,
    },
    NodeType {
        class: "filter.TbDeviceTypeSwitchNode",
        alias: "device profile switch",
        build: profile_switch::build,
    },
    NodeType {
        class: "geo.TbGpsGeofencingFilterNode",
        alias: "gps geofencing filter",
        build: geofencing::build,
    },
];
