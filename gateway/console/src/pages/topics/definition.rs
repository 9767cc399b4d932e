//! Describes a topic's definition.

use engine::{TopicKind, TopicMeta};

/// `Super table, with meta`
pub(super) fn kind(kind: &TopicKind, meta: TopicMeta) -> String {
    let source = match kind {
        TopicKind::Query { .. } => "Query",
        TopicKind::Stable(_) => "Super table",
        TopicKind::Database => "Database",
    };
    match meta {
        TopicMeta::Without => source.to_owned(),
        TopicMeta::With => format!("{source}, with meta"),
        TopicMeta::Only => format!("{source}, only meta"),
    }
}

/// The start of what follows AS in a CREATE TOPIC or RELOAD TOPIC statement, on one line.
pub(super) fn source(sql: &str, chars_max: usize) -> String {
    let mut words = sql.split_whitespace();
    let mut is_quoted = false;
    let found = words.any(|word| {
        is_quoted ^= word.matches(['`', '"']).count() % 2 == 1;
        !is_quoted && word.eq_ignore_ascii_case("as")
    });
    let words = if found { words } else { sql.split_whitespace() };
    clip(&Vec::from_iter(words.take(chars_max)).join(" "), chars_max)
}

/// At most `chars_max` characters of `text`, and an ellipsis if it has more.
pub(super) fn clip(text: &str, chars_max: usize) -> String {
    let start: String = text.chars().take(chars_max).collect();
    if start.len() < text.len() { start + "…" } else { start }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_follows_the_name() {
        assert_eq!(source("create topic `a as b` as\n select v as w from t", 99), "select v as w from t");
        assert_eq!(source("CREATE TOPIC t WITH META AS DATABASE 电力数据", 11), "DATABASE 电力…");
        assert_eq!(source("CREATE TOPIC t AS(SELECT 1)", 99), "CREATE TOPIC t AS(SELECT 1)");
    }
}
