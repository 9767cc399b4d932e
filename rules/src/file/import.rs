//! Turns a file into chains for the catalog, or into the list of its problems.

use std::collections::{BTreeMap, BTreeSet};

use model::fields::Fields;
use model::integration::SecretJson;
use model::rules::{Chain, Import, Imported, NodeId, Uuid};
use model::{Code, Error, Result, secrets};
use serde_json::Value;

use super::definition::{self, Definition, Findings, NodeDefinition};
use super::references::References;
use super::shapes::{self, Document, EXTERNAL_ID, id_text, malformed};
use super::{Object, limits};
use crate::chain::{NodeTypes, build_node};
use crate::context::NodeInfo;
use crate::node::{FAILURE, Node};
use crate::nodes::flow::{RULE_CHAIN_CLASS, TARGET_KEY};

/// The limit for the listed problems, and for the listed warnings.
const LISTED_MAX: usize = 100;
/// Many root chains of ThingsBoard start with a `device profile` node.
const SKIP_FIRST: &str = "it is the first node, so set firstNodeIndex to the node behind it";
/// The members of a configuration that decide who can read what its node sends.
const DESTINATION: [&str; 11] = [
    "restEndpointUrlPattern",
    "host",
    "port",
    "ssl",
    "bootstrapServers",
    "otherProperties",
    "credentials/caCert",
    "proxyHost",
    "smtpHost",
    "smtpPort",
    "enableTls",
];

/// How to report a queue, a chain or a secret that the catalog does not have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    Error,
    Warning,
}

/// A chain of the file that has its name and its id.
struct Entry<'a> {
    document: Document,
    id: Uuid,
    name: String,
    is_root: bool,
    replaced: Option<&'a Chain>,
}

struct Importer<'a> {
    import: &'a Import<'a>,
    types: &'a NodeTypes,
    missing: Missing,
    references: References<'a>,
}

pub(super) fn run(
    file: &str,
    import: &Import<'_>,
    types: &NodeTypes,
    missing: Missing,
) -> Result<Imported, Vec<Error>> {
    let documents =
        limits::check_file(file).and_then(|()| shapes::split(file)).map_err(|problem| vec![problem])?;
    let is_bulk = documents.len() > 1;
    let mut all = Findings::default();
    if is_bulk && import.name.is_some() {
        all.problems
            .push(malformed("a name was given, but the file has several chains").hint("omit the name"));
    }
    let mut importer =
        Importer { import, types, missing, references: References::new(import.catalog, import.user) };
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for (number, document) in (0..).zip(documents) {
        let entry = importer.identify(document, import.name.filter(|_| !is_bulk), number, &mut all);
        if !entry.name.is_empty() && entries.iter().any(|earlier| earlier.name == entry.name) {
            let path = &entry.document.header_path;
            all.problems.push(malformed(format_args!("{path}.name is also the name of an earlier chain")));
        }
        entries.push(entry);
    }
    let mut roots = entries.iter().filter(|entry| entry.is_root || !is_bulk).map(|entry| entry.id);
    let root = roots.next().filter(|_| roots.next().is_none());
    let mut chains = Vec::new();
    for entry in entries {
        let mut own = Findings::default();
        let chain = importer.chain(entry, &mut own);
        if is_bulk {
            let place = format!("in chain \"{}\"", chain.name);
            own.problems = own.problems.into_iter().map(|problem| problem.about(&place)).collect();
            own.warnings = own.warnings.iter().map(|warning| format!("{warning} {place}")).collect();
        }
        all.problems.extend(own.problems);
        all.warnings.extend(own.warnings);
        chains.push(chain);
    }
    all.check(limits::check_total(&chains));
    if all.problems.is_empty() {
        return Ok(Imported {
            chains,
            root,
            warnings: cut(all.warnings, |rest| format!("{rest} more warnings")),
        });
    }
    Err(cut(all.problems, |rest| malformed(format_args!("{rest} more problems"))))
}

fn cut<T>(mut items: Vec<T>, summary: impl FnOnce(usize) -> T) -> Vec<T> {
    if items.len() > LISTED_MAX {
        let rest = items.split_off(LISTED_MAX).len();
        items.push(summary(rest));
    }
    items
}

impl<'a> Importer<'a> {
    /// After a problem the name may be empty. The nodes are still checked.
    fn identify(
        &mut self,
        document: Document,
        name: Option<&str>,
        number: u16,
        all: &mut Findings,
    ) -> Entry<'a> {
        let mut header = document.header.clone();
        header.extend(name.map(|name| ("name".to_owned(), name.into())));
        let mut fields = Fields::new(Code::ChainFile, document.header_path.clone(), header);
        let name = all.check(definition::name(&mut fields, "name")).unwrap_or_default();
        all.check(
            fields
                .choice("type", &[("CORE", ())])
                .map_err(|error| error.hint("EDGE chains are not supported")),
        );
        let is_root = all.check(fields.boolean("root")).flatten().unwrap_or(false);
        let existing =
            self.import.catalog.chains.iter().find(|chain| chain.name == name).map(AsRef::<Chain>::as_ref);
        if existing.is_some() && !self.import.overwrites {
            let error = Error::with(Code::RuleExists, format_args!("chain={name}"));
            all.problems
                .push(error.hint("replace it with --overwrite or CREATE OR REPLACE, or use another name"));
        }
        let replaced = existing.filter(|_| self.import.overwrites);
        let id = replaced.map_or_else(|| self.new_id(number), |replaced| replaced.id);
        self.references.add(document.foreign_ids().chain([name.as_str()]), id);
        Entry { document, id, name, is_root, replaced }
    }

    fn new_id(&self, number: u16) -> Uuid {
        let ([a, b], [c, d, e, f, g, h, i, j]) = (number.to_be_bytes(), self.import.seed.to_le_bytes());
        // The version and the variant overwrite bits of the first and the third byte.
        Uuid::at(self.import.now_ns, [c, d, e, f, g, h, i, j, a, b])
    }

    fn chain(&self, entry: Entry<'_>, findings: &mut Findings) -> Chain {
        let Entry { mut document, id, name, replaced, .. } = entry;
        let external_id = external_id(&document, id, replaced);
        document.remove_foreign_members();
        document.header.extend(external_id.map(|id| (EXTERNAL_ID.to_owned(), id.into())));
        document.header.insert("name".to_owned(), name.as_str().into());
        document.header.insert("type".to_owned(), "CORE".into());
        document.upgrade_chain_connections(&mut findings.problems);

        let mut definition = Definition::parse(&document, findings);
        let ids = definition.node_ids(id, self.types);
        let stored = replaced.map(|replaced| self.configurations(replaced)).unwrap_or_default();
        let mut calls = BTreeSet::new();
        for (node, id) in definition.nodes.iter_mut().zip(ids) {
            if self.types.class(&node.kind) == RULE_CHAIN_CLASS {
                calls.extend(self.resolve_target(node, findings));
            } else if self.types.has_secrets(&node.kind) {
                self.restore_secrets(node, stored.get(&id), replaced, findings);
            }
            let own = definition.connections.iter().filter(|connection| connection.from == node.index);
            let mut relations = BTreeSet::from_iter(own.map(|connection| connection.relation.as_str()));
            relations.retain(|relation| !relation.eq_ignore_ascii_case(FAILURE));
            let is_first = definition.first == Some(node.index);
            self.check_node(node, &node.info(id, &name), &relations, is_first, findings);
        }
        for (stored, node) in document.nodes_mut().zip(definition.nodes) {
            stored.insert("configuration".to_owned(), Value::Object(node.config));
        }
        let document = document.into_json();
        findings.check(limits::check_depth(&document));
        let document = document.to_string();
        findings.check(limits::check_document(&document));
        Chain {
            id,
            name,
            owner: replaced.map_or(self.import.user, |replaced| &replaced.owner).to_owned(),
            created_ms: replaced.map_or(self.import.now_ns / 1_000_000, |replaced| replaced.created_ms),
            revision: 0,
            document: SecretJson(document),
            calls: calls.into_iter().collect(),
        }
    }

    /// `relations` are the types of the node's connections, without Failure.
    fn check_node(
        &self,
        node: &NodeDefinition,
        info: &NodeInfo,
        relations: &BTreeSet<&str>,
        is_first: bool,
        findings: &mut Findings,
    ) {
        let blocks_chain = is_first && !relations.is_empty();
        match build_node(node, info, self.types) {
            Ok((built, warnings)) => {
                findings.warnings.extend(warnings);
                findings.warnings.extend(unused_relations(node, built.as_ref(), relations));
            }
            Err(error) if error.code() == Code::NodeUnsupported && self.import.stubs_unsupported => {
                let mut warning = format!("{}; it sends every message to Failure", error.message());
                if blocks_chain {
                    warning = format!("{warning}; {SKIP_FIRST}");
                }
                return findings.warnings.push(warning);
            }
            Err(error) if error.code() == Code::NodeUnsupported && blocks_chain => {
                findings
                    .problems
                    .push(error.hint(format!("{SKIP_FIRST}, and import with --unsupported stub")));
            }
            Err(error) => findings.problems.push(error),
        }
        if let Some(queue) =
            node.queue_name.as_deref().filter(|queue| self.import.catalog.queue(queue).is_none())
        {
            let error = Error::text(Code::RuleNotExist, format!("queue does not exist: queueName={queue}"));
            self.report_missing(node.blame(&error.hint("create it with CREATE QUEUE")), findings);
        }
    }

    /// Replaces the target of a `rule chain` node with an id of the catalog.
    fn resolve_target(&self, node: &mut NodeDefinition, findings: &mut Findings) -> Option<Uuid> {
        let key = id_text(node.config.get(TARGET_KEY)).filter(|key| !key.is_empty())?;
        let mut found = self.references.find(key);
        // An export from the UI has no id of its own, and its callers are usually named after it.
        if found.is_none() && key.parse::<Uuid>().is_ok() {
            found = self.references.find(&node.name);
            if found.is_some() {
                findings.warnings.push(format!(
                    "{node}: no chain has the id {key}, so it enters the chain \"{}\"",
                    node.name
                ));
            }
        }
        if found.is_none() {
            let error = Error::text(Code::RuleNotExist, format!("chain does not exist: {TARGET_KEY}={key}"))
                .hint(format!("import that chain first; {TARGET_KEY} may also be its name"));
            self.report_missing(node.blame(&error), findings);
        }
        let id = found.unwrap_or_default();
        node.config.insert(TARGET_KEY.to_owned(), id.to_string().into());
        Some(id)
    }

    fn configurations(&self, chain: &Chain) -> BTreeMap<NodeId, Object> {
        // A damaged chain can still be replaced. It has no secrets to keep.
        let Ok(definition) = Definition::of_stored(chain) else { return BTreeMap::new() };
        let ids = definition.node_ids(chain.id, self.types);
        ids.into_iter().zip(definition.nodes.into_iter().map(|node| node.config)).collect()
    }

    /// Replaces each `***` with the secret of the stored node of the same type and name.
    fn restore_secrets(
        &self,
        node: &mut NodeDefinition,
        stored: Option<&Object>,
        replaced: Option<&Chain>,
        findings: &mut Findings,
    ) {
        let stored = stored.cloned().unwrap_or_default();
        let kept = match secrets::unmask(Code::NodeConfig, &mut node.config, &stored) {
            Ok(kept) => kept,
            Err(error) => return self.report_missing(node.blame(&error), findings),
        };
        let (new, old) = (Value::Object(node.config.clone()), Value::Object(stored));
        if let Some(Chain { owner, .. }) = replaced.filter(|replaced| replaced.owner != self.import.user)
            && let Some(secret) = kept.first()
            && let Some(key) = secrets::changed_destination(&DESTINATION, Some(&new), Some(&old))
        {
            let detail = format_args!("only the owner {owner} can change {key} and keep the secret {secret}");
            let error =
                Error::with(Code::NoPrivilege, detail).hint("set or remove every secret in the same change");
            findings.problems.push(node.blame(&error));
        }
    }

    fn report_missing(&self, problem: Error, findings: &mut Findings) {
        match self.missing {
            Missing::Error => findings.problems.push(problem),
            Missing::Warning => {
                findings.warnings.push(format!("not checked against a server: {}", problem.message()))
            }
        }
    }
}

/// A warning for each of `relations` by which the node sends no message.
fn unused_relations(node: &NodeDefinition, built: &dyn Node, relations: &BTreeSet<&str>) -> Vec<String> {
    let Some(known) = built.relations() else { return Vec::new() };
    let unused = relations.iter().filter(|relation| !known.iter().any(|k| k.eq_ignore_ascii_case(relation)));
    let known = known.join(", ");
    unused
        .map(|relation| format!("{node}: no message leaves by \"{relation}\"; use {known} or {FAILURE}"))
        .collect()
}

/// The id by which files of the same origin refer to this chain. Replacing the chain with its own export keeps it.
fn external_id(document: &Document, id: Uuid, replaced: Option<&Chain>) -> Option<String> {
    let first = |document: &Document| {
        document.foreign_ids().find(|foreign| foreign.parse().ok() != Some(id)).map(str::to_owned)
    };
    first(document).or_else(|| first(&Document::of_stored(replaced?).ok()?))
}
