//! Keeps a transaction block that fails from destroying tables and rows.
//!
//! There are no transactions. So in a block, DROP of a table, super table or database waits for COMMIT. If other
//! statements come first, they must see the effect. A normal or child table is then copied before it is dropped. A super
//! table or database cannot be copied: the CREATE of its replacement waits too, and other statements that need the DROP
//! are refused.
//!
//! A rollback copies the rows that it replaces, because other clients may have written them. A `claim` keeps the copy from
//! missing their changes, and the restore from overwriting them. DELETE never waits, because at COMMIT it would delete their
//! rows too. It copies its rows first. The mnode lists the copies, so that a block whose node has stopped is rolled back too
//! (`abandoned`).
//!
//! Rows and deletes in a block do not wait for the disk. COMMIT does.

mod abandoned;
mod claim;
mod columns;
mod copies;
mod deletes;
mod ending;

use futures::future::BoxFuture;
use mnode::{DroppedTable, Undo};
use model::{Code, Error, Result, SqlDialect, TableKind, Zone, quote_name, unquote_name};
use query::ast::{ObjectName, Statement, StreamStatement};
use query::lexer::{Lexer, TokenKind};
use query::parser::{self, Parsed};

use self::columns::ColumnDrop;
pub(super) use self::deletes::save_rows;
use self::ending::Ending;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::Found;
use crate::saved_rows::{BlockId, HeldCopy, SavedRows};
use crate::session::{Session, StatementContext};
use crate::unsynced::Unsynced;

const NEEDS_COMMIT: &str = "in a transaction block, DROP needs a COMMIT";
const COMMIT_FIRST: &str =
    "a rollback could not restore what is dropped; COMMIT right after the DROP, or use autocommit";

/// What a transaction block has left for its end. Without a commit, it is rolled back.
#[derive(Default)]
pub struct TransactionBlock {
    id: BlockId,
    /// What it drops and deletes, in the order of its statements.
    steps: Vec<Step>,
    /// How many steps precede its latest savepoint.
    savepoint: usize,
    unsynced: Unsynced,
}

enum Step {
    Drop(Box<DropStep>),
    Create(Box<Replacement>),
    Delete(SavedRows),
    DropColumn(Box<ColumnDrop>),
}

struct DropStep {
    object: Object,
    cascades: bool,
    is_pending: bool,
    copy: Option<HeldCopy>,
}

/// A CREATE that waits for COMMIT, because it needs the name of something that cannot be copied.
struct Replacement {
    object: Object,
    cx: StatementContext,
    statement: Statement,
}

#[derive(PartialEq, Eq)]
struct Object {
    kind: Kind,
    database: String,
    name: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Table,
    Stable,
    Database,
}

/// What [`Engine::admit_to_block`] has done.
#[derive(Default)]
pub struct Admission {
    /// The result of a statement that now waits for COMMIT. Otherwise the caller runs the statement.
    pub deferred: Option<Outcome>,
    /// Whether a rollback undoes the statement.
    pub is_undoable: bool,
    /// What has been dropped before its COMMIT.
    pub warnings: Vec<String>,
}

impl TransactionBlock {
    /// The number of steps that a rollback undoes. A savepoint stores it.
    pub fn count(&self) -> usize {
        self.steps.len()
    }

    /// Whether its end has nothing to do.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.unsynced.is_empty()
    }

    /// Tells it the [count](Self::count) of the latest savepoint. A later DELETE cannot share a copy with an earlier one.
    pub const fn set_savepoint(&mut self, count: usize) {
        self.savepoint = count;
    }

    /// Removes and returns all but the first `count` steps, for a rollback to a savepoint.
    #[must_use]
    pub fn split_off(&mut self, count: usize) -> Self {
        let steps = self.steps.split_off(count.min(self.steps.len()));
        Self { id: self.id, steps, savepoint: 0, unsynced: Unsynced::default() }
    }

    /// The session for the statement that the block has just admitted. A DELETE in it saves its rows.
    #[must_use]
    pub fn attach(&self, session: &Session) -> Session {
        let mut session = session.clone();
        session.unsynced = Some(self.unsynced.clone());
        session.saved_rows = match self.steps.last() {
            Some(Step::Delete(saved)) => Some(saved.clone()),
            _ => None,
        };
        session
    }

    /// Takes its copies, oldest first.
    async fn take_copies(&mut self) -> Vec<HeldCopy> {
        let mut copies = Vec::new();
        for step in &mut self.steps {
            match step {
                Step::Drop(drop_step) => copies.extend(drop_step.copy.take()),
                Step::Delete(saved) => {
                    copies.extend(saved.copies.lock().await.drain(..).map(|(_, copy)| copy))
                }
                Step::Create(_) | Step::DropColumn(_) => {}
            }
        }
        copies
    }

    /// Refuses a statement that might use a table or database whose CREATE waits for COMMIT.
    ///
    /// # Errors
    /// If there is one, unless `sql` is a CREATE, DROP or USE.
    pub fn check_next(&self, cx: &StatementContext, sql: &str) -> Result<()> {
        match self.replacements().next() {
            Some(object) if !matches!(first_word(sql, cx).as_str(), "CREATE" | "DROP" | "USE") => {
                Err(needs_commit(object))
            }
            _ => Ok(()),
        }
    }

    fn pending(&self) -> impl Iterator<Item = &Object> {
        self.steps.iter().filter_map(|step| match step {
            Step::Drop(drop_step) if drop_step.is_pending => Some(&drop_step.object),
            _ => None,
        })
    }

    fn replacements(&self) -> impl Iterator<Item = &Object> {
        self.steps.iter().filter_map(|step| match step {
            Step::Create(replacement) => Some(&replacement.object),
            _ => None,
        })
    }

    fn has_replacement(&self, object: &Object) -> bool {
        self.replacements().any(|replacement| replacement.has_name_of(object))
    }

    fn defer_drop(&mut self, object: Object, cascades: bool) -> Result<()> {
        if self.has_replacement(&object) {
            return Err(needs_commit(&object));
        }
        if self.pending().all(|known| *known != object) {
            let drop_step = DropStep { object, cascades, is_pending: true, copy: None };
            self.steps.push(Step::Drop(Box::new(drop_step)));
        }
        Ok(())
    }

    /// Refuses to replace a super table with a normal table in PostgreSQL's spelling. Loaders such as pandas do that
    /// without knowing of its children.
    fn check_replacement(&self, cx: &StatementContext, next: &Parsed) -> Result<()> {
        let Statement::CreateTable { name, .. } = &next.statement else { return Ok(()) };
        let replaced = Object::new(Kind::Stable, cx.database_of(name)?, &name.name);
        if next.has_postgres_syntax && self.pending().any(|object| *object == replaced) {
            let what = format!("replacing the super table {} in a transaction block", name.name);
            return Err(Error::not_supported(what)
                .hint("a rollback could not restore it; append to it, or COMMIT right after the DROP"));
        }
        Ok(())
    }
}

impl Object {
    fn new(kind: Kind, database: &str, name: &str) -> Self {
        Self { kind, database: database.to_owned(), name: name.to_owned() }
    }

    /// `None` also for child tables, of which one statement creates many.
    fn created_by(cx: &StatementContext, statement: Option<&Statement>) -> Result<Option<Self>> {
        Ok(match statement {
            Some(Statement::CreateDatabase { name, .. }) => Some(Self::new(Kind::Database, name, name)),
            Some(Statement::CreateStable { name, .. }) => {
                Some(Self::new(Kind::Stable, cx.database_of(name)?, &name.name))
            }
            Some(Statement::CreateTable { name, .. }) => {
                Some(Self::new(Kind::Table, cx.database_of(name)?, &name.name))
            }
            _ => None,
        })
    }

    fn has_name_of(&self, other: &Self) -> bool {
        (self.kind == Kind::Database) == (other.kind == Kind::Database)
            && self.database == other.database
            && self.name == other.name
    }

    fn drop_sql(&self, cascades: bool) -> String {
        let kind = match self.kind {
            Kind::Table => "TABLE",
            Kind::Stable => "STABLE",
            Kind::Database => "DATABASE",
        };
        format!("DROP {kind} IF EXISTS {}{}", quote_name(&self.name), if cascades { " CASCADE" } else { "" })
    }
}

impl Engine {
    /// Call this before each statement of a transaction block. `sql` is empty for one that the caller runs itself.
    ///
    /// # Errors
    /// If the statement is invalid, not authorized or a TRUNCATE, or needs the DROP of something that cannot be copied.
    #[inline(never)]
    pub fn admit_to_block<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        block: &'a mut TransactionBlock,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<Admission>> {
        Box::pin(async move {
            let verb = first_word(sql, cx);
            if verb == "TRUNCATE" {
                return Err(Error::not_supported("TRUNCATE in a transaction block")
                    .hint("a rollback could not undo it; run it with autocommit, or use DELETE FROM"));
            }
            block.check_next(cx, sql)?;
            let mut statement = None;
            // Nothing is dropped for a definition that is invalid.
            if verb == "DROP" || verb == "ALTER" || (verb == "CREATE" && block.pending().next().is_some()) {
                let parsed = parser::parse_with_notes(sql, &self.parse_options(cx))?;
                block.check_replacement(cx, &parsed)?;
                block.check_added_again(cx, &parsed.statement)?;
                statement = Some(parsed);
            }
            let next = statement.as_ref().map(|parsed| &parsed.statement);
            let mut warnings = self.drop_pending_columns(session, block).await?;
            if block.pending().next().is_none()
                && let Some(dropped) = self.column_drop(session, cx, next).await?
            {
                block.steps.push(Step::DropColumn(Box::new(dropped)));
                return Ok(Admission {
                    deferred: Some(Outcome::Noted(NEEDS_COMMIT.to_owned())),
                    is_undoable: true,
                    warnings,
                });
            }
            if let Some(objects) = self.dropped_by(session, cx, next).await? {
                let deferred = (!objects.is_empty()).then(|| Outcome::Noted(NEEDS_COMMIT.to_owned()));
                for object in objects {
                    self.check_unused(&object)?;
                    block.defer_drop(object, next.is_some_and(Statement::cascades))?;
                }
                return Ok(Admission { is_undoable: deferred.is_some(), deferred, warnings });
            }
            let waiting = self.must_wait(session, cx, block, sql, next).await?;
            if let (Some(object), Some(Parsed { statement, mut notes, .. })) = (waiting, statement) {
                let replacement = Replacement { object, cx: cx.clone(), statement };
                self.trial_create(session, &replacement).await?;
                notes.push(format!("{} will be replaced at COMMIT", replacement.object.name));
                block.steps.push(Step::Create(Box::new(replacement)));
                let deferred = Some(Outcome::Noted(notes.join("\n")));
                return Ok(Admission { deferred, is_undoable: true, warnings });
            }
            warnings.extend(self.drop_pending_tables(session, cx, block, sql).await?);
            let is_undoable = verb == "DELETE";
            let has_copies =
                block.count() > block.savepoint && matches!(block.steps.last(), Some(Step::Delete(_)));
            if is_undoable && !has_copies {
                block.steps.push(Step::Delete(SavedRows { block: block.id, copies: Default::default() }));
            }
            Ok(Admission { deferred: None, is_undoable, warnings })
        })
    }

    /// Makes the block's changes durable, carries out what is pending, and drops the copies. Returns the notes of those
    /// statements.
    ///
    /// # Errors
    /// A vgroup may have lost changes, another node has rolled the block back, or a pending statement has failed. The later
    /// ones are not run, and the copies are restored.
    #[inline(never)]
    pub fn commit_block<'a>(
        &'a self,
        session: &'a Session,
        mut block: TransactionBlock,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let mut copies = block.take_copies().await;
            let commit = async {
                block.unsynced.sync(&*self.router, &self.cache).await?;
                self.copies.decide(&mut copies, true).await?;
                self.run_deferred(session, &block).await
            };
            match commit.await {
                Ok(notes) if copies.is_empty() => Ok(notes),
                Ok(notes) => Ok([notes, Ending::new(self).commit(copies).await].concat()),
                Err(error) => {
                    // The warnings name the tables in which rows are left.
                    let warnings = Ending::new(self).roll_back(copies).await;
                    let others = warnings.iter().filter(|text| *text != error.message());
                    Err(others.fold(error.clone(), |error, text| error.about(format_args!("({text})"))))
                }
            }
        })
    }

    /// Forgets what is pending, and restores the copied tables and rows. Returns a warning for each copy.
    #[inline(never)]
    pub fn roll_back_block(&self, mut block: TransactionBlock) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let copies = block.take_copies().await;
            if copies.is_empty() { Vec::new() } else { Ending::new(self).roll_back(copies).await }
        })
    }

    async fn run_deferred(&self, session: &Session, block: &TransactionBlock) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        for step in &block.steps {
            match step {
                Step::Drop(drop_step) if drop_step.is_pending => {
                    notes.extend(self.drop_with(session, &drop_step.object, drop_step.cascades).await?)
                }
                Step::DropColumn(dropped) => notes.extend(self.drop_column(session, dropped).await?),
                Step::Drop(_) | Step::Delete(_) => {}
                Step::Create(replacement) => {
                    self.execute_parsed(session, &replacement.cx, replacement.statement.clone()).await?;
                }
            }
        }
        Ok(notes)
    }

    /// The objects that `statement` drops. `None` unless it is a DROP that waits for COMMIT. Empty if it will fail, or
    /// finds nothing to drop.
    async fn dropped_by(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: Option<&Statement>,
    ) -> Result<Option<Vec<Object>>> {
        Ok(match statement {
            Some(Statement::DropDatabase { name, .. }) => {
                let may_drop = self.require_owner(session, name).is_ok();
                Some(Vec::from_iter(may_drop.then(|| Object::new(Kind::Database, name, name))))
            }
            Some(Statement::DropStable { name, .. }) => {
                let found = self.table_to_drop(session, cx, name).await?;
                Some(Vec::from_iter(found.filter(|object| object.kind == Kind::Stable)))
            }
            Some(Statement::Stream(stream)) if matches!(**stream, StreamStatement::DropView { .. }) => {
                return Err(Error::not_supported("DROP MATERIALIZED VIEW in a transaction block")
                    .hint("a rollback could not restore its results; run it with autocommit"));
            }
            Some(Statement::DropTables(tables)) => {
                let mut all = Vec::new();
                for table in tables {
                    match self.table_to_drop(session, cx, &table.name).await? {
                        Some(object) if object.kind == Kind::Table || tables.len() == 1 => all.push(object),
                        None if table.if_exists
                            && !self.is_view(cx.database_of(&table.name)?, &table.name.name) => {}
                        _ => return Ok(Some(Vec::new())),
                    }
                }
                Some(all)
            }
            _ => None,
        })
    }

    async fn table_to_drop(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Option<Object>> {
        let database = cx.database_of(name)?;
        let find = async {
            self.require_write(session, database)?;
            self.find(database, &name.name).await
        };
        let kind = match self.cache.guard(find).await? {
            Some(Found::Stable { .. }) => Kind::Stable,
            Some(Found::Table(_)) => Kind::Table,
            None => return Ok(None),
        };
        self.hooks.check_drop(database, Some(name.name.as_str())).await?;
        Ok(Some(Object::new(kind, database, &name.name)))
    }

    /// Refuses a DROP that the mnode would refuse at COMMIT, when the earlier ones have taken effect.
    fn check_unused(&self, object: &Object) -> Result<()> {
        let metadata = self.cache.metadata();
        let database = metadata.catalog().database(&object.database)?;
        let mut topics = metadata.catalog().topics_of(database.info.id);
        let is_used = match object.kind {
            Kind::Table => false,
            Kind::Stable => {
                let uid = database.stable(&object.name)?.uid;
                topics.any(|topic| topic.stable == Some(uid))
                    || metadata
                        .streams()
                        .any(|stream| stream.source_relation() == uid || stream.target_uid == uid)
            }
            Kind::Database => {
                topics.any(|topic| !metadata.is_readers_alert(topic))
                    || metadata.streams().any(|stream| {
                        (stream.source_database == object.name) != (stream.target_database == object.name)
                    })
            }
        };
        if is_used {
            return Err(Error::text(
                Code::TopicMustDrop,
                format!("topics, alerts or streams use {}", object.name),
            )
            .hint("drop them first; outside a transaction block, this error names them"));
        }
        Ok(())
    }

    /// What `next` creates, if it replaces something that cannot be copied. Fails if it needs such a DROP for another
    /// reason.
    async fn must_wait(
        &self,
        session: &Session,
        cx: &StatementContext,
        block: &TransactionBlock,
        sql: &str,
        next: Option<&Statement>,
    ) -> Result<Option<Object>> {
        let created = Object::created_by(cx, next)?;
        let mut waits = false;
        for step in &block.steps {
            let Step::Drop(drop_step) = step else { continue };
            let object = &drop_step.object;
            if !drop_step.is_pending || self.can_copy(session, object) {
                continue;
            }
            let has_replacement = block.has_replacement(object);
            let needs_drop = match (object.kind, &created) {
                (Kind::Table, _) => true,
                (Kind::Database, Some(new)) => new.database == object.database,
                (Kind::Stable, Some(new)) => {
                    new.kind != Kind::Database
                        && new.database == object.database
                        && self.stable_name(&new.database, &new.name).await?.as_ref() == Some(&object.name)
                }
                (Kind::Database | Kind::Stable, None) if has_replacement => first_word(sql, cx) == "CREATE",
                (Kind::Database, None) => false,
                // New child tables may reuse the names of the super table's children.
                (Kind::Stable, None) => may_create_tables(sql, cx) && mentions(sql, cx, "using"),
            };
            if !needs_drop {
                continue;
            }
            if has_replacement || !created.as_ref().is_some_and(|new| new.has_name_of(object)) {
                return Err(needs_commit(object));
            }
            waits = true;
        }
        Ok(created.filter(|_| waits))
    }

    fn can_copy(&self, session: &Session, object: &Object) -> bool {
        object.kind == Kind::Table && self.require_read(session, &object.database).is_ok()
    }

    /// Validates a deferred CREATE by running it under another name and dropping the result. At COMMIT, its error would
    /// come only after the DROP.
    async fn trial_create(&self, session: &Session, replacement: &Replacement) -> Result<()> {
        let Replacement { object, cx, statement } = replacement;
        let (mut statement, trial) = (statement.clone(), format!("trial_{}", cx.now_ns));
        let mut database = object.database.as_str();
        match &mut statement {
            Statement::CreateStable { name, .. } | Statement::CreateTable { name, .. } => {
                name.name.clone_from(&trial);
            }
            Statement::CreateDatabase { name, .. } => {
                name.clone_from(&trial);
                database = trial.as_str();
            }
            _ => return Err(Error::internal("the statement creates no table or database")),
        }
        self.execute_parsed(session, cx, statement).await?;
        self.drop_object(session, &Object::new(object.kind, database, &trial)).await.map(drop)
    }

    /// Copies and drops the tables that must be gone before `sql` runs. Returns warnings.
    async fn drop_pending_tables(
        &self,
        session: &Session,
        cx: &StatementContext,
        block: &mut TransactionBlock,
        sql: &str,
    ) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for step in &mut block.steps {
            let Step::Drop(drop_step) = step else { continue };
            if drop_step.is_pending && self.can_copy(session, &drop_step.object) {
                warnings.extend(self.save_and_drop(session, block.id, drop_step).await?);
                drop_step.is_pending = false;
                if let (Some(copy), Some(_)) = (&drop_step.copy, drop_step.dropped()) {
                    let (name, copy) = (&drop_step.object.name, &copy.saved.name);
                    warnings.push(format!("{name} is dropped now, and {copy} keeps its rows until COMMIT"));
                }
            }
            if let Some(dropped) = drop_step.dropped().filter(|dropped| !dropped.is_replaced).cloned()
                && may_create_tables(sql, cx)
                && mentions(sql, cx, &drop_step.object.name)
                && self.find(&drop_step.object.database, &drop_step.object.name).await?.is_none()
                && let Some(copy) = &mut drop_step.copy
            {
                copy.record(Undo::Drop(DroppedTable { is_replaced: true, ..dropped })).await?;
            }
        }
        Ok(warnings)
    }

    /// The super table that has this name, or a child of this name.
    async fn stable_name(&self, database: &str, name: &str) -> Result<Option<String>> {
        Ok(match self.find(database, name).await? {
            Some(Found::Stable { stable, .. }) => Some(stable.name.clone()),
            Some(Found::Table(found)) => match &found.table.kind {
                TableKind::Child { stable, .. } => Some(self.stable_of(&found, *stable)?.name.clone()),
                TableKind::Normal { .. } => None,
            },
            None => None,
        })
    }

    /// Drops `object`, which may be gone already. Returns the note on the topics and views that it harms.
    async fn drop_object(&self, session: &Session, object: &Object) -> Result<Option<String>> {
        self.drop_with(session, object, false).await
    }

    async fn drop_with(&self, session: &Session, object: &Object, cascades: bool) -> Result<Option<String>> {
        match self.run_in_database_of(session, object, &object.drop_sql(cascades)).await {
            Ok(Outcome::Noted(note)) => Ok(Some(note)),
            Err(error) if !matches!(error.code(), Code::DatabaseNotExist | Code::TableNotExist) => Err(error),
            _ => Ok(None),
        }
    }

    /// Runs a statement of the dialect in the database of `object`.
    async fn run_in_database_of(&self, session: &Session, object: &Object, sql: &str) -> Result<Outcome> {
        let cx = self.context(Some(object.database.clone()), Zone::UTC).with_dialect(SqlDialect::Tdengine);
        self.execute(session, &cx, sql).await
    }
}

fn needs_commit(dropped: &Object) -> Error {
    Error::not_supported(format!("this statement between the DROP of {} and its COMMIT", dropped.name))
        .hint(COMMIT_FIRST)
}

fn may_create_tables(sql: &str, cx: &StatementContext) -> bool {
    first_word(sql, cx) == "CREATE" || (parser::is_insert(sql) && mentions(sql, cx, "using"))
}

fn first_word(sql: &str, cx: &StatementContext) -> String {
    let token = Lexer::in_dialect(sql, cx.dialect).next_token();
    sql.get(token.start..token.end).unwrap_or_default().to_ascii_uppercase()
}

fn mentions(sql: &str, cx: &StatementContext, name: &str) -> bool {
    Lexer::in_dialect(sql, cx.dialect).tokens().into_iter().any(|token| {
        let text = sql.get(token.start..token.end).unwrap_or_default();
        match token.kind {
            TokenKind::Word => text.eq_ignore_ascii_case(name),
            TokenKind::Quoted => unquote_name(text) == name,
            _ => false,
        }
    })
}
