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
//!
//! A super table that points did not create may have the series under the *imported* name, which `tidemark import` gives:
//! the super table and the tags, joined by `_`. That table is used if neither hashed name exists and it has the same tags.
//!
//! If no name finds a table, the writer searches by tags: see [`crate::identity`].

use md5::{Digest as _, Md5};
use model::limits::{NAME_BYTES_MAX, check_table_name};
use model::series::is_generated_name;
use model::{Code, Error, Result, StableInfo, TableInfo, TableKind, Value};

use super::point::Field;
use crate::identity::{imported_table_name, tag_text};
use crate::names::{POINT_TIME, RETENTION_POLICY, Role, written_name};
use crate::value::Scalar;

/// Ends each part of the alternate encoding. It does not occur in UTF-8.
const TERMINATOR: [u8; 1] = [0xff];
/// Comes before the retention policy. It does not occur in UTF-8 either.
const POLICY_MARK: [u8; 1] = [0xfe];
/// Bounds the lookups of imported names that end with empty tags.
const EMPTY_TAGS_MAX: usize = 4;

/// The search for a series' table, which takes two lookups and those of imported names.
#[derive(Debug)]
pub(super) struct TableSearch {
    /// The name that is looked up first.
    name: String,
    second: SecondName,
    imported: Option<Box<Imported>>,
    step: Step,
    /// Whether the client chose the name.
    is_named: bool,
}

/// The table that an import would have created for the series.
#[derive(Debug)]
struct Imported {
    name: String,
    /// In the super table's order, up to the last one that the series has.
    tags: Vec<Value>,
    /// How many longer names are left. Each further tag that the super table had during the import added a `_`.
    longer_names: usize,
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
    Imported { creates_alternate: bool },
    Done { is_alternate: bool, exists: bool },
    FoundImported,
    FoundByTags,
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
        Ok(Self { name: name.to_owned(), second, imported: None, step: Step::Primary, is_named: true })
    }

    /// The names that the table may have if it is not the first one.
    pub fn other_names(&self) -> impl Iterator<Item = &str> {
        let second = match &self.second {
            SecondName::None => None,
            SecondName::Folded(name) => Some(name),
            SecondName::Alternate(identity) => Some(&identity.alternate),
        };
        second.into_iter().chain(self.imported.as_ref().map(|imported| &imported.name)).map(String::as_str)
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
            return Self {
                name,
                second: SecondName::None,
                imported: None,
                step: Step::Primary,
                is_named: false,
            };
        }
        let name = hashed_name(Md5::new().chain_update(&text));
        let is_plain = ambiguous_tags.is_empty() && !looks_like_tags(measurement);
        let identity = Identity { text, alternate: hashed_name(alternate), ambiguous_tags, is_plain };
        Self {
            name,
            second: SecondName::Alternate(identity),
            imported: None,
            step: Step::Primary,
            is_named: false,
        }
    }

    /// Also looks for the imported name. `given` are the tags of the series, with their positions in `stable`.
    pub fn or_imported(self, stable: Option<&StableInfo>, given: &[(usize, Value)]) -> Self {
        let Some(stable) = stable.filter(|stable| is_foreign(stable)) else { return self };
        let last = given.iter().map(|(position, _)| *position).max().unwrap_or(0);
        let mut tags = vec![Value::Null; last + 1];
        for (position, value) in given {
            tags[*position] = value.clone();
        }
        let name = imported_table_name(&stable.name, &tags);
        let longer_names = stable.schema.tags.len().saturating_sub(tags.len()).min(EMPTY_TAGS_MAX);
        let is_valid = check_table_name(&name).is_ok();
        Self { imported: is_valid.then(|| Box::new(Imported { name, tags, longer_names })), ..self }
    }

    /// The name to look up next, unless the search is over.
    pub fn lookup(&self) -> Option<&str> {
        match (self.step, &self.second) {
            (Step::Primary, _) => Some(&self.name),
            (Step::Imported { .. }, _) => self.imported.as_ref().map(|imported| imported.name.as_str()),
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
        if let (Step::Imported { creates_alternate }, Some(imported)) = (self.step, &mut self.imported) {
            let rest = child_tags.and_then(|tags| tags.strip_prefix(imported.tags.as_slice()));
            if rest.is_some_and(|rest| rest.iter().all(Value::is_null)) {
                self.step = Step::FoundImported;
            } else if imported.longer_names > 0 && imported.name.len() < NAME_BYTES_MAX {
                imported.longer_names -= 1;
                imported.name.push('_');
            } else {
                self.step = Step::Done { is_alternate: creates_alternate, exists: false };
            }
            return;
        }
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
        if let (Step::Done { is_alternate, exists: false }, Some(_)) = (self.step, &self.imported) {
            self.step = Step::Imported { creates_alternate: is_alternate };
        }
    }

    /// Whether the last answer was the table of the series.
    pub const fn is_found(&self) -> bool {
        matches!(self.step, Step::Done { exists: true, .. } | Step::FoundImported)
    }

    /// The name with which the table is created, once [`Self::is_new`].
    pub fn created_name(&self) -> &str {
        match (self.step, &self.second) {
            (Step::Done { is_alternate: true, .. }, SecondName::Alternate(identity)) => &identity.alternate,
            _ => &self.name,
        }
    }

    /// Whether the tags identify the series, and none of its names has a table.
    pub const fn is_new(&self) -> bool {
        !self.is_named && matches!(self.step, Step::Done { exists: false, .. })
    }

    /// The name that the client chose, if no table has it.
    pub fn new_name(&self) -> Option<&str> {
        (self.is_named && matches!(self.step, Step::Done { exists: false, .. })).then_some(self.name.as_str())
    }

    /// Whether the search has ended with the primary or the alternate name.
    pub const fn has_hashed_name(&self) -> bool {
        !self.is_named && matches!(self.step, Step::Done { .. })
    }

    /// Ends the search with a table that has the tags of the series.
    pub fn end_by_tags(&mut self, name: String) {
        (self.name, self.step) = (name, Step::FoundByTags);
    }

    pub fn finish(self) -> Result<ChosenTable> {
        if matches!(self.step, Step::FoundByTags) {
            return Ok(ChosenTable { name: self.name, exists: true, is_exclusive: true });
        }
        if let (Step::FoundImported, Some(imported)) = (self.step, self.imported) {
            return Ok(ChosenTable { name: imported.name, exists: true, is_exclusive: true });
        }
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

/// The name with which points would create the child of `stable` that has `tags`, given as stored names and values.
#[must_use]
pub fn series_table_name(stable: &str, tags: &[(&str, &Value)]) -> String {
    let tags = Vec::from_iter(tags.iter().map(|(name, value)| (*name, tag_text(value))));
    let (mut fields, mut policy) = (Vec::new(), None);
    for (name, value) in tags.iter().filter(|(_, value)| !value.is_empty()) {
        if *name == RETENTION_POLICY {
            policy = Some(value.as_str());
        } else {
            let (name, value) = (written_name(Role::Tag, name).into(), Scalar::nchar(value.as_str().into()));
            fields.push(Field { name, value, offset: 0 });
        }
    }
    fields.sort_by(|a, b| a.name.cmp(&b.name));
    let search = TableSearch::hashed(stable, &fields, policy);
    match search.second {
        SecondName::Alternate(identity) if !identity.is_plain => identity.alternate,
        _ => search.name,
    }
}

/// Whether a child of `stable` has the form of a hashed or imported name, so that it can be the table of a series.
#[must_use]
pub fn is_series_name(stable: &StableInfo, child: &str) -> bool {
    is_generated_name(child)
        || (is_foreign(stable) && child.starts_with(&(stable.name.replace('.', "_") + "_")))
}

/// Whether points did not create the super table.
pub(super) fn is_foreign(stable: &StableInfo) -> bool {
    stable.schema.columns.first().is_some_and(|time| time.name != POINT_TIME)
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
