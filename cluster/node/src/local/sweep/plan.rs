//! The decisions of a sweep. No I/O.

use std::collections::BTreeSet;

use mnode::SweepToken;
use model::cold::ColdCollect as _;
use model::{Code, DnodeId, Error, Result};
use store::cold::ObjectName;

use super::census::Census;
use super::format::{Listing, UnusedSince};

/// Who has swept the store last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastSweeper {
    /// The store has no token: it is new, or sweeps were stopped.
    Nobody,
    /// This server, which did not get to write the mnode's token to the store.
    Interrupted,
    /// This server.
    This,
    /// A copy of this server, or the server of which this is a copy.
    Other,
}

/// Only the highest token counts, so a write that arrives late cannot look like a copy.
pub(super) fn last_sweeper(own: SweepToken, listing: &Listing) -> LastSweeper {
    match listing.tokens.last() {
        None => LastSweeper::Nobody,
        Some(found) if *found == own.current => LastSweeper::This,
        Some(found) if *found == own.previous => LastSweeper::Interrupted,
        Some(_) => LastSweeper::Other,
    }
}

/// The high half of a token counts the sweeps, and the low half is random.
pub(super) fn next_token(own: SweepToken, random: u32) -> SweepToken {
    let count = (own.current >> 32).wrapping_add(1);
    SweepToken { current: (count << 32) | u64::from(random), previous: own.current }
}

/// The names in use, from two answers of each node. All first answers must precede all second ones.
///
/// The nodes are searched one after another, so a stub that moves could be missed on both sides. Equal stamps prove that
/// at one moment no stub was on its way, and that each had been in its place since the search of its node began. A later
/// stub is a copy of one of those, or belongs to a later upload. So an object that is unused once stays unused.
pub(super) fn names_in_use(answers: &[(DnodeId, Census, Census)]) -> Result<BTreeSet<ObjectName>> {
    let mut used = BTreeSet::new();
    for (dnode, first, second) in answers {
        if let Some(reason) = first.doubt.as_ref().or(second.doubt.as_ref()) {
            return Err(postponed(format!("on dnode {dnode}, {reason}")));
        }
        if first.stamp.is_none() || first.stamp != second.stamp {
            return Err(postponed(format!("dnode {dnode} is copying or removing a replica")));
        }
        let names = first.uploads.iter().chain(&first.stubs);
        used.extend(names.map(|&(store, number)| ObjectName { store, number }));
    }
    Ok(used)
}

/// The error of a sweep that needs no operator.
pub(super) fn postponed(reason: String) -> Error {
    Error::text(Code::Conflict, reason).hint("nothing is deleted until a later sweep succeeds")
}

/// The listed objects that are not `used`, each with the time of the first sweep that found it so.
pub(super) fn unused_since(
    listing: &Listing,
    used: &BTreeSet<ObjectName>,
    before: &UnusedSince,
    now_ns: i64,
) -> UnusedSince {
    let since_ns = |name: &ObjectName| before.get(name).map_or(now_ns, |since_ns| now_ns.min(*since_ns));
    listing
        .objects
        .keys()
        .filter(|name| !used.contains(*name))
        .map(|name| (*name, since_ns(name)))
        .cold_collect()
}
