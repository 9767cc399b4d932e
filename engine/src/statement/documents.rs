//! Dashboards and saved queries: the calls of the console, and the statements on dashboards.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{Access, DocumentChange};
use model::cold::ColdSort as _;
use model::document::{Document, DocumentDraft, DocumentKind};
use model::{Code, Error, Result};
use query::ast::DashboardStatement;
use routing::MetadataChange;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::select::Listing;
use crate::session::{Session, StatementContext};
use crate::system::{Cell, Kind, SystemTable};

const RELATION: &str = "dashboards";

impl Engine {
    /// The documents of one kind that the user may read, in name order.
    ///
    /// # Errors
    /// The session has ended, or this node's metadata is out of date.
    #[inline(never)]
    pub fn documents<'a>(
        &'a self,
        session: &'a Session,
        kind: DocumentKind,
    ) -> BoxFuture<'a, Result<Vec<Arc<Document>>>> {
        Box::pin(async move {
            session.check_open()?;
            self.cache.admit().await?;
            let metadata = self.cache.metadata();
            let mut documents = Vec::from_iter(metadata.documents().visible(&session.user, kind).cloned());
            documents.cold_sort_by_key(|document| (document.name.to_lowercase(), document.id));
            Ok(documents)
        })
    }

    /// The document called `name`.
    ///
    /// # Errors
    /// [`Code::DocumentNotExist`], also for another user's saved query.
    #[inline(never)]
    pub fn document<'a>(
        &'a self,
        session: &'a Session,
        kind: DocumentKind,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Arc<Document>>> {
        Box::pin(self.cache.guard(async move {
            session.check_open()?;
            self.cache.metadata().documents().named(&session.user, kind, name).cloned()
        }))
    }

    /// The document with this id.
    ///
    /// # Errors
    /// As [`Self::document`].
    #[inline(never)]
    pub fn document_by_id<'a>(
        &'a self,
        session: &'a Session,
        kind: DocumentKind,
        id: u64,
    ) -> BoxFuture<'a, Result<Arc<Document>>> {
        Box::pin(self.cache.guard(async move {
            session.check_open()?;
            self.cache.metadata().documents().get(&session.user, kind, id).cloned()
        }))
    }

    /// Whether the user may save and delete `document`.
    #[must_use]
    pub fn may_change_document(&self, session: &Session, document: &Document) -> bool {
        document.is_visible_to(&session.user)
            && self.cache.metadata().privileges(&session.user).require_owner(&document.owner).is_ok()
            && (document.kind != DocumentKind::Dashboard || self.may_save_dashboards(session))
    }

    /// Every user sees all dashboards, so a user whose only access is by grants on tables cannot add to them.
    #[must_use]
    pub fn may_save_dashboards(&self, session: &Session) -> bool {
        !self.visible_databases(session, Access::any).is_empty() || self.read_scopes(session).is_empty()
    }

    /// Stores a new document that the user owns.
    ///
    /// # Errors
    /// [`Code::DocumentExists`], or [`Code::DocumentInvalid`] for the name, the body or a limit.
    #[inline(never)]
    pub fn create_document<'a>(
        &'a self,
        session: &'a Session,
        draft: DocumentDraft,
    ) -> BoxFuture<'a, Result<Arc<Document>>> {
        Box::pin(async move {
            let change =
                DocumentChange::Create { draft: draft.clone(), or_replace: false, if_not_exists: false };
            self.change_document(session, change).await?;
            self.saved_document(session, &draft)
        })
    }

    /// Replaces the name and the body of a document that was read at `revision`.
    ///
    /// # Errors
    /// As [`Self::create_document`]; [`Code::DocumentChanged`], [`Code::DocumentNotExist`], [`Code::NoPrivilege`].
    #[inline(never)]
    pub fn save_document<'a>(
        &'a self,
        session: &'a Session,
        id: u64,
        revision: u64,
        draft: DocumentDraft,
    ) -> BoxFuture<'a, Result<Arc<Document>>> {
        Box::pin(async move {
            self.change_document(session, DocumentChange::Save { id, revision, draft: draft.clone() })
                .await?;
            self.saved_document(session, &draft)
        })
    }

    /// Deletes a document.
    ///
    /// # Errors
    /// [`Code::DocumentNotExist`], [`Code::NoPrivilege`].
    #[inline(never)]
    pub fn delete_document<'a>(
        &'a self,
        session: &'a Session,
        kind: DocumentKind,
        id: u64,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.document_by_id(session, kind, id).await?;
            self.change_document(session, DocumentChange::Delete { id, if_exists: false }).await
        })
    }

    async fn change_document(&self, session: &Session, change: DocumentChange) -> Result<()> {
        session.check_open()?;
        if let DocumentChange::Create { draft, .. } | DocumentChange::Save { draft, .. } = &change {
            if draft.kind == DocumentKind::Dashboard && !self.may_save_dashboards(session) {
                return Err(Error::with(
                    Code::NoPrivilege,
                    "saving a dashboard needs READ or WRITE on a database",
                )
                .hint("ask root to save it, or save a query, which only you see"));
            }
            draft.check()?;
        }
        self.change_metadata(session, MetadataChange::Document(change)).await
    }

    /// The document that `draft` has become. It is never a later one, whose revision would let the caller overwrite a change
    /// that it has not seen.
    fn saved_document(&self, session: &Session, draft: &DocumentDraft) -> Result<Arc<Document>> {
        let stored = self.cache.metadata().documents().named(&session.user, draft.kind, &draft.name).cloned();
        stored.ok().filter(|stored| stored.equals(draft)).ok_or_else(|| {
            let text = format!("{} {} was saved, and then changed again", draft.kind.noun(), draft.name);
            Error::text(Code::DocumentChanged, text).hint("open it again")
        })
    }

    pub(super) fn change_dashboard<'a>(
        &'a self,
        session: &'a Session,
        statement: DashboardStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let kind = DocumentKind::Dashboard;
            let change = match statement {
                DashboardStatement::Create { or_replace, if_not_exists, name, definition } => {
                    let draft = DocumentDraft { kind, name, body: definition };
                    DocumentChange::Create { draft, or_replace, if_not_exists }
                }
                DashboardStatement::Drop { if_exists, name } => {
                    match self.document(session, kind, &name).await {
                        Err(error) if if_exists && error.code() == Code::DocumentNotExist => {
                            return Ok(Outcome::Done);
                        }
                        found => DocumentChange::Delete { id: found?.id, if_exists },
                    }
                }
            };
            self.change_document(session, change).await.map(|()| Outcome::Done)
        })
    }

    pub(super) fn show_dashboards<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let mut table = SystemTable::new(&[
                ("name", Kind::Text),
                ("id", Kind::Big),
                ("owner", Kind::Text),
                ("create_time", Kind::Time),
                ("update_time", Kind::Time),
                ("bytes", Kind::Big),
            ]);
            for dashboard in self.documents(session, DocumentKind::Dashboard).await? {
                table.push([
                    dashboard.name.as_str().into(),
                    dashboard.id.into(),
                    dashboard.owner.as_str().into(),
                    Cell::TimeMs(dashboard.created_ms),
                    Cell::TimeMs(dashboard.updated_ms),
                    dashboard.body.len().into(),
                ]);
            }
            let (listing, rows) = (Listing::of(RELATION).order_by(&["name"]), table.relation(RELATION)?);
            self.list_from(session, cx, listing, rows).await.map(Outcome::Rows)
        })
    }
}
