//! What the server creates for its own use. Lists fold it away, but its problems are reported like any other.

use engine::TopicStatus;

/// Whether the server defines the tables of the database `name`. Its vgroups are internal too.
pub(crate) fn is_database(name: &str) -> bool {
    matches!(name, "information_schema" | "performance_schema") || model::is_server_database(name)
}

/// Whether the server created `topic`. A user's topic on an internal database is the user's.
pub(crate) fn is_topic(topic: &TopicStatus) -> bool {
    is_topic_name(&topic.info.name)
}

/// As [`is_topic`].
pub(crate) fn is_topic_name(name: &str) -> bool {
    name == model::mqtt::MESSAGES_TOPIC
        || name.starts_with(model::rules::LOG_PREFIX)
        || model::alert::is_internal_topic(name)
}
