//! All node types: the built-in ones, and those that call other systems.

use std::sync::Arc;

use rules::{Compiler, NodeTypes};

use crate::{Settings, nodes};

/// Reads and writes the files of the chains that an executor with these settings can run.
#[must_use]
pub fn compiler(settings: &Settings) -> Arc<Compiler> {
    Arc::new(Compiler::new(node_types(settings)))
}

pub(crate) fn node_types(settings: &Settings) -> NodeTypes {
    NodeTypes::new(settings.script).with(nodes::TYPES, Arc::new(settings.clone()))
}
