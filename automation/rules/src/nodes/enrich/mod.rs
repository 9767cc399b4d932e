//! Nodes that add stored values to a message.

mod attributes;
mod delta;
mod fields;
mod related;
#[cfg(test)]
mod related_tests;
mod telemetry;
mod tenant;
#[cfg(test)]
mod tests;

use model::Result;
use model::fields::Fields;

use super::common::config::Part;
use crate::NodeType;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType {
        class: "metadata.TbGetAttributesNode",
        alias: "originator attributes",
        build: attributes::build,
    },
    NodeType {
        class: "metadata.TbGetOriginatorFieldsNode",
        alias: "originator fields",
        build: fields::build,
    },
    NodeType { class: "metadata.TbGetTelemetryNode", alias: "originator telemetry", build: telemetry::build },
    NodeType { class: "metadata.CalculateDeltaNode", alias: "calculate delta", build: delta::build },
    NodeType {
        class: "metadata.TbGetRelatedAttributeNode",
        alias: "related entity data",
        build: related::build,
    },
    NodeType {
        class: "metadata.TbGetDeviceAttrNode",
        alias: "related device attributes",
        build: attributes::build_for_related,
    },
    NodeType {
        class: "metadata.TbGetCustomerAttributeNode",
        alias: "customer attributes",
        build: related::build_for_customer,
    },
    NodeType { class: "metadata.TbGetTenantDetailsNode", alias: "tenant details", build: tenant::build },
];

fn fetch_to(config: &mut Fields) -> Result<Part> {
    Ok(Part::read(config, "fetchTo", "fetchToData", Part::Data)?.unwrap_or(Part::Metadata))
}
