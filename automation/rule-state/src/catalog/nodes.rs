//! The nodes of one chain: reads their counters, and changes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::Session;
use futures::future::BoxFuture;
use mnode::RuleChange;
use model::executor::NodeCounters;
use model::rules::{Chain, ChainCompiler, Import, Imported, NodeId, RuleCatalog, Uuid};
use model::{Code, Error, Result};
use serde_json::Value;

use super::chain_change::ChainChange;
use super::chains::join_problems;
use crate::service::RuleState;

/// One revision of a chain.
#[derive(Clone, Debug)]
pub struct ChainSnapshot {
    /// Its id.
    pub id: Uuid,
    /// Rises with every change.
    pub revision: u64,
    /// Its export, with masked secrets.
    pub file: String,
    /// The ids of its nodes, in the order of the file.
    pub nodes: Vec<NodeId>,
}

/// A change of one revision of a chain. It has no `Debug`, because it can hold secrets.
pub struct ChainEdit {
    /// The chain's name.
    pub chain: String,
    /// The [`ChainSnapshot::revision`] on which the change is based.
    pub revision: u64,
    /// It gives nodes by their positions in that revision.
    pub change: ChainChange,
}

impl RuleState {
    /// The current revision of a chain.
    ///
    /// # Errors
    /// If it is missing or another user's.
    #[inline(never)]
    pub fn chain_snapshot<'a>(
        &'a self,
        session: &'a Session,
        name: &'a str,
    ) -> BoxFuture<'a, Result<ChainSnapshot>> {
        Box::pin(async move {
            session.check_open()?;
            let (chain, catalog) =
                (self.own_chain(session, name)?, Arc::clone(self.engine.metadata().rules()));
            self.with_compiler(move |compiler| {
                let (file, nodes) = (compiler.export(&chain, &catalog)?, compiler.node_ids(&chain)?);
                Ok(ChainSnapshot { id: chain.id, revision: chain.revision, file, nodes })
            })
            .await
        })
    }

    /// For each live executor, the counters of those nodes of a chain that have processed a message.
    ///
    /// # Errors
    /// If the chain is missing or another user's, or the mnode has no leader.
    #[inline(never)]
    pub fn node_counters<'a>(
        &'a self,
        session: &'a Session,
        chain: Uuid,
    ) -> BoxFuture<'a, Result<Vec<Vec<NodeCounters>>>> {
        Box::pin(async move {
            self.own_chain_by_id(session, chain)?;
            let reports =
                self.engine.mnode().executors().await?.executors.into_iter().map(|row| row.rules.nodes);
            let own = reports.map(|chains| chains.into_iter().find(|(id, _)| *id == chain));
            Ok(own.map(|found| found.map(|(_, nodes)| nodes).unwrap_or_default()).collect())
        })
    }

    /// Changes a chain, if the compiler accepts the result. Returns the chain's warnings.
    ///
    /// # Errors
    /// [`Code::Conflict`] if the chain has changed since `edit.revision`, and otherwise as [`Self::import_chains`].
    #[inline(never)]
    pub fn edit_chain<'a>(
        &'a self,
        session: &'a Session,
        edit: ChainEdit,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            session.check_open()?;
            self.engine.require_create_integration(session)?;
            let (catalog, stored) = (self.own_catalog(session), self.own_chain(session, &edit.chain)?);
            if stored.revision != edit.revision {
                let text = format!("rule chain {} has changed since it was read", stored.name);
                return Err(Error::text(Code::Conflict, text)
                    .hint("nothing was stored: read it again and repeat the change"));
            }
            let (user, revision) = (session.user.to_string(), edit.revision);
            let compile = move |compiler: &dyn ChainCompiler| {
                compile_edit(compiler, &catalog, &user, &stored, edit.change)
            };
            let Imported { chains, warnings, .. } = self.with_compiler(compile).await?;
            // With the revision, the mnode also refuses the change if another one has overtaken it.
            let chains = chains.into_iter().map(|chain| Chain { revision, ..chain }).collect();
            self.save_chains(session, RuleChange::SaveChains { chains, root: None }).await.map(|()| warnings)
        })
    }
}

fn compile_edit(
    compiler: &dyn ChainCompiler,
    catalog: &RuleCatalog,
    user: &str,
    stored: &Chain,
    change: ChainChange,
) -> Result<Imported> {
    // An export would not do: its secrets are found by node id, and removing a node changes the ids of its namesakes.
    let before = &stored.document.0;
    let mut document: Value = serde_json::from_str(before).map_err(Error::internal)?;
    let metadata = document.get_mut("metadata").and_then(Value::as_object_mut);
    let configures = change.configures();
    change.apply(metadata.ok_or_else(|| Error::internal("the stored chain has no metadata"))?)?;
    let after = document.to_string();
    let links = &BTreeMap::new();
    let import = |file: &str, stubs_unsupported| {
        // The time and the seed are only for new chains.
        let import = Import {
            catalog,
            user,
            name: None,
            overwrites: true,
            stubs_unsupported,
            links,
            // An edit must not change what the other nodes do.
            level: stored.level(),
            now_ns: 0,
            seed: 0,
        };
        compiler.import(file, &import)
    };
    if !configures {
        return import(&after, true).map_err(join_problems);
    }
    let unsupported = match import(&after, false) {
        Ok(imported) => return Ok(imported),
        Err(problems) => problems.into_iter(),
    };
    // Existing stubs stay, but the change must not turn a working node into one.
    let imported = import(&after, true).map_err(join_problems)?;
    let stubs = import(before, false).err().unwrap_or_default();
    let mut added =
        unsupported.filter(|problem| stubs.iter().all(|stub| stub.message() != problem.message()));
    added.next().map_or(Ok(imported), Err)
}
