//! The nodes that need nothing but [`Services`](crate::Services).

mod action;
mod alarm;
mod common;
mod enrich;
mod filter;
pub(crate) mod flow;
mod scripted;
mod timed;
mod transform;

pub(crate) use self::timed::generator;
use crate::node::NodeType;

/// The types of each module.
pub(crate) const TYPES: [&[NodeType]; 8] = [
    action::TYPES,
    alarm::TYPES,
    enrich::TYPES,
    filter::TYPES,
    flow::TYPES,
    scripted::TYPES,
    timed::TYPES,
    transform::TYPES,
];
