//! The registry of node types.

use std::fmt;
use std::sync::Arc;

use model::fields::Fields;
use model::{Code, Error, Result};

use crate::context::NodeInfo;
use crate::node::{Node, NodeType, Setup};
use crate::script_settings::ScriptSettings;

/// The start of ThingsBoard's class names.
pub(crate) const CLASS_PREFIX: &str = "org.thingsboard.rule.engine.";

type Build = Arc<dyn Fn(&mut Setup<'_>) -> Result<Box<dyn Node>> + Send + Sync>;

/// The node types that chains may use.
#[derive(Clone)]
pub struct NodeTypes {
    types: Vec<Registered>,
    scripts: ScriptSettings,
    checks_scripts: bool,
}

#[derive(Clone)]
struct Registered {
    class: &'static str,
    alias: &'static str,
    build: Build,
}

impl NodeTypes {
    /// The built-in types.
    #[must_use]
    pub fn new(scripts: ScriptSettings) -> Self {
        crate::nodes::TYPES
            .into_iter()
            .fold(Self { types: Vec::new(), scripts, checks_scripts: true }, |all, types| all.with(types, ()))
    }

    /// Adds types whose nodes are built from `environment`.
    #[must_use]
    pub fn with<E: Send + Sync + 'static>(mut self, types: &[NodeType<E>], environment: E) -> Self {
        let environment = Arc::new(environment);
        for &NodeType { class, alias, build } in types {
            let environment = Arc::clone(&environment);
            let build: Build = Arc::new(move |setup| build(setup, &environment));
            self.types.push(Registered { class, alias, build });
        }
        self
    }

    /// For chains whose import has checked the scripts. Loading them needs no script process, so it cannot fail for lack of one.
    pub(crate) fn for_stored_chains(&self) -> Self {
        Self { checks_scripts: false, ..self.clone() }
    }

    pub(crate) const fn scripts(&self) -> &ScriptSettings {
        &self.scripts
    }

    /// Whether nodes of this type may hold secrets. The built-in ones do not, since they call no other system.
    pub(crate) fn has_secrets(&self, kind: &str) -> bool {
        let class = self.class(kind);
        !crate::nodes::TYPES.into_iter().flatten().any(|built_in| built_in.class == class)
    }

    /// The class name without its prefix, or `kind` itself if the type is unknown.
    pub(crate) fn class<'a>(&self, kind: &'a str) -> &'a str {
        self.find(kind).map_or(kind, |found| found.class)
    }

    /// Builds a node. `kind` is an alias, or a class name with or without its prefix.
    pub(crate) fn build(
        &self,
        kind: &str,
        info: &NodeInfo,
        config: &mut Fields,
        version: u32,
    ) -> Result<Box<dyn Node>> {
        let found = self.find(kind).ok_or_else(|| Error::of(Code::NodeUnsupported))?;
        (found.build)(&mut Setup {
            info,
            config,
            version,
            scripts: &self.scripts,
            checks_scripts: self.checks_scripts,
        })
    }

    fn find(&self, kind: &str) -> Option<&Registered> {
        let class = kind.strip_prefix(CLASS_PREFIX).unwrap_or(kind);
        self.types.iter().find(|known| known.class == class || known.alias.eq_ignore_ascii_case(kind))
    }
}

impl fmt::Debug for NodeTypes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.types.iter().map(|known| known.alias)).finish()
    }
}
