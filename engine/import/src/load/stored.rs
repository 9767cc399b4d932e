//! The children that exist on the server, by name and by tags.

use std::sync::OnceLock;

use hashbrown::HashMap;
use ingest::identity::has_tags;
use model::Value;
use model::tag_digest::is_absent;

use crate::plan::Plan;

#[derive(Default)]
pub struct StoredChildren {
    by_name: HashMap<String, Vec<Value>>,
    /// Built for the first child that is not found by its name.
    by_tags: OnceLock<HashMap<String, Vec<String>>>,
    /// Whether they are known. They are not for a user without READ.
    pub is_listed: bool,
}

impl StoredChildren {
    pub fn new(by_name: HashMap<String, Vec<Value>>) -> Self {
        Self { by_name, by_tags: OnceLock::new(), is_listed: true }
    }

    pub fn tags(&self, name: &str) -> Option<&Vec<Value>> {
        self.by_name.get(name)
    }

    /// Whether the child `name` exists with these tags.
    pub fn has(&self, plan: &Plan, name: &str, tags: &[Value]) -> bool {
        self.tags(name).is_some_and(|stored| is_series(plan, stored, tags))
    }

    /// The children with these tags, sorted by name, unless the child `name` has them.
    pub fn others(&self, plan: &Plan, name: &str, tags: &[Value]) -> Vec<(&str, &[Value])> {
        if self.by_name.is_empty() || self.has(plan, name, tags) {
            return Vec::new();
        }
        let by_tags = self.by_tags.get_or_init(|| {
            let mut by_tags: HashMap<String, Vec<String>> = HashMap::with_capacity(self.by_name.len());
            for (name, tags) in &self.by_name {
                by_tags.entry(series_key(plan, tags)).or_default().push(name.clone());
            }
            by_tags.values_mut().for_each(|names| names.sort_unstable());
            by_tags
        });
        let names = by_tags.get(&series_key(plan, tags)).into_iter().flatten();
        names.filter_map(|name| Some((name.as_str(), self.tags(name)?.as_slice()))).collect()
    }
}

/// A text that only equal tags share.
pub fn tags_key(tags: &[Value]) -> String {
    format!("{tags:?}")
}

/// Equality under which a NaN tag equals itself.
pub fn are_same(tags: &[Value], others: &[Value]) -> bool {
    let is_same = |pair: (&Value, &Value)| match pair {
        (Value::Float(a), Value::Float(b)) if a.is_nan() => b.is_nan(),
        (Value::Double(a), Value::Double(b)) if a.is_nan() => b.is_nan(),
        (a, b) => a == b,
    };
    tags.len() == others.len() && tags.iter().zip(others).all(is_same)
}

/// A text that two sets of tags share if [`is_series`] holds.
fn series_key(plan: &Plan, tags: &[Value]) -> String {
    let compared = |(at, tag): &(usize, &Value)| !is_absent(tag) && !plan.name.omitted_tags.contains(at);
    format!("{:?}", Vec::from_iter(tags.iter().enumerate().filter(compared)))
}

/// Whether a child with the `stored` tags has the `given` ones of a line.
pub fn is_series(plan: &Plan, stored: &[Value], given: &[Value]) -> bool {
    let is_omitted = |at| plan.name.omitted_tags.contains(&at);
    stored.len() == given.len()
        && has_tags(stored, |at| given.get(at).filter(|_| !is_omitted(at)), is_omitted)
}
