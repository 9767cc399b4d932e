//! Saves and drops rule chains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::rules::{Chain, Uuid};
use model::{Code, Error, Result};

use super::{CHAINS_BYTES_MAX, RootChain, refuse};
use crate::state::MnodeState;

const CHAINS_MAX: usize = 1_000;
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
const NAME_BYTES_MAX: usize = 255;

impl MnodeState {
    pub(super) fn check_save_chains(&self, by: &str, saved: &[Chain], root: Option<RootChain>) -> Result<()> {
        if let Some(root) = root {
            self.require_super(by)?;
            self.queue(root.queue)?;
        }
        self.require_create_integration(by)?;
        let stored = self.rules();
        let owner = |chain: &Chain| stored.chain(chain.id).map_or(by, |stored| &stored.owner);
        let mut after = BTreeMap::from_iter(stored.chains.iter().map(|chain| (chain.id, &**chain)));
        for chain in saved {
            self.privileges(by).require_owner(owner(chain))?;
            check_size(chain)?;
            check_revision(chain, stored.chain(chain.id))?;
            after.insert(chain.id, chain);
        }
        check_all(&after)?;
        let find = |id: &Uuid| after.get(id).ok_or_else(|| missing(*id));
        root.map(|root| find(&root.chain)).transpose()?;
        for chain in saved {
            // A chain acts with its owner's privileges, so entering it is like acting as that user.
            let privileges = self.privileges(owner(chain));
            for id in &chain.calls {
                privileges.require_owner(owner(find(id)?)).map_err(|error| {
                    error
                        .about(format_args!(
                            "rule chain {} enters id={id}, which has another owner",
                            chain.name
                        ))
                        .hint("import a copy of that chain as the same user")
                })?;
            }
        }
        Ok(())
    }

    pub(super) fn save_chains(&mut self, by: &str, saved: &[Chain], root: Option<RootChain>, now_ms: i64) {
        let catalog = self.revise_rules();
        for chain in saved {
            let chain = Chain { revision: catalog.revision, ..chain.clone() };
            match catalog.chains.iter_mut().find(|stored| stored.id == chain.id) {
                Some(stored) => {
                    *stored = Arc::new(Chain {
                        owner: stored.owner.clone(),
                        created_ms: stored.created_ms,
                        ..chain
                    });
                }
                None => {
                    catalog.chains.push(Arc::new(Chain { owner: by.to_owned(), created_ms: now_ms, ..chain }))
                }
            }
        }
        if let Some(root) = root
            && let Some(queue) = catalog.queues.iter_mut().find(|queue| queue.id == root.queue)
        {
            Arc::make_mut(queue).root = Some(root.chain);
        }
    }

    pub(super) fn check_drop_chain(&self, by: &str, id: Uuid) -> Result<()> {
        let (rules, privileges) = (self.rules(), self.privileges(by));
        let Chain { name, owner, .. } = &**rules.chain(id).ok_or_else(|| missing(id))?;
        privileges.require_owner(owner)?;
        let queues = rules.queues.iter().filter(|queue| queue.root == Some(id));
        refuse(
            queues.map(|queue| queue.name.as_str()),
            format!("rule chain {name} is the root chain of the queues"),
            "give them another with ALTER RULE CHAIN .. SET ROOT OF QUEUE ..",
        )?;
        let callers = rules.chains.iter().filter(|chain| chain.id != id && chain.calls.contains(&id));
        refuse(
            callers.map(|chain| match privileges.require_owner(&chain.owner) {
                Ok(()) => chain.name.as_str(),
                Err(_) => "(one of another user)",
            }),
            format!("rule chain {name} is entered by the rule chains"),
            "drop them, or replace them without their rule chain nodes",
        )
    }
}

fn check_size(chain: &Chain) -> Result<()> {
    if chain.name.is_empty() || chain.name.len() > NAME_BYTES_MAX {
        return Err(Error::with(Code::ChainFile, "ruleChain.name")
            .hint(format!("use a name of 1 to {NAME_BYTES_MAX} bytes")));
    }
    let bytes = chain.document.0.len();
    if bytes > DOCUMENT_BYTES_MAX {
        let detail = format!("rule chain {} has bytes={bytes} bytes_max={DOCUMENT_BYTES_MAX}", chain.name);
        return Err(Error::with(Code::RuleLimit, detail).hint("divide it into several chains"));
    }
    Ok(())
}

/// An equal document passes, so that a change can be repeated after a lost reply.
fn check_revision(chain: &Chain, stored: Option<&Arc<Chain>>) -> Result<()> {
    let is_expected =
        |stored: &Arc<Chain>| stored.revision == chain.revision || stored.document == chain.document;
    if chain.revision == 0 || stored.is_some_and(is_expected) {
        return Ok(());
    }
    Err(Error::text(Code::Conflict, format!("rule chain {} has changed since it was read", chain.name))
        .hint("nothing was stored: read it again and repeat the change"))
}

fn check_all(chains: &BTreeMap<Uuid, &Chain>) -> Result<()> {
    let mut names = BTreeSet::new();
    if let Some(chain) = chains.values().find(|chain| !names.insert(&chain.name)) {
        return Err(Error::text(Code::RuleExists, format!("rule chain {} already exists", chain.name))
            .hint("choose another name"));
    }
    let bytes: usize = chains.values().map(|chain| chain.document.0.len()).sum();
    if chains.len() > CHAINS_MAX || bytes > CHAINS_BYTES_MAX {
        let count = chains.len();
        let detail =
            format!("chains={count} chains_max={CHAINS_MAX} bytes={bytes} bytes_max={CHAINS_BYTES_MAX}");
        return Err(Error::with(Code::RuleLimit, detail).hint("drop a rule chain"));
    }
    Ok(())
}

fn missing(id: Uuid) -> Error {
    Error::with(Code::RuleNotExist, format_args!("rule chain id={id}"))
}
