//! The children that exist on the server, by name and by tags.

use std::sync::OnceLock;

use hashbrown::HashMap;
use model::Value;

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
    pub fn has(&self, name: &str, tags: &[Value]) -> bool {
        self.tags(name).is_some_and(|stored| are_same(stored, tags))
    }

    /// The sorted names of the children with these tags, unless the child `name` has them.
    pub fn others(&self, name: &str, tags: &[Value]) -> &[String] {
        if self.by_name.is_empty() || self.has(name, tags) {
            return &[];
        }
        let by_tags = self.by_tags.get_or_init(|| {
            let mut by_tags: HashMap<String, Vec<String>> = HashMap::with_capacity(self.by_name.len());
            for (name, tags) in &self.by_name {
                by_tags.entry(tags_key(tags)).or_default().push(name.clone());
            }
            by_tags.values_mut().for_each(|names| names.sort_unstable());
            by_tags
        });
        by_tags.get(&tags_key(tags)).map(Vec::as_slice).unwrap_or_default()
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
