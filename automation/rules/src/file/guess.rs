//! Pairs the foreign ids in links with chains whose files have no id. It decides only where one choice is left.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use model::rules::Uuid;

/// With more links than this, nothing is guessed. Each is compared with every chain.
const REQUESTS_MAX: usize = 1_000;
/// Words that say nothing about which chain is meant.
const FILLERS: [&str; 8] = ["to", "go", "goto", "call", "the", "rule", "chain", "rulechain"];
/// The root chain of the Professional Edition has a link by this relation to a built-in chain, which few export.
const BUILT_IN_RELATION: &str = "Generate Report";

type Words = BTreeSet<String>;

/// A link whose id no chain has.
pub(super) struct Request<'a> {
    key: &'a str,
    caller: Uuid,
    /// Those of its node's name, or of its relation if it has no name.
    words: Words,
    has_name: bool,
    is_built_in: bool,
}

/// A chain that no link enters so far.
pub(super) struct Candidate {
    pub id: Uuid,
    words: Words,
    has_links: bool,
}

impl<'a> Request<'a> {
    /// A link with a `relation` has no name of its own.
    pub(super) fn new(key: &'a str, caller: Uuid, name: &str, relation: Option<&str>) -> Self {
        let label = relation.unwrap_or(name);
        Self {
            key,
            caller,
            words: words(label),
            has_name: relation.is_none(),
            is_built_in: label == BUILT_IN_RELATION,
        }
    }
}

impl Candidate {
    pub(super) fn new(id: Uuid, name: &str, has_links: bool) -> Self {
        Self { id, words: words(name), has_links }
    }
}

/// The chain for each key that gets one.
pub(super) fn pair(mut requests: Vec<Request<'_>>, mut candidates: Vec<Candidate>) -> BTreeMap<&str, Uuid> {
    let mut chosen = BTreeMap::new();
    if requests.len() > REQUESTS_MAX {
        return chosen;
    }
    let tests: [fn(&Request<'_>, &Words) -> bool; 2] = [
        |request, words| request.words == *words,
        |request, words| {
            request.has_name && (request.words.is_subset(words) || words.is_subset(&request.words))
        },
    ];
    for test in tests {
        let pairs = sole_pairs(&requests, &candidates, |request, candidate| {
            !request.words.is_empty() && !candidate.words.is_empty() && test(request, &candidate.words)
        });
        requests.retain(|request| !pairs.contains_key(request.key));
        candidates.retain(|candidate| !pairs.values().any(|id| *id == candidate.id));
        chosen.extend(pairs);
    }
    // An old link has nothing to compare. It gets the last chain if no other link is left to claim that.
    requests.retain(|request| !request.is_built_in);
    let mut last = sole_pairs(&requests, &candidates, |_, _| true);
    last.retain(|key, _| requests.iter().all(|request| request.key != *key || !request.has_name));
    // A chain that has links itself may as well be the caller's caller.
    last.retain(|_, id| candidates.iter().any(|candidate| candidate.id == *id && !candidate.has_links));
    chosen.extend(last);
    chosen
}

/// The keys that fit exactly one chain, which fits no other key.
fn sole_pairs<'a>(
    requests: &[Request<'a>],
    candidates: &[Candidate],
    fits: impl Fn(&Request<'_>, &Candidate) -> bool,
) -> BTreeMap<&'a str, Uuid> {
    // `None` stands for several.
    let mut chain_of: BTreeMap<&str, Option<Uuid>> = BTreeMap::new();
    let mut key_of: BTreeMap<Uuid, Option<&str>> = BTreeMap::new();
    for request in requests {
        for candidate in candidates.iter().filter(|chain| chain.id != request.caller && fits(request, chain))
        {
            chain_of.entry(request.key).or_insert(Some(candidate.id)).take_if(|id| *id != candidate.id);
            key_of.entry(candidate.id).or_insert(Some(request.key)).take_if(|key| *key != request.key);
        }
    }
    let pairs = chain_of.into_iter().filter_map(|(key, id)| Some((key, id?)));
    pairs.filter(|(_, id)| matches!(key_of.get(id), Some(Some(_)))).cold_collect()
}

/// The words of a name, also of one in camel case. They are in lower case and without a plural s.
fn words(name: &str) -> Words {
    let mut spaced = String::new();
    let mut follows_lower_case = false;
    for letter in name.chars() {
        if follows_lower_case && letter.is_uppercase() {
            spaced.push(' ');
        }
        follows_lower_case = letter.is_lowercase();
        spaced.extend(letter.to_lowercase());
    }
    let words = spaced.split(|letter: char| !letter.is_alphanumeric());
    let singular = words.map(|word| word.strip_suffix('s').filter(|stem| stem.len() > 2).unwrap_or(word));
    singular.filter(|word| !word.is_empty() && !FILLERS.contains(word)).map(str::to_owned).cold_collect()
}
