//! Turns a file into chains for the catalog, or into the list of its problems.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use model::fields::Fields;
use model::integration::SecretJson;
use model::rules::{CHAIN_LEVEL_KEY, Chain, ChainLevel, Import, Imported, MAIN, NodeId, Uuid};
use model::{Code, Error, Result, secrets};
use serde_json::Value;

use super::build::build_node;
use super::definition::{self, Definition, Findings, NAME_BYTES_MAX, NodeDefinition};
use super::guess::Candidate;
use super::links::{self, Link, Mappings, Target};
use super::references::References;
use super::shapes::{self, Document, EXTERNAL_ID, id_text, malformed};
use super::{Object, limits};
use crate::context::NodeInfo;
use crate::node::Node;
use crate::node_types::NodeTypes;
use crate::nodes::flow::{RULE_CHAIN_CLASS, TARGET_KEY, UNRESOLVED_KEY};
use crate::nodes::generator;
use crate::output::FAILURE;

const PROBLEMS_MAX: usize = 100;
const WARNINGS_MAX: usize = 1_000;
const SKIP_FIRST: &str = "it is the first node, so replace it or set firstNodeIndex to another";
/// ThingsBoard's UI exports its root chain with `"root": false`, so the default name is all that marks it.
const ROOT_NAME: &str = "Root Rule Chain";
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
    definition: Definition,
    findings: Findings,
    id: Uuid,
    name: String,
    is_root: bool,
    has_foreign_id: bool,
    replaced: Option<&'a Chain>,
}

struct Importer<'a> {
    import: &'a Import<'a>,
    types: &'a NodeTypes,
    missing: Missing,
    references: References<'a>,
    mappings: Mappings<'a>,
    /// The chains of the file so far.
    names: BTreeMap<String, Uuid>,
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
    let (references, mappings) = (References::new(import.catalog, import.user), Mappings::new(import.links));
    let mut importer = Importer { import, types, missing, references, mappings, names: BTreeMap::new() };
    let name = import.name.filter(|_| !is_bulk);
    let mut entries =
        Vec::from_iter((0..).zip(documents).map(|(number, document)| importer.read(document, name, number)));
    importer.link(&mut entries);
    importer.map_originators(&mut entries);
    let marked = Vec::from_iter(entries.iter().filter(|entry| entry.is_root).map(|entry| entry.id));
    let mut chains = Vec::new();
    for (number, entry) in (1_usize..).zip(entries) {
        let (chain, findings) = importer.chain(entry);
        let label = if chain.name.is_empty() { number.to_string() } else { format!("\"{}\"", chain.name) };
        all.append(findings, is_bulk.then_some(label.as_str()));
        chains.push(chain);
    }
    all.check(limits::check_total(&chains));
    if !all.problems.is_empty() {
        return Err(cut(all.problems, PROBLEMS_MAX, |rest| malformed(format_args!("{rest} more problems"))));
    }
    let unused = importer.mappings.unused();
    let mut warnings =
        Vec::from_iter(unused.map(|key| format!("the link {key} matches no rule chain node or generator")));
    warnings.extend(all.stubs.into_iter().chain(all.warnings));
    let warnings = cut(warnings, WARNINGS_MAX, |rest| format!("{rest} more warnings"));
    Ok(Imported { root: root(&chains, &marked), chains, warnings })
}

/// The chain that is marked as the root, or else the only one that no other enters, or else the one with that name.
fn root(chains: &[Chain], marked: &[Uuid]) -> Option<Uuid> {
    let only = |ids: &[Uuid]| ids.first().copied().filter(|_| ids.len() == 1);
    if !marked.is_empty() {
        return only(marked);
    }
    let entered =
        BTreeSet::from_iter(chains.iter().flat_map(|chain| chain.calls.iter().filter(|id| **id != chain.id)));
    let outer = Vec::from_iter(chains.iter().map(|chain| chain.id).filter(|id| !entered.contains(id)));
    only(&outer).or_else(|| chains.iter().find(|chain| chain.name == ROOT_NAME).map(|chain| chain.id))
}

fn cut<T>(mut items: Vec<T>, max: usize, summary: impl FnOnce(usize) -> T) -> Vec<T> {
    if items.len() > max {
        let rest = items.split_off(max).len();
        items.push(summary(rest));
    }
    items
}

impl<'a> Importer<'a> {
    /// After a problem the name may be empty. The nodes are still checked.
    fn read(&mut self, mut document: Document, name: Option<&str>, number: u16) -> Entry<'a> {
        let mut findings = Findings::default();
        let (name, is_root) = self.read_header(&document, name, &mut findings);
        let existing =
            self.import.catalog.chains.iter().find(|chain| chain.name == name).map(AsRef::<Chain>::as_ref);
        if existing.is_some() && !self.import.overwrites {
            let error = Error::with(Code::RuleExists, format_args!("chain={name}"));
            let hint = "replace it with --overwrite or CREATE OR REPLACE, or use another name";
            findings.problems.push(error.hint(hint));
        }
        let replaced = existing.filter(|_| self.import.overwrites);
        let id = replaced.map_or_else(|| self.new_id(number), |replaced| replaced.id);
        if let Some(key) = document.foreign_ids().find(|key| self.references.find_imported(key).is_some()) {
            findings
                .warnings
                .push(format!("an earlier chain has the same id, and gets the links to it: id={key}"));
        }
        self.references.add(document.foreign_ids().chain([name.as_str()]), id);
        self.names.insert(name.clone(), id);

        let has_foreign_id = document.foreign_ids().next().is_some();
        let external_id = external_id(&document, id, replaced);
        document.remove_foreign_members();
        document.header.extend(external_id.map(|id| (EXTERNAL_ID.to_owned(), id.into())));
        document.header.insert("name".to_owned(), name.as_str().into());
        document.header.insert("type".to_owned(), "CORE".into());
        if self.import.level == ChainLevel::Current {
            document.header.insert(CHAIN_LEVEL_KEY.to_owned(), self.import.level.number().into());
        }
        document.upgrade_chain_connections(&mut findings.problems);
        let definition = Definition::parse(&document, &mut findings);
        Entry { document, definition, findings, id, name, is_root, has_foreign_id, replaced }
    }

    /// The chain's name, which no earlier chain of the file has, and whether it is marked as the root.
    fn read_header(
        &self,
        document: &Document,
        name: Option<&str>,
        findings: &mut Findings,
    ) -> (String, bool) {
        let mut header = document.header.clone();
        header.extend(name.map(|name| ("name".to_owned(), name.into())));
        let mut fields = Fields::new(Code::ChainFile, document.header_path.clone(), header);
        let named = definition::name(&mut fields, "name");
        let named = named.map_err(|error| error.hint("set it in the file, or give one with --name"));
        let mut name = findings.check(named).unwrap_or_default();
        if findings.check(fields.choice("type", &[("CORE", false), ("EDGE", true)])) == Some(Some(true)) {
            let path = &document.header_path;
            findings
                .warnings
                .push(format!("{path}.type is EDGE, but it runs on this server like any other chain"));
        }
        if !name.is_empty() && self.names.contains_key(&name) {
            let stem =
                name.get(..name.floor_char_boundary(NAME_BYTES_MAX - " (1000)".len())).unwrap_or_default();
            let mut numbered = (2..=self.names.len() + 1).map(|number| format!("{stem} ({number})"));
            let free = numbered.find(|name| !self.names.contains_key(name)).unwrap_or_default();
            findings.warnings.push(format!(
                "it is renamed, because an earlier chain is called \"{name}\" and gets the links to that name"
            ));
            name = free;
        }
        (name, findings.check(fields.boolean("root")).flatten().unwrap_or(false))
    }

    fn new_id(&self, number: u16) -> Uuid {
        let ([a, b], [c, d, e, f, g, h, i, j]) = (number.to_be_bytes(), self.import.seed.to_le_bytes());
        // The version and the variant overwrite bits of the first and the third byte.
        Uuid::at(self.import.now_ns, [c, d, e, f, g, h, i, j, a, b])
    }

    /// Replaces the target of each `rule chain` node with an id of the catalog, or makes the node a stub.
    fn link(&mut self, entries: &mut [Entry<'_>]) {
        let mut all = Vec::new();
        for Entry { id, definition, .. } in &*entries {
            let nodes =
                definition.nodes.iter().filter(|node| self.types.class(&node.kind) == RULE_CHAIN_CLASS);
            all.extend(nodes.filter_map(|node| Link::of(*id, node, &definition.connections)));
        }
        // A chain that has an id is not the one with another id.
        let open =
            entries.iter().filter(|entry| !entry.has_foreign_id && !entry.is_root && entry.name != ROOT_NAME);
        let callers = BTreeSet::from_iter(all.iter().map(|link| link.caller));
        let candidates =
            open.map(|entry| Candidate::new(entry.id, &entry.name, callers.contains(&entry.id))).collect();
        let targets = links::resolve(&all, &self.references, &mut self.mappings, candidates);
        for (link, target) in all.iter().zip(targets) {
            let Some(Entry { definition, findings, .. }) =
                entries.iter_mut().find(|entry| entry.id == link.caller)
            else {
                continue;
            };
            let Some(node) = definition.nodes.iter_mut().find(|node| node.index == link.index) else {
                continue;
            };
            target.store(link, node);
            let key = &link.key;
            match target {
                Target::Guessed(id) => findings.warnings.push(format!(
                    "{node}: no chain has the id {key}, so it enters the chain \"{}\"; choose another with --link {key}=NAME",
                    self.name_of(id)
                )),
                Target::Mismapped(name) => {
                    let text = format!("the chain that it is linked to does not exist: chain={name}");
                    let error = Error::text(Code::RuleNotExist, text).hint("names are case-sensitive");
                    self.report_missing(node.blame(&error), findings);
                }
                Target::Named(_) | Target::Unresolved => {}
            }
        }
    }

    fn name_of(&self, id: Uuid) -> &str {
        let imported = self.names.iter().find(|(_, own)| **own == id).map(|(name, _)| name);
        imported.or_else(|| Some(&self.import.catalog.chain(id)?.name)).map_or("", String::as_str)
    }

    fn map_originators(&mut self, entries: &mut [Entry<'_>]) {
        let nodes = entries.iter_mut().flat_map(|entry| &mut entry.definition.nodes);
        for node in nodes.filter(|node| self.types.class(&node.kind) == generator::CLASS) {
            let id = id_text(node.config.get(generator::ID_KEY)).unwrap_or(&node.name);
            if let Some(target) = self.mappings.take(id, &node.name).filter(|target| !target.is_empty()) {
                generator::set_originator(&mut node.config, target);
            }
        }
    }

    fn chain(&self, entry: Entry<'_>) -> (Chain, Findings) {
        let Entry { mut document, mut definition, mut findings, id, name, replaced, .. } = entry;
        let ids = definition.node_ids(id, self.types);
        let stored = replaced.map(|replaced| self.configurations(replaced)).unwrap_or_default();
        let mut calls = BTreeSet::new();
        for (node, id) in definition.nodes.iter_mut().zip(ids) {
            if self.types.class(&node.kind) == RULE_CHAIN_CLASS {
                calls.extend(id_text(node.config.get(TARGET_KEY)).and_then(|id| id.parse::<Uuid>().ok()));
            } else if self.types.has_secrets(&node.kind) {
                self.restore_secrets(node, stored.get(&id), replaced, &mut findings);
            }
            let own = definition.connections.iter().filter(|connection| connection.from == node.index);
            let mut relations = BTreeSet::from_iter(own.map(|connection| connection.relation.as_str()));
            relations.retain(|relation| !relation.eq_ignore_ascii_case(FAILURE));
            let is_first = definition.first == Some(node.index);
            self.check_node(
                node,
                &node.info(id, &name, self.import.level),
                &relations,
                is_first,
                &mut findings,
            );
        }
        findings.warnings.extend(calls.iter().filter_map(|id| self.older_callee(*id)));
        for (stored, node) in document.nodes_mut().zip(definition.nodes) {
            stored.insert("configuration".to_owned(), Value::Object(node.config));
        }
        let document = document.into_json();
        findings.check(limits::check_depth(&document));
        let document = document.to_string();
        findings.check(limits::check_document(&document));
        let chain = Chain {
            id,
            name,
            owner: replaced.map_or(self.import.user, |replaced| &replaced.owner).to_owned(),
            created_ms: replaced.map_or(self.import.now_ns / 1_000_000, |replaced| replaced.created_ms),
            revision: 0,
            document: SecretJson(document),
            calls: calls.into_iter().collect(),
        };
        (chain, findings)
    }

    /// A warning if the called chain `id` keeps the older behaviour, because its callers share a part of that.
    fn older_callee(&self, id: Uuid) -> Option<String> {
        let stored = self.import.catalog.chain(id).filter(|stored| !self.names.contains_key(&stored.name))?;
        let (name, level) = (&stored.name, stored.level().number());
        (level < self.import.level.number()).then(|| {
            format!("it calls the chain \"{name}\" of level {level}, so both get the objects and arrays of a topic's rows as text; import that chain again")
        })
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
        match build_node(node, info, self.types) {
            Ok((built, warnings)) => {
                findings.warnings.extend(warnings);
                findings.warnings.extend(unused_relations(node, built.as_ref(), relations));
            }
            Err(error) if error.code() == Code::NodeUnsupported => {
                return self.report_stub(node, error, is_first && !relations.is_empty(), findings);
            }
            Err(error) => findings.problems.push(error),
        }
        let Some(queue) = node.queue_name.as_deref().filter(|name| self.import.catalog.queue(name).is_none())
        else {
            return;
        };
        let error = Error::text(Code::RuleNotExist, format!("queue does not exist: queueName={queue}"));
        let problem = node.blame(&error.hint("create it with CREATE QUEUE"));
        if self.import.stubs_unsupported && self.missing == Missing::Error {
            findings.warnings.push(format!(
                "{}; it uses {MAIN} until you {}",
                problem.message(),
                problem.help()
            ));
        } else {
            self.report_missing(problem, findings);
        }
    }

    /// Reports a node that cannot run here. `blocks_chain` says that every message meets it first.
    fn report_stub(&self, node: &NodeDefinition, error: Error, blocks_chain: bool, findings: &mut Findings) {
        let class = self.types.class(&node.kind);
        let is_link = class == RULE_CHAIN_CLASS && node.config.contains_key(UNRESOLVED_KEY);
        let is_unchecked = is_link && self.missing == Missing::Warning;
        if !self.import.stubs_unsupported && !is_unchecked {
            return findings.problems.push(match (is_link, blocks_chain) {
                (true, _) => Error::relayed(Code::RuleNotExist, error.message()).hint(error.help()),
                (false, true) => {
                    let hint = format!("{}; {SKIP_FIRST}", error.help());
                    error.hint(hint)
                }
                (false, false) => error,
            });
        }
        let start = if is_unchecked { "not checked against a server: " } else { "" };
        let effect =
            if class == generator::CLASS { "makes no messages" } else { "sends every message to Failure" };
        let remedy = match error.help() {
            help if help != Error::of(Code::NodeUnsupported).help() => format!("; {help}"),
            _ if blocks_chain => format!("; {SKIP_FIRST}"),
            _ => String::new(),
        };
        findings.stubs.push(format!("{start}{}; it is a stub that {effect}{remedy}", error.message()));
    }

    fn configurations(&self, chain: &Chain) -> BTreeMap<NodeId, Object> {
        // A damaged chain can still be replaced. It has no secrets to keep.
        let Ok(definition) = Definition::of_stored(chain) else { return BTreeMap::new() };
        let ids = definition.node_ids(chain.id, self.types);
        ids.into_iter().zip(definition.nodes.into_iter().map(|node| node.config)).cold_collect()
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
