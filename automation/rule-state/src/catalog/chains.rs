//! Imports, exports and drops rule chains.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use engine::Session;
use engine::service::random_bytes;
use futures::future::BoxFuture;
use mnode::{CHAINS_BYTES_MAX, RootChain, RuleChange};
use model::fields::Fields;
use model::rules::{Chain, ChainCompiler, ChainLevel, Import, MAIN, RuleCatalog, Uuid};
use model::{Clock as _, Code, Error, Result};
use query::ast::IntegrationSetting;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::to_object;
use crate::service::RuleState;

const NAME_BYTES_MAX: usize = 255;
/// The list of a file's problems must fit into the message of one error.
const PROBLEMS_BYTES_MAX: usize = 4_900;
/// How long a change of the chains waits for the executors.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const ARRIVAL_POLL: Duration = Duration::from_millis(5);

/// How a rule chain file is imported.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// Replaces the name in a file with one chain.
    pub name: Option<String>,
    /// Whether a chain replaces the one with its name.
    pub overwrites: bool,
    /// Whether an unsupported node, an unresolved link or a missing queue fails the import. Otherwise it is a warning.
    pub is_strict: bool,
    /// What ids of another server stand for here: a chain, or the originator of a generator.
    pub links: BTreeMap<String, String>,
    /// The queue whose root chain the file's only chain, or the one that the others belong to, becomes.
    pub root_of: Option<String>,
}

/// A chain that an import has saved.
#[derive(Clone, Debug)]
pub struct ImportedChain {
    /// Its id.
    pub id: Uuid,
    /// Its name.
    pub name: String,
    /// Whether it has replaced an earlier version.
    pub is_update: bool,
    /// The first chain of a file has the warnings of all.
    pub warnings: Vec<String>,
}

impl ImportOptions {
    /// Reads the WITH clause of CREATE RULE CHAIN.
    pub(super) fn read(settings: Vec<IntegrationSetting>) -> Result<Self> {
        let mut fields = Fields::new(Code::InvalidParameters, "WITH".to_owned(), to_object(settings)?);
        let root_of = match (fields.boolean("root")?, fields.text("queue")?) {
            (Some(false), Some(_)) => return Err(fields.invalid("queue", "needs 'root' = true")),
            (Some(true), None) => Some(MAIN.to_owned()),
            (_, queue) => queue,
        };
        let is_strict = fields.choice("unsupported", &[("error", true), ("stub", false)])? == Some(true);
        let links =
            fields.text("links")?.map(|json| serde_json::from_str(&json)).transpose().map_err(|_| {
                fields
                    .invalid("links", "must be a JSON object of strings")
                    .hint(r#"write 'links' = '{"ID": "NAME"}'"#)
            })?;
        if !fields.is_empty() {
            return Err(Error::with(Code::InvalidParameters, "unknown key in WITH")
                .hint("use 'root', 'queue', 'unsupported' and 'links'"));
        }
        Ok(Self { root_of, is_strict, links: links.unwrap_or_default(), ..Self::default() })
    }
}

impl RuleState {
    /// Saves all chains of a file or of a JSON array of files, or none.
    ///
    /// # Errors
    /// One error that lists the file's problems, or a missing privilege.
    #[inline(never)]
    pub fn import_chains<'a>(
        &'a self,
        session: &'a Session,
        file: String,
        options: ImportOptions,
    ) -> BoxFuture<'a, Result<Vec<ImportedChain>>> {
        Box::pin(async move {
            self.import_into(session, self.own_catalog(session), file, options, ChainLevel::Current).await
        })
    }

    /// The file may refer to and replace the chains of `catalog`.
    pub(super) async fn import_into(
        &self,
        session: &Session,
        catalog: RuleCatalog,
        file: String,
        options: ImportOptions,
        level: ChainLevel,
    ) -> Result<Vec<ImportedChain>> {
        session.check_open()?;
        self.engine.require_create_integration(session)?;
        let queue =
            options.root_of.as_ref().map(|name| self.administered_queue(session, name)).transpose()?;
        check_sizes(&file, options.name.as_deref())?;
        let (user, now_ns) = (session.user.to_string(), self.engine.clock().now_ns());
        let seed = random_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes);
        let all = Arc::clone(self.engine.metadata().rules());
        let compile = move |compiler: &dyn ChainCompiler| {
            let ImportOptions { name, overwrites, is_strict, links, .. } = options;
            let (stubs_unsupported, links) = (!is_strict, &links);
            let (catalog, user, name) = (&catalog, user.as_str(), name.as_deref());
            let import =
                Import { catalog, user, name, overwrites, stubs_unsupported, links, level, now_ns, seed };
            let mut imported = compiler.import(&file, &import).map_err(join_problems)?;
            refuse_hidden_targets(&imported.chains, catalog, &all)?;
            let root = |queue| imported.root.map(|chain| RootChain { queue, chain }).ok_or_else(no_root);
            let root = queue.map(|queue| root(queue.id)).transpose()?;
            let describe = |chain: &Chain| ImportedChain {
                id: chain.id,
                name: chain.name.clone(),
                is_update: catalog.chain(chain.id).is_some(),
                warnings: std::mem::take(&mut imported.warnings),
            };
            let saved = Vec::from_iter(imported.chains.iter().map(describe));
            Ok((saved, RuleChange::SaveChains { chains: imported.chains, root }))
        };
        let (saved, change) = self.with_compiler(compile).await?;
        self.save_chains(session, change).await.map(|()| saved)
    }

    /// Makes a chain the root chain of a queue.
    ///
    /// # Errors
    /// If either is missing, or the user is not a super user.
    #[inline(never)]
    pub fn set_root_chain<'a>(
        &'a self,
        session: &'a Session,
        chain: Uuid,
        queue: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let root = Some(RootChain { queue: self.administered_queue(session, queue)?.id, chain });
            self.save_chains(session, RuleChange::SaveChains { chains: Vec::new(), root }).await
        })
    }

    /// Returns once the live executors have the change, so that a message that is written next meets the new chains.
    pub(super) async fn save_chains(&self, session: &Session, change: RuleChange) -> Result<()> {
        self.change_rules(session, change).await?;
        let revision = self.engine.metadata().rules().revision;
        let arrival = async {
            while let Ok(live) = self.engine.mnode().executors().await
                && live.executors.iter().any(|executor| executor.rules.revision < revision)
            {
                sleep(ARRIVAL_POLL).await;
            }
        };
        // The change is stored either way, and SHOW RULE CHAINS has it as Pending.
        let _ = timeout(ARRIVAL_TIMEOUT, arrival).await;
        Ok(())
    }

    /// Drops a chain.
    ///
    /// # Errors
    /// If it is missing, another user's, a root chain, or entered by another chain.
    #[inline(never)]
    pub fn drop_chain<'a>(&'a self, session: &'a Session, id: Uuid) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.own_chain_by_id(session, id)?;
            self.change_rules(session, RuleChange::DropChain { id }).await
        })
    }

    /// Runs a script on a sample message. The request and the result are JSON.
    ///
    /// # Errors
    /// If the request is malformed, or the user lacks CREATE INTEGRATION.
    #[inline(never)]
    pub fn test_script<'a>(&'a self, session: &'a Session, request: String) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            session.check_open()?;
            self.engine.require_create_integration(session)?;
            self.with_compiler(move |compiler| compiler.test_script(&request)).await
        })
    }

    /// The file of a chain, with its secrets masked.
    pub(crate) async fn export_chain(&self, chain: Arc<Chain>) -> Result<String> {
        let catalog = Arc::clone(self.engine.metadata().rules());
        self.with_compiler(move |compiler| compiler.export(&chain, &catalog)).await
    }

    /// The catalog without the chains of other users. A super user gets all of it.
    pub(crate) fn own_catalog(&self, session: &Session) -> RuleCatalog {
        let metadata = self.engine.metadata();
        let mut catalog = RuleCatalog::clone(metadata.rules());
        catalog.chains.retain(|chain| metadata.privileges(&session.user).require_owner(&chain.owner).is_ok());
        catalog
    }

    pub(crate) fn own_chain(&self, session: &Session, name: &str) -> Result<Arc<Chain>> {
        let chains = self.own_catalog(session).chains;
        chains.iter().find(|chain| chain.name == name).cloned().ok_or_else(|| {
            // The name is left out if it is too long, because it may be a chain's text in the wrong place.
            let shown = if name.len() > NAME_BYTES_MAX { "of that name" } else { name };
            let same = chains.iter().find(|chain| chain.name.eq_ignore_ascii_case(name));
            let hint = same.map(|chain| format!("names are case-sensitive: write '{}'", chain.name));
            Error::text(Code::RuleNotExist, format!("rule chain {shown} does not exist"))
                .hint(hint.unwrap_or_else(|| "SHOW RULE CHAINS lists them".to_owned()))
        })
    }

    pub(super) fn own_chain_by_id(&self, session: &Session, id: Uuid) -> Result<Arc<Chain>> {
        session.check_open()?;
        self.own_catalog(session).chain(id).cloned().ok_or_else(|| {
            Error::text(Code::RuleNotExist, format!("rule chain id={id} does not exist"))
                .hint("GET /api/ruleChains lists them")
        })
    }
}

fn check_sizes(file: &str, name: Option<&str>) -> Result<()> {
    if name.is_some_and(|name| name.is_empty() || name.len() > NAME_BYTES_MAX) {
        return Err(Error::with(Code::InvalidIdentifier, "the name of the rule chain")
            .hint(format!("use 1 to {NAME_BYTES_MAX} bytes")));
    }
    if file.len() > CHAINS_BYTES_MAX {
        let detail = format!("the file has bytes={} bytes_max={CHAINS_BYTES_MAX}", file.len());
        return Err(Error::with(Code::RuleLimit, detail));
    }
    Ok(())
}

/// The compiler sees only the `own` chains, so it takes the id of another user's chain for one of another server.
fn refuse_hidden_targets(imported: &[Chain], own: &RuleCatalog, all: &RuleCatalog) -> Result<()> {
    let ids = all.chains.iter().map(|chain| chain.id);
    let hidden = BTreeSet::from_iter(ids.filter(|id| own.chain(*id).is_none()));
    for chain in imported.iter().filter(|_| !hidden.is_empty()) {
        let document: Value = serde_json::from_str(&chain.document.0).map_err(Error::internal)?;
        let nodes = document.pointer("/metadata/nodes").and_then(Value::as_array).into_iter().flatten();
        let mut stubs =
            nodes.filter_map(|node| node.pointer("/configuration/unresolvedRuleChainId")?.as_str());
        if let Some(id) = stubs.find(|id| id.parse::<Uuid>().is_ok_and(|id| hidden.contains(&id))) {
            let text = format!("rule chain {} enters id={id}, which is not a chain that you own", chain.name);
            return Err(
                Error::text(Code::RuleNotExist, text).hint("import a copy of that chain as the same user")
            );
        }
    }
    Ok(())
}

fn no_root() -> Error {
    Error::with(Code::ChainFile, "it is not clear which of the chains is the root chain")
        .hint("set \"root\": true in exactly one, or import them first and then set the root chain")
}

/// One error with the code of the first problem, and a line for each.
pub(super) fn join_problems(problems: Vec<Error>) -> Error {
    let first = match problems.as_slice() {
        [] => return Error::of(Code::ChainFile),
        [only] => return only.clone(),
        [first, ..] => first.code(),
    };
    let mut text = format!("the file has {} problems:", problems.len());
    for (index, problem) in problems.iter().enumerate() {
        let line = format!("\n{problem}");
        if text.len() + line.len() > PROBLEMS_BYTES_MAX {
            // Writing to a string cannot fail.
            let _ =
                write!(text, "\nand {} more, which tidemark chain validate lists", problems.len() - index);
            break;
        }
        text.push_str(&line);
    }
    Error::relayed(first, &text).hint("nothing was stored")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_listed_whole_or_counted() {
        let problems =
            |count| Vec::from_iter((0..count).map(|n| Error::with(Code::NodeConfig, format!("nodes[{n}]"))));
        assert_eq!(join_problems(problems(1)).message(), "invalid rule node configuration: nodes[0]");
        assert_eq!(join_problems(problems(30)).message().lines().count(), 31);
        let cut = join_problems(problems(500));
        let listed = cut.message().matches("error[0x7122]").count();
        assert!(cut.message().contains(&format!("\nand {} more", 500 - listed)), "{cut}");
    }
}
