//! The types of nodes that the console offers, under the names of the manual.

use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Map, Value};

const CLASS_PREFIX: &str = "org.thingsboard.rule.engine.";

pub(super) static GROUPS: LazyLock<Vec<TypeGroup>> =
    LazyLock::new(|| serde_json::from_str(include_str!("node_types.json")).unwrap_or_default());

#[derive(Deserialize)]
pub(super) struct TypeGroup {
    pub title: String,
    pub types: Vec<NodeType>,
}

#[derive(Deserialize)]
pub(super) struct NodeType {
    /// A file may use it in place of the class.
    pub name: String,
    /// ThingsBoard's class, without its prefix.
    class: String,
    pub summary: String,
    /// Without `Failure`.
    pub relations: Vec<String>,
    /// Whether its script, its configuration or the message can name more relations.
    #[serde(default)]
    pub has_other_relations: bool,
    /// What a new node starts with.
    pub configuration: Map<String, Value>,
}

impl NodeType {
    /// Takes the spellings that the compiler takes.
    pub fn find(kind: &str) -> Option<&'static Self> {
        let class = kind.strip_prefix(CLASS_PREFIX).unwrap_or(kind);
        let mut all = GROUPS.iter().flat_map(|group| &group.types);
        all.find(|known| known.class == class || known.name.eq_ignore_ascii_case(kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_leads_to_the_name_in_the_manual() {
        let name = |kind| NodeType::find(kind).map(|found| found.name.as_str());
        assert_eq!(name("org.thingsboard.rule.engine.filter.TbJsSwitchNode"), Some("switch"));
        assert_eq!(name("filter.TbMsgTypeFilterNode"), Some("message type filter"));
        assert_eq!(name("Create Alarm"), Some("create alarm"));
        assert_eq!(name("sms.TbSendSmsNode"), None);
    }
}
