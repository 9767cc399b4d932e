use model::Version;
use model::document::DocumentKind::{Dashboard, Query};

use super::*;
use crate::state::{Command, Metadata, Snapshot};

/// Has the users `a` and `b`.
struct Db(MnodeState);

impl Db {
    fn new() -> Self {
        let mut db = Self(MnodeState::default());
        db.run(&Command::Bootstrap { root_hash: "h".into() }).unwrap();
        db.create_user("a");
        db.create_user("b");
        db
    }

    fn create_user(&mut self, name: &str) {
        let (by, name, hash) = (ROOT.into(), name.into(), "h".into());
        self.run(&Command::CreateUser { by, name, hash, sysinfo: true, createdb: false }).unwrap();
    }

    /// Applies the command as a replica does, from its stored bytes.
    fn run(&mut self, command: &Command) -> Result<()> {
        let version = self.0.applied.0 + 1;
        let time_ns = i64::try_from(version).unwrap() * 1_000_000;
        match self.0.apply(Version(version), &Command::decode(&command.encode()).unwrap(), time_ns).pop() {
            Some(Event::Refused(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn change(&mut self, by: &str, change: DocumentChange) -> Result<(), Code> {
        self.run(&Command::Document { by: by.into(), change }).map_err(|error| error.code())
    }

    fn create(
        &mut self,
        by: &str,
        kind: DocumentKind,
        name: &str,
        body: &str,
    ) -> Result<Arc<Document>, Code> {
        let draft = DocumentDraft { kind, name: name.into(), body: body.into() };
        self.change(by, DocumentChange::Create { draft, or_replace: false, if_not_exists: false })?;
        Ok(Arc::clone(self.0.documents.named(by, kind, name).unwrap()))
    }

    fn save(&mut self, by: &str, read: &Document, name: &str, body: &str) -> Result<Arc<Document>, Code> {
        let draft = DocumentDraft { kind: read.kind, name: name.into(), body: body.into() };
        self.change(by, DocumentChange::Save { id: read.id, revision: read.revision, draft })?;
        Ok(Arc::clone(self.0.documents.get(by, read.kind, read.id).unwrap()))
    }

    fn delete(&mut self, by: &str, document: &Document) -> Result<(), Code> {
        self.change(by, DocumentChange::Delete { id: document.id, if_exists: false })
    }

    /// As `owner/name`, from the catalog cache.
    fn list(&self, user: &str, kind: DocumentKind) -> Vec<String> {
        let metadata = Metadata::of(&self.0);
        let visible = metadata.documents().visible(user, kind);
        visible.map(|document| format!("{}/{}", document.owner, document.name)).collect()
    }
}

#[test]
fn the_second_of_two_editors_is_refused() {
    let mut db = Db::new();
    let read = db.create("a", Dashboard, "d", "1").unwrap();
    let saved = db.save(ROOT, &read, "renamed", "2").unwrap();
    assert_eq!((saved.id, saved.owner.as_str(), saved.created_ms), (read.id, "a", read.created_ms));
    assert!(saved.revision > read.revision && saved.updated_ms > read.updated_ms);
    assert_eq!(db.save("a", &read, "d", "3"), Err(Code::DocumentChanged));
    assert_eq!(
        db.save(ROOT, &read, "renamed", "2"),
        Ok(Arc::clone(&saved)),
        "a repeated save changes nothing"
    );

    // A new dashboard of the same name is another one.
    db.delete("a", &saved).unwrap();
    assert_ne!(db.create("a", Dashboard, "renamed", "2").unwrap().id, saved.id);
    assert_eq!(db.save("a", &saved, "renamed", "4"), Err(Code::DocumentNotExist));
}

#[test]
fn a_dashboard_is_public_and_only_its_owner_changes_it() {
    let mut db = Db::new();
    let (first, second) =
        (db.create("a", Dashboard, "d", "1").unwrap(), db.create("b", Dashboard, "e", "1").unwrap());
    assert_eq!(db.list("b", Dashboard), ["a/d", "b/e"]);
    assert_eq!(db.create("b", Dashboard, "d", "2"), Err(Code::DocumentExists));
    assert_eq!(db.save("b", &second, "d", "2"), Err(Code::DocumentExists));
    assert_eq!(db.save("b", &first, "d", "2"), Err(Code::NoPrivilege));
    assert_eq!(db.delete("b", &first), Err(Code::NoPrivilege));
    let draft = DocumentDraft { kind: Dashboard, name: "d".into(), body: "2".into() };
    let create =
        |or_replace| DocumentChange::Create { draft: draft.clone(), or_replace, if_not_exists: true };
    assert_eq!(db.change("b", create(true)), Err(Code::NoPrivilege));
    for (or_replace, body) in [(false, "1"), (true, "2")] {
        db.change("a", create(or_replace)).unwrap();
        assert_eq!(db.0.documents.get("b", Dashboard, first.id).unwrap().body, body);
    }
}

#[test]
fn a_saved_query_is_hidden_even_from_root() {
    let mut db = Db::new();
    let query = db.create("a", Query, "q", "1").unwrap();
    db.create("b", Query, "q", "2").unwrap();
    db.create("a", Dashboard, "q", "3").unwrap();
    assert_eq!((db.list("a", Query), db.list(ROOT, Query)), (vec!["a/q".to_owned()], vec![]));
    for other in ["b", ROOT] {
        assert_eq!(db.save(other, &query, "x", "4"), Err(Code::DocumentNotExist));
        assert_eq!(db.delete(other, &query), Err(Code::DocumentNotExist));
        db.change(other, DocumentChange::Delete { id: query.id, if_exists: true }).unwrap();
    }
    let published = Document { kind: Dashboard, ..Document::clone(&query) };
    assert_eq!(db.save("a", &published, "x", "4"), Err(Code::DocumentNotExist));
    assert_eq!(db.list("a", Query), ["a/q"]);
}

#[test]
fn a_later_user_of_the_same_name_inherits_nothing() {
    let mut db = Db::new();
    for (user, kind) in [("a", Dashboard), ("a", Query), ("b", Query)] {
        db.create(user, kind, "n", "1").unwrap();
    }
    db.run(&Command::DropUser { by: ROOT.into(), name: "a".into(), if_exists: false }).unwrap();
    assert_eq!(db.create("a", Query, "late", "1"), Err(Code::UserNotExist));
    db.create_user("a");
    assert_eq!((db.list("a", Dashboard), db.list("a", Query)), (vec!["root/n".to_owned()], vec![]));
    assert_eq!(db.list("b", Query), ["b/n"]);
}

#[test]
fn counts_and_bytes_are_limited_but_a_full_catalog_can_be_edited() {
    let fill = |db: &mut Db, user: &str, kind, body: &str| {
        (0..).take_while(|n| db.create(user, kind, &format!("{user}{n}"), body).is_ok()).count()
    };
    let mut db = Db::new();
    assert_eq!(fill(&mut db, "a", Query, "1"), USER_QUERIES_MAX);
    assert_eq!(fill(&mut db, "a", Dashboard, "1"), USER_DASHBOARDS_MAX);
    assert_eq!(fill(&mut db, ROOT, Dashboard, "1"), DASHBOARDS_MAX - USER_DASHBOARDS_MAX);
    assert_eq!(db.create("b", Dashboard, "d", "1"), Err(Code::DocumentInvalid));

    let (mut db, large) = (Db::new(), "x".repeat(1 << 20));
    assert_eq!((fill(&mut db, "a", Dashboard, &large), fill(&mut db, ROOT, Dashboard, &large)), (4, 12));
    let first = Arc::clone(db.0.documents.named("a", Dashboard, "a0").unwrap());
    assert_eq!(db.save("a", &first, "a0", &format!("{large}x")), Err(Code::DocumentInvalid));
    assert!(db.save("a", &first, "other", &large).is_ok());
}

#[test]
fn documents_survive_a_snapshot_and_a_restore() {
    let mut db = Db::new();
    let dashboard = db.create("a", Dashboard, "d", "1").unwrap();
    db.create("b", Query, "q", "2").unwrap();
    let bytes = Snapshot { checkpoint: raft::Checkpoint::default(), state: db.0.clone() }.encode();
    let mut restored = Db(Snapshot::decode(&bytes).unwrap().state);
    restored.0.restore(&BTreeMap::new(), 0);
    assert_eq!(restored.0.documents, db.0.documents);
    assert!(restored.save("a", &dashboard, "d", "3").unwrap().revision > db.0.applied.0);
}
