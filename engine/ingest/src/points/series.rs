//! Chooses the child table of a series. The names are part of the stored format.
//!
//! The *primary* name is TDengine's: the MD5 of `measurement,key=value,..` with sorted keys and no escapes. Several
//! series can share that text, but at most one of them is *plain*: its separators can be told from its content. Only a
//! plain series creates a table under the primary name, so concurrent writers cannot collide. The others use the
//! *alternate* name, which hashes an unambiguous encoding.
//!
//! Version 0.1 gave every series its primary name. The tags of an existing table therefore decide who owns it.
//!
//! Both hash the name of the super table and the tags as they are written. A series with a retention policy always has
//! the alternate name, which then includes the policy.

use md5::{Digest as _, Md5};
use model::limits::check_table_name;
use model::{Code, Error, Result, StableInfo, TableInfo, TableKind, Value};

use super::point::Field;

/// Ends each part of the alternate encoding. It does not occur in UTF-8.
const TERMINATOR: [u8; 1] = [0xff];
/// Comes before the retention policy. It does not occur in UTF-8 either.
const POLICY_MARK: [u8; 1] = [0xfe];

/// The search for a series' table, which takes one or two lookups.
#[derive(Debug)]
pub(super) struct TableSearch {
    /// The name that is looked up first.
    name: String,
    second: SecondName,
    step: Step,
}

/// Where else the series may be.
#[derive(Debug)]
enum SecondName {
    None,
    /// The client chose a name with dots, and an earlier release may have stored it with underscores.
    Folded(String),
    Alternate(Identity),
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
    /// For a name that the client chose. `folds_names` describes the super table.
    pub fn named(name: &str, folds_names: bool) -> Result<Self> {
        check_table_name(name)?;
        let second = match folds_names && name.contains('.') {
            true => SecondName::Folded(name.replace('.', "_")),
            false => SecondName::None,
        };
        Ok(Self { name: name.to_owned(), second, step: Step::Primary })
    }

    /// The name that the table has if it is not the first one.
    pub fn second_name(&self) -> Option<&str> {
        match &self.second {
            SecondName::None => None,
            SecondName::Folded(name) => Some(name),
            SecondName::Alternate(identity) => Some(&identity.alternate),
        }
    }

    /// The name that is looked up first.
    pub fn first_name(&self) -> &str {
        &self.name
    }

    /// `tags` are sorted by name.
    pub fn hashed(measurement: &str, tags: &[Field<'_>], retention_policy: Option<&str>) -> Self {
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
        if let Some(policy) = retention_policy {
            let name = hashed_name(alternate.chain_update(POLICY_MARK).chain_update(policy));
            return Self { name, second: SecondName::None, step: Step::Primary };
        }
        let name = hashed_name(Md5::new().chain_update(&text));
        let is_plain = ambiguous_tags.is_empty() && !looks_like_tags(measurement);
        let identity = Identity { text, alternate: hashed_name(alternate), ambiguous_tags, is_plain };
        Self { name, second: SecondName::Alternate(identity), step: Step::Primary }
    }

    /// The name to look up next, unless the search is over.
    pub fn lookup(&self) -> Option<&str> {
        match (self.step, &self.second) {
            (Step::Primary, _) => Some(&self.name),
            (Step::Alternate { .. }, SecondName::Folded(name)) => Some(name),
            (Step::Alternate { .. }, SecondName::Alternate(identity)) => Some(&identity.alternate),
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
        self.step = match (self.step, &self.second) {
            (Step::Primary, SecondName::Folded(_)) if !exists => Step::Alternate { may_create_primary: true },
            (Step::Alternate { .. }, SecondName::Folded(_)) => {
                Step::Done { is_alternate: child_tags.is_some(), exists: child_tags.is_some() }
            }
            (Step::Primary, SecondName::Alternate(identity))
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
        let (name, is_exclusive) = match self.second {
            SecondName::Folded(name) if is_alternate => (name, true),
            SecondName::Alternate(identity) if is_alternate => (identity.alternate, true),
            SecondName::Alternate(identity) => (self.name, identity.is_plain),
            SecondName::Folded(_) | SecondName::None => (self.name, true),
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
