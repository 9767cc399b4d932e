//! What a sweep keeps in the store, beside the parts of the objects and the marker.
//!
//! ```text
//! <store>/token.<16 hex digits>   the token of the latest sweep; its content means nothing
//! <store>/unused                  a line `<object name> <nanoseconds>` for each unused object, and a checksum
//! <store>/sweeps-stopped          stops all sweeps while it exists; its content is for the operator
//! ```

use std::collections::BTreeMap;

use model::cold::ColdSort as _;
use store::cold::{ListedObject, ObjectName};

use crate::local::checked_text;
use crate::local::tier::marker::{PARTIAL_SEPARATOR, marker_key};

const TOKEN: &str = "token.";
const UNUSED: &str = "unused";
const STOP: &str = "sweeps-stopped";

/// When a sweep first found each object unused, in nanoseconds since the epoch.
pub(super) type UnusedSince = BTreeMap<ObjectName, i64>;

/// The keys of one store id. Those that it does not know are left alone.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub has_marker: bool,
    pub is_stopped: bool,
    /// In ascending order.
    pub tokens: Vec<u64>,
    /// The length of `unused`.
    pub unused_bytes: Option<u64>,
    /// The parts of each object, with those whose write was interrupted.
    pub objects: BTreeMap<ObjectName, Vec<ListedObject>>,
}

impl Listing {
    pub fn of(store_id: u64, listed: Vec<ListedObject>) -> Self {
        let (marker, stop, unused) = (marker_key(store_id), stop_key(store_id), unused_key(store_id));
        let mut listing = Self::default();
        for entry in listed {
            let key = entry.key.as_str();
            let whole = key.split_once(PARTIAL_SEPARATOR).map_or(key, |(whole, _)| whole);
            if let Some(name) = ObjectName::from_key(whole).filter(|name| name.store == store_id) {
                listing.objects.entry(name).or_default().push(entry);
                continue;
            }
            listing.has_marker |= key == marker;
            listing.is_stopped |= key == stop;
            if key == unused {
                listing.unused_bytes = Some(entry.bytes);
            }
            let token = key.rsplit_once(TOKEN).and_then(|(_, digits)| u64::from_str_radix(digits, 16).ok());
            listing.tokens.extend(token.filter(|token| token_key(store_id, *token) == key));
        }
        listing.tokens.cold_sort();
        listing
    }
}

pub(super) fn token_key(store_id: u64, token: u64) -> String {
    format!("{}{TOKEN}{token:016x}", ObjectName::key_prefix(store_id))
}

pub(super) fn unused_key(store_id: u64) -> String {
    format!("{}{UNUSED}", ObjectName::key_prefix(store_id))
}

pub(super) fn stop_key(store_id: u64) -> String {
    format!("{}{STOP}", ObjectName::key_prefix(store_id))
}

pub(super) fn encode(unused: &UnusedSince) -> String {
    let lines = Vec::from_iter(unused.iter().map(|(name, since_ns)| format!("{name} {since_ns}\n")));
    checked_text::seal(&lines.concat())
}

/// `None` if it is damaged.
pub(super) fn decode(bytes: &[u8]) -> Option<UnusedSince> {
    let entry = |line: &str| -> Option<(ObjectName, i64)> {
        let (name, since_ns) = line.split_once(' ')?;
        ObjectName::parse(name).zip(since_ns.parse().ok())
    };
    checked_text::open(bytes)?.lines().map(entry).collect()
}
