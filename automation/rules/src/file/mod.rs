//! Imports and exports ThingsBoard's rule chain files.
//!
//! A chain is stored in the shape of a single export. Its nodes stay as they came, in any configuration version.

mod build;
mod debug;
mod definition;
mod foreign;
mod guess;
mod import;
mod limits;
mod links;
#[cfg(test)]
mod links_tests;
mod references;
mod shapes;
#[cfg(test)]
mod tests;

use model::rules::{CHAIN_LEVEL_KEY, Chain, ChainCompiler, Import, Imported, MAIN, NodeId, RuleCatalog};
use model::{Error, Result, secrets};
use serde_json::{Map, Value, json};

pub(crate) use self::build::build_node;
pub(crate) use self::debug::DebugSettings;
pub(crate) use self::definition::Definition;
use self::shapes::Document;
pub use self::shapes::join_files;
use crate::node_types::NodeTypes;

type Object = Map<String, Value>;

/// Reads and writes rule chain files.
#[derive(Clone, Debug)]
pub struct Compiler {
    types: NodeTypes,
}

impl Compiler {
    /// Accepts nodes of these types.
    #[must_use]
    pub const fn new(types: NodeTypes) -> Self {
        Self { types }
    }

    /// Like [`ChainCompiler::import`], for a file that will not be stored. It only warns of what a server may have and
    /// the catalog lacks: a queue, a chain, or the value of a masked secret. A link to such a chain is a stub.
    ///
    /// # Errors
    /// All other problems of the file.
    pub fn check(&self, file: &str, import: &Import<'_>) -> Result<Imported, Vec<Error>> {
        import::run(file, import, &self.types, import::Missing::Warning)
    }
}

impl ChainCompiler for Compiler {
    fn import(&self, file: &str, import: &Import<'_>) -> Result<Imported, Vec<Error>> {
        import::run(file, import, &self.types, import::Missing::Error)
    }

    fn export(&self, chain: &Chain, catalog: &RuleCatalog) -> Result<String> {
        let mut document = Document::of_stored(chain)?;
        for node in document.nodes_mut() {
            let has_secrets =
                node.get("type").and_then(Value::as_str).is_none_or(|kind| self.types.has_secrets(kind));
            if let (true, Some(Value::Object(config))) = (has_secrets, node.get_mut("configuration")) {
                secrets::mask(config);
            }
        }
        let is_root = catalog.queue(MAIN).is_some_and(|main| main.root == Some(chain.id));
        let header = &mut document.header;
        header.remove(shapes::EXTERNAL_ID);
        header.remove(CHAIN_LEVEL_KEY);
        header.insert("id".to_owned(), json!({"entityType": "RULE_CHAIN", "id": chain.id.to_string()}));
        header.insert("name".to_owned(), chain.name.as_str().into());
        header.insert("root".to_owned(), is_root.into());
        Ok(format!("{:#}", document.into_json()))
    }

    fn node_ids(&self, chain: &Chain) -> Result<Vec<NodeId>> {
        Ok(Definition::of_stored(chain)?.node_ids(chain.id, &self.types))
    }

    fn test_script(&self, request: &str) -> Result<String> {
        crate::script::test_script(request, self.types.scripts())
    }
}
