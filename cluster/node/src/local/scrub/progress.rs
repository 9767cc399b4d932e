//! `DIR/SCRUB`: what a scrub needs after a restart. Losing it starts the pass again, and forgets the known damage.

use std::collections::BTreeSet;

use crate::local::checked_text;

/// A group, and a path in its directory. A pass reads files in this order.
pub(super) type Place = (u32, String);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The last file that the current pass has read.
    pub after: Option<Place>,
    /// When the last pass ended. It is only shown, so a wrong clock does no harm.
    pub finished_ns: Option<i64>,
    /// The files whose paths start like one of these were damaged, and are read first after a restart.
    pub suspects: BTreeSet<Place>,
    /// Those of `suspects` whose object was lost.
    pub lost: BTreeSet<Place>,
}

impl Progress {
    pub fn encode(&self) -> String {
        let mut lines = Vec::from_iter(self.finished_ns.map(|ns| format!("finished {ns}\n")));
        lines.extend(self.after.iter().map(|(group, path)| format!("after {group} {path}\n")));
        lines.extend(self.suspects.iter().map(|(group, path)| format!("damaged {group} {path}\n")));
        lines.extend(self.lost.iter().map(|(group, path)| format!("lost {group} {path}\n")));
        checked_text::seal(&lines.concat())
    }

    /// `None` if the file is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let place = |text: &str| -> Option<Place> {
            let (group, path) = text.split_once(' ')?;
            Some((group.parse().ok()?, path.to_owned()))
        };
        let mut progress = Self::default();
        for line in checked_text::open(bytes)?.lines() {
            match line.split_once(' ')? {
                ("finished", ns) => progress.finished_ns = Some(ns.parse().ok()?),
                ("after", text) => progress.after = Some(place(text)?),
                ("damaged", text) => progress.suspects.extend([place(text)?]),
                ("lost", text) => progress.lost.extend([place(text)?]),
                _ => {}
            }
        }
        Some(progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_pinned_and_a_change_is_noticed() {
        let progress = Progress {
            after: Some((2, "data/a".into())),
            finished_ns: Some(-7),
            suspects: [(1, String::new()), (3, "wal/".into())].into(),
            lost: [(4, "data/b".into())].into(),
        };
        let text = progress.encode();
        assert!(
            text.starts_with(
                "finished -7\nafter 2 data/a\ndamaged 1 \ndamaged 3 wal/\nlost 4 data/b\ncrc32 "
            )
        );
        assert_eq!(Progress::decode(text.as_bytes()), Some(progress));
        assert_eq!(Progress::decode(text.replace("after 2", "after 3").as_bytes()), None);
    }
}
