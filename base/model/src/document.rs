//! Small named JSON documents in the catalog: the console's dashboards and saved queries.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::{Code, Error, Result};

/// The longest name of a document.
pub const NAME_BYTES_MAX: usize = 128;

/// What a document is. Each kind has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DocumentKind {
    /// Every user can read it. Its owner and super users can change it.
    Dashboard,
    /// Only its owner knows of it, and each user has their own names.
    Query,
}

impl DocumentKind {
    /// As messages call it.
    #[must_use]
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Dashboard => "dashboard",
            Self::Query => "saved query",
        }
    }

    /// The longest body.
    #[must_use]
    pub const fn bytes_max(self) -> usize {
        match self {
            Self::Dashboard => 256 << 10,
            Self::Query => 64 << 10,
        }
    }
}

/// A stored document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    /// Never changes, and is never reused.
    pub id: u64,
    /// Never changes.
    pub kind: DocumentKind,
    /// Compared with its case.
    pub name: String,
    /// The user who created it, or root if that user was dropped.
    pub owner: String,
    /// Rises with every change of the name or the body, by any amount.
    pub revision: u64,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// Milliseconds since the epoch.
    pub updated_ms: i64,
    /// A JSON object. The server does not interpret its members.
    pub body: String,
}

impl Document {
    /// Whether `user` may read it.
    #[must_use]
    pub fn is_visible_to(&self, user: &str) -> bool {
        self.kind == DocumentKind::Dashboard || self.owner == user
    }

    /// Whether it has the name and the body of `draft`.
    #[must_use]
    pub fn equals(&self, draft: &DocumentDraft) -> bool {
        self.name == draft.name && self.body == draft.body
    }
}

/// The parts of a document that a user chooses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocumentDraft {
    /// What it is.
    pub kind: DocumentKind,
    /// At most [`NAME_BYTES_MAX`] bytes.
    pub name: String,
    /// A JSON object of at most [`DocumentKind::bytes_max`] bytes.
    pub body: String,
}

impl DocumentDraft {
    /// Checks the name and the body.
    ///
    /// # Errors
    /// [`Code::DocumentInvalid`].
    pub fn check(&self) -> Result<()> {
        let Self { kind, name, body } = self;
        let invalid =
            |problem: &str| Error::text(Code::DocumentInvalid, format!("the {} {problem}", kind.noun()));
        let is_plain = name.trim() == name && !name.contains(char::is_control);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !is_plain {
            return Err(invalid("has an invalid name").hint(format!(
                "use 1 to {NAME_BYTES_MAX} bytes, without control characters or spaces at the ends"
            )));
        }
        if body.len() > kind.bytes_max() {
            let problem = format!("is too large: bytes={} bytes_max={}", body.len(), kind.bytes_max());
            return Err(invalid(&problem).hint("divide it into several"));
        }
        match serde_json::from_str::<Map<String, Value>>(body) {
            Ok(_) => Ok(()),
            Err(error) => {
                let problem =
                    format!("is not a JSON object: line={} column={}", error.line(), error.column());
                Err(invalid(&problem).hint("correct the JSON"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, body: &str) -> Result<()> {
        DocumentDraft { kind: DocumentKind::Query, name: name.into(), body: body.into() }.check()
    }

    #[test]
    fn a_name_is_short_visible_text() {
        for name in ["a", "<b>Küche</b> / 1", &"n".repeat(NAME_BYTES_MAX)] {
            assert!(check(name, "{}").is_ok(), "{name}");
        }
        for name in ["", " a", "a\u{a0}", "a\nb", &"n".repeat(NAME_BYTES_MAX + 1)] {
            assert_eq!(check(name, "{}").unwrap_err().code(), Code::DocumentInvalid, "{name}");
        }
    }

    #[test]
    fn a_body_is_a_json_object_of_bounded_size() {
        let padded = |bytes: usize| format!("{{}}{}", " ".repeat(bytes - 2));
        assert!(check("q", &padded(64 << 10)).is_ok());
        assert!(check("q", &padded((64 << 10) + 1)).unwrap_err().message().contains("bytes_max=65536"));
        for body in ["", "[]", "1", "{", "{} {}", &format!("{{\"a\":{}", "[".repeat(10_000))] {
            assert!(check("q", body).unwrap_err().message().contains("not a JSON object"), "{body}");
        }
    }
}
