//! Chooses the child table of a series. The names are part of the stored format.
//!
//! The *primary* name is TDengine's: the MD5 of `measurement,key=value,..` with sorted keys and no escapes. Several
//! series can share that text, but at most one of them is *plain*: its separators can be told from its content. Only a
//! plain series creates a table under the primary name, so concurrent writers cannot collide. The others use the
//! *alternate* name, which hashes an unambiguous encoding.
//!
//! Version 0.1 gave every series its primary name. The tags of an existing table therefore decide who owns it.

use md5::{Digest as _, Md5};
use model::{Code, Error, Result, StableInfo, TableInfo, TableKind, Value};

use super::point::Field;

const TABLE_NAME_BYTES_MAX: usize = 192;
/// Ends each part of the alternate encoding. It does not occur in UTF-8.
const TERMINATOR: [u8; 1] = [0xff];

/// The search for a series' table, which takes one or two lookups.
#[derive(Debug)]
pub(super) struct TableSearch {
    /// The primary name, or the one that the client chose.
    name: String,
    /// `None` if the client chose the name.
    identity: Option<Identity>,
    step: Step,
}

#[derive(Debug)]
struct Identity {
    text: String,
    alternate: String,
    ambiguous_tags: Vec<(String, String)>,
    is_plain: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Primary,
    Alternate { may_create_primary: bool },
    Done { is_alternate: bool, exists: bool },
    NameTaken,
}

/// The result of a [`TableSearch`].
pub(super) struct ChosenTable {
    pub name: String,
    pub exists: bool,
    /// False if another series could get the name after DROP TABLE.
    pub is_exclusive: bool,
}

impl TableSearch {
    pub fn named(name: &str) -> Result<Self> {
        Ok(Self { name: table_name(name)?, identity: None, step: Step::Primary })
    }

    /// `tags` are sorted by name.
    pub fn hashed(measurement: &str, tags: &[Field<'_>]) -> Self {
        let mut text = String::with_capacity(256) + measurement;
        let mut alternate = Md5::new().chain_update(measurement).chain_update(TERMINATOR);
        let mut ambiguous_tags = Vec::new();
        for tag in tags {
            let (key, value) = (&*tag.name, &*tag.value.text());
            text.extend([",", key, "=", value]);
            for part in [key.as_bytes(), &TERMINATOR, value.as_bytes(), &TERMINATOR] {
                alternate.update(part);
            }
            if is_ambiguous(key, value) {
                ambiguous_tags.push((key.to_owned(), value.to_owned()));
            }
        }
        let name = hashed_name(Md5::new().chain_update(&text));
        let is_plain = ambiguous_tags.is_empty() && !looks_like_tags(measurement);
        let identity = Identity { text, alternate: hashed_name(alternate), ambiguous_tags, is_plain };
        Self { name, identity: Some(identity), step: Step::Primary }
    }

    /// The name to look up next, unless the search is over.
    pub fn lookup(&self) -> Option<&str> {
        match (self.step, &self.identity) {
            (Step::Primary, _) => Some(&self.name),
            (Step::Alternate { .. }, Some(identity)) => Some(&identity.alternate),
            _ => None,
        }
    }

    /// Takes the answer to [`Self::lookup`].
    pub fn advance(&mut self, stable: &StableInfo, found: Option<&TableInfo>) {
        let exists = found.is_some();
        let child_tags = found.and_then(|table| match &table.kind {
            TableKind::Child { stable: uid, tags } if *uid == stable.uid => Some(tags),
            _ => None,
        });
        self.step = match (self.step, &self.identity) {
            (Step::Primary, Some(identity))
                if !child_tags.is_some_and(|tags| identity.owns(stable, tags)) =>
            {
                Step::Alternate { may_create_primary: identity.is_plain && !exists }
            }
            _ if exists && child_tags.is_none() => Step::NameTaken,
            (Step::Alternate { may_create_primary }, _) => {
                Step::Done { is_alternate: exists || !may_create_primary, exists }
            }
            _ => Step::Done { is_alternate: false, exists },
        };
    }

    pub fn finish(self) -> Result<ChosenTable> {
        let Step::Done { is_alternate, exists } = self.step else { return Err(name_taken(&self.name)) };
        let (name, is_exclusive) = match self.identity {
            Some(identity) if is_alternate => (identity.alternate, true),
            identity => (self.name, identity.is_none_or(|identity| identity.is_plain)),
        };
        Ok(ChosenTable { name, exists, is_exclusive })
    }
}

impl Identity {
    /// Whether this series created the table with its primary name. Series with the same text differ in their ambiguous
    /// tags. Only those are compared, so that a table keeps its series after SET TAG on another tag.
    fn owns(&self, stable: &StableInfo, values: &[Value]) -> bool {
        let stored = stable.schema.tags.iter().zip(values).filter_map(|(tag, value)| match value {
            Value::Text(value) if is_ambiguous(&tag.name, value) => Some((tag.name.clone(), value.clone())),
            _ => None,
        });
        let mut stored: Vec<_> =
            stored.filter(|(key, value)| self.text.contains(&format!(",{key}={value}"))).collect();
        stored.sort_unstable();
        stored == self.ambiguous_tags
    }
}

fn is_ambiguous(key: &str, value: &str) -> bool {
    key.bytes().any(|byte| matches!(byte, b',' | b'=')) || looks_like_tags(value)
}

fn looks_like_tags(text: &str) -> bool {
    text.bytes().skip_while(|byte| *byte != b',').any(|byte| byte == b'=')
}

fn hashed_name(digest: Md5) -> String {
    format!("t_{:032x}", u128::from_be_bytes(digest.finalize().into()))
}

pub(super) fn name_taken(table: &str) -> Error {
    Error::with(Code::OtherStable, table).hint("give the series another table name, or drop that table")
}

/// A measurement or tag value as a table name, which cannot contain a dot.
pub(super) fn table_name(name: &str) -> Result<String> {
    match name.len() {
        0 => Err(Error::with(Code::InvalidIdentifier, "the table name is empty")),
        1..=TABLE_NAME_BYTES_MAX => Ok(name.replace('.', "_")),
        _ => Err(Error::with(Code::TableNameTooLong, name)),
    }
}
