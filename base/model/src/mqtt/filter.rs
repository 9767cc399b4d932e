//! Topic names and topic filters, by section 4.7 of the MQTT standard.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::error::{Code, Error, Result};

/// The longest string in an MQTT packet.
const BYTES_MAX: usize = 65_535;

/// A valid topic filter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Filter(String);

impl Filter {
    /// The filter as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it matches a topic name.
    #[must_use]
    pub fn matches(&self, topic: &str) -> bool {
        if topic.starts_with('$') && self.0.starts_with(['+', '#']) {
            return false;
        }
        let mut levels = topic.split('/');
        for own in self.0.split('/') {
            match (own, levels.next()) {
                ("#", _) => return true,
                ("+", Some(level)) if level != "#" => {}
                (_, Some(level)) if own == level => {}
                _ => return false,
            }
        }
        levels.next().is_none()
    }

    /// Whether it matches every topic that `other` matches.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        // `matches` lets only `+` and `#` match a level `+`, and only `#` match a level `#`.
        self.matches(&other.0)
    }
}

impl TryFrom<String> for Filter {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        check_text(&text)?;
        let mut levels = text.split('/').peekable();
        while let Some(level) = levels.next() {
            if level == "#" && levels.peek().is_some() {
                return Err(invalid(&text, "# must be the last level"));
            }
            if level.len() > 1 && level.contains(['+', '#']) {
                return Err(invalid(&text, "+ and # must be a whole level"));
            }
        }
        Ok(Self(text))
    }
}

impl FromStr for Filter {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.to_owned().try_into()
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Checks a topic name to publish to.
///
/// # Errors
/// It is empty or too long, starts with `$`, or contains NUL or a wildcard.
pub fn check_topic(topic: &str) -> Result<()> {
    check_client_topic(topic)?;
    if is_system_topic(topic) {
        return Err(invalid(topic, "a topic name cannot start with $"));
    }
    Ok(())
}

/// Whether a topic is `$SYS` or below it. Bridges report their state there, and the server drops such messages.
#[must_use]
pub fn is_system_topic(topic: &str) -> bool {
    topic.strip_prefix("$SYS").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Checks the topic name of a client's publish or will.
///
/// # Errors
/// As [`check_topic`], except for a [system topic](is_system_topic).
pub fn check_client_topic(topic: &str) -> Result<()> {
    check_text(topic)?;
    if topic.contains(['+', '#']) {
        return Err(invalid(topic, "a topic name cannot contain + or #"));
    }
    if topic.starts_with('$') && !is_system_topic(topic) {
        return Err(invalid(topic, "a topic name cannot start with $"));
    }
    Ok(())
}

fn check_text(text: &str) -> Result<()> {
    if text.is_empty() || text.len() > BYTES_MAX {
        return Err(invalid(text, "expected 1 to 65535 bytes"));
    }
    if text.contains('\0') {
        return Err(invalid(text, "NUL is not allowed"));
    }
    Ok(())
}

fn invalid(text: &str, reason: &str) -> Error {
    let start = text.get(..text.floor_char_boundary(200)).unwrap_or_default();
    Error::with(Code::MqttTopic, format_args!("{start:?}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(text: &str) -> Filter {
        text.parse().unwrap()
    }

    #[test]
    fn filters_match_as_the_standard_says() {
        for (text, matching, other) in [
            ("a/+/c", &["a/b/c", "a//c", "a/东/c"][..], &["a/c", "a/b/c/d", "A/b/c"][..]),
            ("a/#", &["a", "a/", "a/b/c"], &["ab", "/a"]),
            ("#", &["a", "/", "a/$b"], &["$SYS/x"]),
            ("+/b", &["a/b", "/b"], &["b", "$SYS/b"]),
            ("$SYS/#", &["$SYS/x"], &["SYS/x"]),
            ("+", &["a"], &["/a", "a/"]),
        ] {
            assert!(matching.iter().all(|topic| filter(text).matches(topic)), "{text}");
            assert!(!other.iter().any(|topic| filter(text).matches(topic)), "{text}");
        }
    }

    #[test]
    fn a_filter_covers_only_narrower_ones() {
        for (wide, narrow) in [("#", "+/a/#"), ("a/#", "a"), ("a/#", "a/+"), ("a/+", "a/b")] {
            assert!(filter(wide).covers(&filter(narrow)), "{wide} {narrow}");
            assert!(!filter(narrow).covers(&filter(wide)), "{wide} {narrow}");
        }
    }

    #[test]
    fn malformed_filters_and_topics_are_refused() {
        for text in ["", "a/#/b", "a+", "a/b#", "a\0", &"x".repeat(65_536)] {
            assert_eq!(text.parse::<Filter>().unwrap_err().code(), Code::MqttTopic);
        }
        for text in ["", "a/+", "#", "$SYS/x", "a\0"] {
            assert_eq!(check_topic(text).unwrap_err().code(), Code::MqttTopic);
        }
        assert!(check_topic("/a//$b").is_ok());
        assert!(["$SYS", "$SYS/x"].into_iter().all(|text| check_client_topic(text).is_ok()));
        assert!(["$SYSTEM/x", "$sys/x", "$SYS/#"].into_iter().all(|text| check_client_topic(text).is_err()));
    }
}
