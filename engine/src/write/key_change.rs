//! Gives a table a hidden key. Storage cannot change the key of a table, so a new table takes its place.
//!
//! A claim refuses other clients' changes until one proposal replaces the table. For an empty table, that is all. Stored
//! rows are first copied to a table in the same vgroup, and afterwards copied back. So at each position of the WAL, one of
//! the tables has all rows. While the new table lacks some, its comment names the copy. The mnode lists the copy,
//! so that the work is finished after a crash.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{
    Code, ColumnDef, DataType, DatabaseInfo, Error, ErrorReason, HIDDEN_KEY, Result, TableInfo, TableKind,
    TableSchema, Zone, quote_name,
};
use query::insert::NormalRows;
use query::parser::MAY_GET_KEY_COMMENT;
use query::topic::TopicDefinition;
use rand::RngExt as _;
use vnode::subscribe::COPY_COMMENT;
use vnode::{ClaimMode, CreateTable, CreateTableKind, DropTable, ReplaceTable, TableChange, TableDdl};

use super::keyless::{Keyless, changed_meanwhile};
use crate::engine::Engine;
use crate::saved_rows::{BlockId, HeldCopy};
use crate::session::{Session, StatementContext};

const HAS_KEY_COMMENT: &str = "keeps every different row, through the hidden key _tm_row";
/// How many names are tried for a copy in the table's vgroup.
const NAMES_MAX: usize = 10_000;

impl Engine {
    /// Why the table cannot get a hidden key.
    pub(super) fn rekey_obstacle(&self, session: &Session, table: &Keyless) -> Option<&'static str> {
        let (metadata, database, uid) = (self.cache.metadata(), &table.rows.database, table.info.uid);
        let reads_it = |definition: &str| {
            serde_json::from_str::<TopicDefinition>(definition).is_ok_and(|topic| topic.relation == uid)
        };
        if !table.may_get_key() {
            Some("an earlier release created it")
        } else if self.require_read(session, &database.name).is_err() {
            Some("you lack the READ privilege")
        } else if database.options.table_keeps.of_table(None, &table.rows.table, uid).is_some() {
            Some("it has its own KEEP")
        } else if metadata.catalog().topics_of(database.id).any(|topic| reads_it(&topic.definition))
            || metadata.streams().any(|stream| stream.source_relation() == uid)
        {
            Some("a topic, alert or stream reads it")
        } else {
            None
        }
    }

    /// Does nothing if another session has replaced the table. Once it has begun, it ends even if the future is dropped.
    pub(super) fn rekey<'a>(&'a self, session: &'a Session, table: &'a Keyless) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let guard = self.key_checks.lock(table.id()).await;
            let engine = self.this.upgrade().ok_or_else(|| Error::of(Code::ShuttingDown))?;
            let rows = NormalRows { batches: Vec::new(), ..table.rows.clone() };
            let rekey = Rekey {
                cx: self.context(Some(rows.database.name.clone()), Zone::UTC),
                engine,
                session: session.without_block(),
                table: Keyless { rows, info: Arc::clone(&table.info), is_rekeying: true },
                holder: rand::rng().random(),
            };
            let task = tokio::spawn(async move {
                let _guard = guard;
                rekey.run().await
            });
            task.await.map_err(Error::internal)?
        })
    }

    /// Copies the rows of `copy` back into `name`, if that table has got its hidden key. No row is added twice.
    pub(crate) async fn finish_rekey(
        &self,
        session: &Session,
        cx: &StatementContext,
        database: &Arc<DatabaseInfo>,
        name: &str,
        copy: &str,
    ) -> Result<()> {
        let Some(table) = self.current_table(database, name).await? else { return Ok(()) };
        let Some(saved) = self.current_table(database, copy).await? else { return Ok(()) };
        let (TableKind::Normal { schema }, TableKind::Normal { schema: saved }) = (&table.kind, &saved.kind)
        else {
            return Ok(());
        };
        if schema.hidden_key().is_none() {
            return Ok(());
        }
        self.insert(session, cx, &copy_sql(saved, copy, name)).await?;
        let comment =
            table.comment.as_deref().and_then(|comment| comment.strip_suffix(&incomplete_note(copy)));
        let Some(comment) = comment else { return Ok(()) };
        let change = TableChange::Options { comment: Some(comment.to_owned()), ttl_days: None };
        self.define_table(
            session,
            Arc::clone(database),
            name,
            TableDdl::Alter { name: name.to_owned(), change },
        )
        .await
    }
}

struct Rekey {
    engine: Arc<Engine>,
    session: Session,
    /// Both copies use the same time, so that no row expires between them.
    cx: StatementContext,
    table: Keyless,
    holder: u64,
}

impl Rekey {
    async fn run(&self) -> Result<()> {
        // A claim on the table that another session has put in its place would only refuse that session's rows.
        if self.old_table().await?.is_none() {
            return Ok(());
        }
        self.claim(ClaimMode::Hold).await?;
        let replaced = self.replace().await;
        if !matches!(replaced, Ok(true))
            && let Err(error) = self.claim(ClaimMode::Release).await
        {
            // An abandoned claim soon stops refusing others.
            tracing::debug!(table = self.name(), %error, "a claim was not released");
        }
        replaced.and(self.transfer_grants().await).map(drop)
    }

    /// Grants name the table by its uid, which the replacement has changed.
    async fn transfer_grants(&self) -> Result<()> {
        let old = &self.table.info;
        let is_granted =
            self.engine.cache.metadata().table_grants().any(|grant| grant.covers_normal_table(old));
        let (true, TableKind::Normal { schema }) = (is_granted, &old.kind) else { return Ok(()) };
        let Some(new) = self.engine.current_table(self.database(), self.name()).await? else { return Ok(()) };
        // The id of its key tells the replacement from a table that another session has created.
        let TableKind::Normal { schema: new_schema } = &new.kind else { return Ok(()) };
        if new_schema.hidden_key().is_none_or(|key| key.id < schema.next_column_id) {
            return Ok(());
        }
        let action = mnode::TableGrantAction::Transfer { from: old.uid, to: new.uid };
        let change = routing::MetadataChange::table_grant(&self.database().name, action);
        self.engine.change_metadata(&self.session, change).await.map_err(|error| {
            error.about(format_args!("({} has got a hidden key, and may have lost its grants)", self.name()))
        })
    }

    /// False if the table is gone.
    async fn replace(&self) -> Result<bool> {
        let Some(old) = self.old_table().await? else { return Ok(false) };
        let TableKind::Normal { schema } = &old.kind else { return Err(changed_meanwhile(self.name())) };
        let (name, schema, comment) = (self.name(), with_hidden_key(schema)?, comment_with_key(&old));
        let replacement = |comment: String| {
            let (name, schema, comment) = (name.to_owned(), schema.clone(), Some(comment));
            TableDdl::from(ReplaceTable {
                name,
                holder: self.holder,
                schema,
                ttl_days: old.ttl_days,
                comment,
            })
        };
        if self.engine.newest_time(&self.session, &self.table).await?.is_none() {
            return self.define(name, replacement(comment)).await.map(|()| true);
        }
        let copy = copy_name(self.database(), name, self.cx.now_ns);
        let mut held =
            self.engine.copies.begin(BlockId::default(), &self.database().name, name, copy.clone());
        held.record(mnode::Undo::Rekey {}).await?;
        if let Err(error) = self.save(&copy, &schema, &copy_sql(&schema, name, &copy)).await {
            self.drop_copy(held).await;
            return Err(error);
        }
        let interrupted = |error: Error| {
            tracing::warn!(table = name, copy, %error, "a table was interrupted while it got its hidden key");
            // Its own code could make a client repeat the load, which would succeed without those rows.
            let what = format!(
                "{name} may lack rows that are in {copy}, because adding its hidden key failed: {error}"
            );
            Error::text(Code::Internal, what).hint(format!(
                "run INSERT INTO {} SELECT * FROM {}, which adds no row twice, and drop the copy",
                quote_name(name),
                quote_name(&copy)
            ))
        };
        match self.define(name, replacement(comment + &incomplete_note(&copy))).await {
            // Only after this error is it certain that the table was not replaced.
            Err(error) if error.reason() == Some(ErrorReason::ClaimLost) => {
                self.drop_copy(held).await;
                return Err(error);
            }
            replaced => replaced.map_err(interrupted)?,
        }
        self.engine
            .finish_rekey(&self.session, &self.cx, self.database(), name, &copy)
            .await
            .map_err(interrupted)?;
        self.drop_copy(held).await;
        Ok(true)
    }

    async fn save(&self, copy: &str, schema: &TableSchema, insert: &str) -> Result<()> {
        let table = CreateTable {
            name: copy.to_owned(),
            if_not_exists: false,
            kind: CreateTableKind::Normal(schema.clone()),
            ttl_days: 0,
            comment: Some(format!(
                "a copy of {}, made while it got its hidden key; {COPY_COMMENT}",
                self.name()
            )),
        };
        self.define(copy, TableDdl::Create(vec![table])).await?;
        self.engine.insert(&self.session, &self.cx, insert).await.map(drop)
    }

    async fn drop_copy(&self, held: HeldCopy) {
        let copy = &held.saved.name;
        let ddl = TableDdl::Drop(vec![DropTable { name: copy.clone(), if_exists: true }]);
        match self.define(copy, ddl).await {
            Ok(()) => self.engine.copies.forget(vec![held]).await,
            Err(error) => tracing::warn!(table = self.name(), copy, %error, "a copy was not dropped"),
        }
    }

    async fn old_table(&self) -> Result<Option<Arc<TableInfo>>> {
        let current = self.engine.current_table(self.database(), self.name()).await?;
        Ok(current.filter(|current| current.uid == self.table.info.uid))
    }

    async fn claim(&self, mode: ClaimMode) -> Result<()> {
        self.define(self.name(), TableDdl::Claim { name: self.name().to_owned(), holder: self.holder, mode })
            .await
    }

    async fn define(&self, name: &str, ddl: TableDdl) -> Result<()> {
        self.engine.define_table(&self.session, Arc::clone(self.database()), name, ddl).await
    }

    fn name(&self) -> &str {
        &self.table.rows.table
    }

    const fn database(&self) -> &Arc<DatabaseInfo> {
        &self.table.rows.database
    }
}

/// Ends the comment of a table that lacks rows of `copy`.
fn incomplete_note(copy: &str) -> String {
    format!("; incomplete, more rows are in {copy}")
}

fn copy_sql(schema: &TableSchema, from: &str, to: &str) -> String {
    let names =
        Vec::from_iter(schema.visible_columns().map(|(_, column)| quote_name(&column.name))).join(", ");
    format!("INSERT INTO {} ({names}) SELECT {names} FROM {}", quote_name(to), quote_name(from))
}

/// All columns but the time get ids that `old` has never had, so that a write that was planned for it is refused.
fn with_hidden_key(old: &TableSchema) -> Result<TableSchema> {
    let key =
        ColumnDef { is_key: true, ..ColumnDef::column(old.next_column_id, HIDDEN_KEY, DataType::BigInt) };
    let (time, others) = old.columns.split_first().ok_or_else(|| Error::of(Code::FirstColumn))?;
    let others = others.iter().map(|column| ColumnDef { is_key: false, was_text: false, ..column.clone() });
    let mut schema = TableSchema::new(Vec::new(), Vec::new());
    (schema.columns, schema.next_column_id) = (vec![time.clone()], old.next_column_id);
    for column in [key].into_iter().chain(others) {
        schema.append(ColumnDef { id: schema.next_column_id, ..column }, false);
    }
    Ok(schema)
}

/// Keeps the user's part of the comment.
fn comment_with_key(table: &TableInfo) -> String {
    let parts = table.comment.as_deref().and_then(|comment| comment.split_once(MAY_GET_KEY_COMMENT));
    format!("{}{HAS_KEY_COMMENT}", parts.map_or("", |(own, _)| own))
}

/// A name in the vgroup of `table`, unless the database hashes only a part of each name that rules this out.
fn copy_name(database: &DatabaseInfo, table: &str, now_ns: i64) -> String {
    // This fits a table's name even if each character has four bytes.
    let name = |number: i64| format!("{table:.40}_copy_{number}");
    let mut names = (now_ns..).take(NAMES_MAX).map(name);
    names.find(|copy| database.vgroup_of(copy) == database.vgroup_of(table)).unwrap_or_else(|| name(now_ns))
}
