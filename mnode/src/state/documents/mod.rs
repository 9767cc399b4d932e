//! Dashboards and saved queries. The caller checks a draft's name and body.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::document::{Document, DocumentDraft, DocumentKind};
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::{Event, MnodeState, ROOT};

const DOCUMENTS_MAX: usize = 10_000;
const DASHBOARDS_MAX: usize = 500;
const BYTES_MAX: usize = 16 << 20;
const USER_QUERIES_MAX: usize = 200;
/// This and the next do not apply to super users.
const USER_DASHBOARDS_MAX: usize = 100;
const USER_BYTES_MAX: usize = 4 << 20;

/// All documents. A copy shares their bodies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Documents {
    /// An id is the version of the log record that created the document, and a revision that of its last change.
    pub(super) by_id: BTreeMap<u64, Arc<Document>>,
}

/// A change of one document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum DocumentChange {
    /// Adds a document. With `or_replace`, one of that name gets the new body, whatever its revision.
    Create { draft: DocumentDraft, or_replace: bool, if_not_exists: bool },
    /// Replaces the name and the body, if the document is still at `revision`.
    Save { id: u64, revision: u64, draft: DocumentDraft },
    /// Removes a document.
    Delete { id: u64, if_exists: bool },
}

impl Documents {
    /// The documents of one kind that `user` may read, in order of creation.
    pub fn visible<'a>(
        &'a self,
        user: &'a str,
        kind: DocumentKind,
    ) -> impl Iterator<Item = &'a Arc<Document>> + Clone {
        self.by_id.values().filter(move |document| document.kind == kind && document.is_visible_to(user))
    }

    /// The document that `user` knows as `name`.
    ///
    /// # Errors
    /// [`Code::DocumentNotExist`].
    pub fn named<'a>(&'a self, user: &'a str, kind: DocumentKind, name: &str) -> Result<&'a Arc<Document>> {
        let visible = self.visible(user, kind);
        visible.clone().find(|document| document.name == name).ok_or_else(|| {
            Error::text(Code::DocumentNotExist, format!("{} {name} does not exist", kind.noun()))
                .hint_case(name, visible.map(|document| document.name.as_str()))
        })
    }

    /// The document with this id, if it is of this kind and `user` may read it.
    ///
    /// # Errors
    /// [`Code::DocumentNotExist`].
    pub fn get(&self, user: &str, kind: DocumentKind, id: u64) -> Result<&Arc<Document>> {
        self.find(user, id).filter(|document| document.kind == kind).ok_or_else(|| {
            Error::text(Code::DocumentNotExist, format!("the {} does not exist: id={id}", kind.noun()))
        })
    }

    fn find(&self, user: &str, id: u64) -> Option<&Arc<Document>> {
        self.by_id.get(&id).filter(|document| document.is_visible_to(user))
    }
}

impl MnodeState {
    pub(super) fn check_document(&self, by: &str, change: &DocumentChange) -> Result<()> {
        self.user(by)?;
        let documents = &self.documents;
        match change {
            DocumentChange::Create { draft, or_replace, if_not_exists } => {
                match documents.named(by, draft.kind, &draft.name) {
                    Ok(stored) if *or_replace => {
                        self.privileges(by).require_owner(&stored.owner)?;
                        self.check_document_room(&stored.owner, Some(stored.id), draft)
                    }
                    Ok(_) if *if_not_exists => Ok(()),
                    Ok(stored) => Err(exists(stored)),
                    Err(_) => self.check_document_room(by, None, draft),
                }
            }
            DocumentChange::Save { id, revision, draft } => {
                let stored = documents.get(by, draft.kind, *id)?;
                self.privileges(by).require_owner(&stored.owner)?;
                // An equal draft passes, so that a save can be repeated after a lost reply.
                if stored.revision != *revision && !stored.equals(draft) {
                    let text = format!("{} {} has changed since it was read", draft.kind.noun(), stored.name);
                    return Err(Error::text(Code::DocumentChanged, text));
                }
                match documents.named(by, draft.kind, &draft.name) {
                    Ok(other) if other.id != *id => Err(exists(other)),
                    _ => self.check_document_room(&stored.owner, Some(*id), draft),
                }
            }
            DocumentChange::Delete { id, if_exists } => match documents.find(by, *id) {
                Some(stored) => self.privileges(by).require_owner(&stored.owner),
                None if *if_exists => Ok(()),
                None => Err(Error::with(Code::DocumentNotExist, format_args!("id={id}"))),
            },
        }
    }

    /// Checks the limits for a `draft` of `owner` that takes the place of `replaced`.
    fn check_document_room(&self, owner: &str, replaced: Option<u64>, draft: &DocumentDraft) -> Result<()> {
        let others = self.documents.by_id.values().filter(|document| Some(document.id) != replaced);
        let (mut all, mut own) = (Usage::default(), Usage::default());
        let others = others.map(|document| (document.kind, document.body.len(), document.owner == owner));
        for (kind, bytes, is_own) in others.chain([(draft.kind, draft.body.len(), true)]) {
            all.add(kind, bytes);
            if is_own {
                own.add(kind, bytes);
            }
        }
        let is_limited = !self.privileges(owner).is_super();
        let limits = [
            ("queries_per_user_max", own.queries, USER_QUERIES_MAX, true),
            ("dashboards_per_user_max", own.dashboards, USER_DASHBOARDS_MAX, is_limited),
            ("bytes_per_user_max", own.bytes, USER_BYTES_MAX, is_limited),
            ("dashboards_max", all.dashboards, DASHBOARDS_MAX, true),
            ("documents_max", all.dashboards + all.queries, DOCUMENTS_MAX, true),
            ("total_bytes_max", all.bytes, BYTES_MAX, true),
        ];
        match limits.into_iter().find(|(_, used, max, applies)| *applies && used > max) {
            None => Ok(()),
            Some((limit, _, max, _)) => {
                let text = format!("no room for the {}: {limit}={max}", draft.kind.noun());
                Err(Error::text(Code::DocumentInvalid, text)
                    .hint("delete the dashboards and saved queries that are no longer used"))
            }
        }
    }

    pub(super) fn apply_document(&mut self, by: &str, change: &DocumentChange, time_ns: i64) -> Vec<Event> {
        let documents = Arc::clone(&self.documents);
        let (stored, draft) = match change {
            DocumentChange::Create { draft, or_replace, .. } => {
                let stored = documents.named(by, draft.kind, &draft.name).ok();
                if stored.is_some() && !or_replace {
                    return vec![Event::Unchanged];
                }
                (stored, draft)
            }
            DocumentChange::Save { id, draft, .. } => (documents.find(by, *id), draft),
            DocumentChange::Delete { id, .. } if documents.find(by, *id).is_none() => {
                return vec![Event::Unchanged];
            }
            DocumentChange::Delete { id, .. } => {
                Arc::make_mut(&mut self.documents).by_id.remove(id);
                return vec![Event::Catalog];
            }
        };
        if stored.is_some_and(|stored| stored.equals(draft)) {
            return vec![Event::Unchanged];
        }
        let (revision, updated_ms) = (self.applied.0, time_ns.div_euclid(1_000_000));
        let (id, owner, created_ms) =
            stored.map_or((revision, by, updated_ms), |old| (old.id, old.owner.as_str(), old.created_ms));
        let DocumentDraft { kind, name, body } = draft.clone();
        let document =
            Document { id, kind, name, owner: owner.into(), revision, created_ms, updated_ms, body };
        Arc::make_mut(&mut self.documents).by_id.insert(id, Arc::new(document));
        vec![Event::Catalog]
    }

    /// Gives a dropped user's dashboards to root and deletes their saved queries, so that a later user of that name gets
    /// neither.
    pub(super) fn release_documents_of(&mut self, user: &str) {
        let documents = &mut Arc::make_mut(&mut self.documents).by_id;
        documents.retain(|_, document| document.owner != user || document.is_visible_to(ROOT));
        for document in documents.values_mut().filter(|document| document.owner == user) {
            ROOT.clone_into(&mut Arc::make_mut(document).owner);
        }
    }
}

#[derive(Default)]
struct Usage {
    dashboards: usize,
    queries: usize,
    bytes: usize,
}

impl Usage {
    const fn add(&mut self, kind: DocumentKind, bytes: usize) {
        self.bytes += bytes;
        match kind {
            DocumentKind::Dashboard => self.dashboards += 1,
            DocumentKind::Query => self.queries += 1,
        }
    }
}

fn exists(document: &Document) -> Error {
    Error::text(Code::DocumentExists, format!("{} {} already exists", document.kind.noun(), document.name))
}
