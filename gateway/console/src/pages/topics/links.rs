//! The addresses of these pages, and links to them and to others.

use engine::GroupManager;
use maud::{Html, html};

use crate::ui::{Section, href};

pub(super) const CREATE: &str = "/console/topics/new";
pub(super) const TOPIC: &str = "/console/topic";
pub(super) const TAIL: &str = "/console/topic/tail";
pub(super) const DROP_TOPIC: &str = "/console/topic/drop";
pub(super) const GROUP: &str = "/console/group";
pub(super) const RESET: &str = "/console/group/reset";
pub(super) const DROP_GROUP: &str = "/console/group/drop";

pub(super) fn topic(name: &str) -> String {
    href(TOPIC, &[("name", name)])
}

pub(super) fn group(topic: &str, name: &str) -> String {
    href(GROUP, &[("topic", topic), ("name", name)])
}

/// The integration or queue behind an internal group.
pub(super) fn manager(manager: &GroupManager) -> Html {
    html! {
        @match manager {
            GroupManager::Integration(Some(name)) => {
                "integration " a href=(href("/console/integration", &[("name", name)])) { (name) }
            }
            GroupManager::Integration(None) => { "another user's integration" }
            GroupManager::Queue(name) => {
                "queue " a href=(href("/console/queue", &[("name", name)])) { (name) }
            }
        }
    }
}

/// The way back to the list, and to the topic if there is one.
pub(super) fn breadcrumb(parent: Option<&str>) -> Html {
    html! {
        nav.breadcrumb aria-label="Breadcrumb" {
            a href=(Section::Topics.path()) { "Topics" }
            @if let Some(name) = parent { " / " a href=(topic(name)) { (name) } }
        }
    }
}
