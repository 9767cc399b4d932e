//! Decides which chain each `rule chain` node of an import enters.

use std::collections::{BTreeMap, BTreeSet};

use model::rules::Uuid;
use serde_json::Value;

use super::definition::{Connection, NodeDefinition};
use super::guess::{self, Candidate, Request};
use super::references::References;
use super::shapes::{id_text, is_upgraded_connection};
use crate::nodes::flow::{TARGET_KEY, UNRESOLVED_KEY};

/// What a `rule chain` node says about its target.
pub(super) struct Link {
    /// The chain that has the node.
    pub caller: Uuid,
    /// The node's position in that chain.
    pub index: usize,
    /// An id or a name.
    pub key: String,
    name: String,
    /// For a node that stands for an old chain connection, which has no name: the relation that leads to it.
    relation: Option<String>,
    /// Whether an earlier import has made it a stub. Saving its chain again must not link it to a stored chain.
    is_stub: bool,
}

/// Where a [`Link`] leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// Its key or a mapping names this chain.
    Named(Uuid),
    /// No chain has its id, and this one fits it.
    Guessed(Uuid),
    Unresolved,
    /// It is mapped to this name, which no chain has.
    Mismapped(String),
}

impl Link {
    /// `None` if the node names no target.
    pub(super) fn of(caller: Uuid, node: &NodeDefinition, connections: &[Connection]) -> Option<Self> {
        let text = |key| id_text(node.config.get(key)).filter(|text| !text.is_empty());
        let key = text(TARGET_KEY).or_else(|| text(UNRESOLVED_KEY))?.to_owned();
        let incoming = || connections.iter().find(|connection| connection.to == node.index);
        let relation = is_upgraded_connection(&node.name).then(incoming).flatten();
        Some(Self {
            caller,
            index: node.index,
            key,
            name: node.name.clone(),
            relation: relation.map(|connection| connection.relation.clone()),
            is_stub: text(TARGET_KEY).is_none(),
        })
    }

    fn find(&self, key: &str, references: &References<'_>) -> Option<Uuid> {
        if self.is_stub { references.find_imported(key) } else { references.find(key) }
    }

    /// A name that no chain has is a mistake, whereas an id may be that of another server.
    fn has_foreign_id(&self) -> bool {
        self.key.parse::<Uuid>().is_ok()
    }
}

impl Target {
    pub(super) const fn chain(&self) -> Option<Uuid> {
        match self {
            Self::Named(id) | Self::Guessed(id) => Some(*id),
            Self::Unresolved | Self::Mismapped(_) => None,
        }
    }

    /// Writes it into the configuration of its node.
    pub(super) fn store(&self, link: &Link, node: &mut NodeDefinition) {
        node.config.retain(|key, _| key != TARGET_KEY && key != UNRESOLVED_KEY);
        let (key, value) = match self.chain() {
            Some(id) => (TARGET_KEY, id.to_string()),
            None => (UNRESOLVED_KEY, link.key.clone()),
        };
        node.config.insert(key.to_owned(), Value::String(value));
    }
}

/// The mappings that the user has given.
pub(super) struct Mappings<'a> {
    all: &'a BTreeMap<String, String>,
    used: BTreeSet<&'a str>,
}

impl<'a> Mappings<'a> {
    pub(super) const fn new(all: &'a BTreeMap<String, String>) -> Self {
        Self { all, used: BTreeSet::new() }
    }

    /// What an id, or else the node that has it, is mapped to.
    pub(super) fn take(&mut self, id: &str, node: &str) -> Option<&'a str> {
        let all = self.all;
        let (key, value) = all.get_key_value(id).or_else(|| all.get_key_value(node))?;
        self.used.insert(key);
        Some(value)
    }

    pub(super) fn unused(&self) -> impl Iterator<Item = &str> {
        self.all.keys().map(String::as_str).filter(|key| !self.used.contains(key))
    }
}

/// The target of each link. `candidates` are the chains of the import that a guess may choose.
pub(super) fn resolve(
    links: &[Link],
    references: &References<'_>,
    mappings: &mut Mappings<'_>,
    mut candidates: Vec<Candidate>,
) -> Vec<Target> {
    let certain = |link: &Link| match mappings.take(&link.key, &link.name) {
        Some("") => Some(Target::Unresolved),
        Some(name) => {
            Some(references.find(name).map_or_else(|| Target::Mismapped(name.to_owned()), Target::Named))
        }
        None => match link.find(&link.key, references) {
            Some(id) => Some(Target::Named(id)),
            None if !link.has_foreign_id() => Some(Target::Unresolved),
            // An export from the UI has no id of its own, and its callers are often named after it.
            None => link.find(&link.name, references).filter(|id| *id != link.caller).map(Target::Guessed),
        },
    };
    let targets = Vec::from_iter(links.iter().map(certain));

    // Nodes with the same id enter the same chain, whatever their names are.
    let found =
        links.iter().zip(&targets).filter_map(|(link, target)| Some((&*link.key, target.as_ref()?.chain()?)));
    let mut by_key = BTreeMap::from_iter(found);
    let entered = BTreeSet::from_iter(targets.iter().flatten().filter_map(Target::chain));
    candidates.retain(|candidate| !entered.contains(&candidate.id));
    let open = links
        .iter()
        .zip(&targets)
        .filter(|(link, target)| target.is_none() && !by_key.contains_key(&*link.key));
    let requests =
        open.map(|(link, _)| Request::new(&link.key, link.caller, &link.name, link.relation.as_deref()));
    let guesses = guess::pair(requests.collect(), candidates);
    by_key.extend(guesses);

    let complete = |(link, target): (&Link, Option<Target>)| {
        let guessed = || by_key.get(&*link.key).copied().filter(|id| *id != link.caller).map(Target::Guessed);
        target.or_else(guessed).unwrap_or(Target::Unresolved)
    };
    links.iter().zip(targets).map(complete).collect()
}
