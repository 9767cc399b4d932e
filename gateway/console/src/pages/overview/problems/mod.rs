//! Finds what needs an operator's attention. All of it is a pure function of the [`Facts`].

mod consumers;
mod storage;

pub(super) use self::storage::{REPLICA_LAG_MAX, disk_tone, memory_tone};
use model::cold::ColdSort as _;

use super::facts::Facts;
use crate::ui::Tone;

/// A longer error text is cut, because the linked page has all of it.
const DETAIL_CHARS_MAX: usize = 240;

/// One entry of the list.
#[derive(Debug)]
pub(super) struct Problem {
    pub tone: Tone,
    /// Names the object, and stays the same while the problem lasts.
    pub title: String,
    /// Figures or the error, as a sentence. May be empty.
    pub detail: String,
    pub remedy: &'static str,
    pub href: String,
}

impl Problem {
    fn new(tone: Tone, title: String, href: impl Into<String>, remedy: &'static str) -> Self {
        Self { tone, title, detail: String::new(), remedy, href: href.into() }
    }

    fn detail(self, text: impl AsRef<str>) -> Self {
        let mut chars = text.as_ref().chars();
        let mut detail = String::from_iter(chars.by_ref().take(DETAIL_CHARS_MAX));
        detail.extend(chars.next().map(|_| '…'));
        Self { detail, ..self }
    }
}

/// Worst first. Within a level, causes come before their effects: nodes, vgroups, then what reads from them.
pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let mut problems = storage::find(&facts.cluster);
    problems.extend(consumers::find(facts));
    if let Some((_, error)) = facts.unknown.first() {
        let sources = Vec::from_iter(facts.unknown.iter().map(|(source, _)| *source)).join(", ");
        let remedy = "Bring back the offline nodes and vgroups. The page tries again with each update.";
        let problem = Problem::new(Tone::Warning, format!("Could not check {sources}"), "#nodes", remedy);
        problems.push(problem.detail(error.message()));
    }
    problems.cold_sort_by_key(|problem| problem.tone);
    problems
}

#[cfg(test)]
mod tests;
