//! A super table as a metric: its name and labels as they were written.

use std::sync::Arc;

use ingest::{POINT_VALUE, Role, written_name};
use model::{Result, StableInfo};

use super::matcher::{Matcher, Selector};
use super::wire::{Label, NAME_LABEL};

/// One selector applied to one super table.
pub(super) struct Metric {
    pub stable: Arc<StableInfo>,
    pub selector: Arc<Selector>,
    name: String,
    /// For each matcher, the position of the tag that it tests.
    tested_tags: Vec<Option<usize>>,
    /// For each tag, its label.
    labels: Vec<String>,
}

impl Metric {
    /// `None` unless the super table is a metric, and its name and the labels that it lacks satisfy the selector.
    ///
    /// If the selector requires a name, `stable` must be the super table that takes the writes of that name.
    pub fn select(
        stable: &Arc<StableInfo>,
        selector: &Arc<Selector>,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Option<Self>> {
        // A table from before format 10 has `_` for each dot of the name that was written.
        let name = selector.required_name().unwrap_or(&stable.name);
        for matcher in selector.matchers.iter().filter(|matcher| matcher.label == NAME_LABEL) {
            if !matcher.matches(name, is_late)? {
                return Ok(None);
            }
        }
        if !stable.schema.column(POINT_VALUE).is_some_and(|(_, value)| value.data_type.is_numeric()) {
            return Ok(None);
        }
        let labels: Vec<_> =
            stable.schema.tags.iter().map(|tag| label(stable, &tag.name).to_owned()).collect();
        let mut tested_tags = Vec::new();
        for matcher in &selector.matchers {
            let is_name = matcher.label == NAME_LABEL;
            let tag = labels.iter().position(|label| *label == matcher.label).filter(|_| !is_name);
            if tag.is_none() && !is_name && !matcher.matches("", is_late)? {
                return Ok(None);
            }
            tested_tags.push(tag);
        }
        let (stable, selector) = (Arc::clone(stable), Arc::clone(selector));
        Ok(Some(Self { stable, selector, name: name.to_owned(), tested_tags, labels }))
    }

    /// The matchers that test a tag, each with the position of that tag.
    pub fn tag_matchers(&self) -> impl Iterator<Item = (&Matcher, usize)> {
        self.selector
            .matchers
            .iter()
            .zip(&self.tested_tags)
            .filter_map(|(matcher, tag)| Some((matcher, (*tag)?)))
    }

    /// The labels of a child table, if they satisfy the selector. `value` gives the tag at a position, or "" for NULL.
    pub fn series<'a>(
        &self,
        value: impl Fn(usize) -> &'a str,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Option<Vec<Label>>> {
        for (matcher, tag) in self.tag_matchers() {
            if !matcher.matches(value(tag), is_late)? {
                return Ok(None);
            }
        }
        let tags = self.labels.iter().enumerate().map(|(tag, name)| (name.as_str(), value(tag)));
        let tags = tags.filter(|(name, value)| !value.is_empty() && *name != NAME_LABEL);
        let labels = tags.map(|(name, value)| Label { name: name.into(), value: value.into() });
        Ok(Some(labels.chain([Label { name: NAME_LABEL.into(), value: self.name.clone() }]).collect()))
    }
}

/// A tag keeps its suffix if another tag has the label without it, as `_rp` can. Labels must be distinct.
fn label<'a>(stable: &StableInfo, tag: &'a str) -> &'a str {
    let written = written_name(Role::Tag, tag);
    let is_taken =
        written != tag && written_name(Role::Tag, written) == written && stable.schema.tag(written).is_some();
    if is_taken { tag } else { written }
}
