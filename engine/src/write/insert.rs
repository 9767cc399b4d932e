//! INSERT statements.
//!
//! The parser is synchronous and resolves table names as it reads. If a vgroup cannot answer without I/O, parsing stops,
//! all tables of the statement are fetched with one request for each vgroup, and the text is parsed again.
//!
//! A leader with followers answers at once, but may have been deposed without knowing it. Its answers about child tables
//! need no confirmation, because the true leader checks them in the write. An error, and the schema of a normal table,
//! are confirmed with a lookup.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{Database, Metadata};
use model::{Code, DatabaseId, DatabaseInfo, Error, Result, TableInfo, TableKind, TableUid};
use query::ast::ObjectName;
use query::insert::file::InsertFile;
use query::insert::{
    InsertCatalog, InsertContext, InsertTarget, PreparedInsert, TargetKind, parse_insert, prepare_insert,
    table_names,
};
use query::lexer::{Lexer, TokenKind, with_dialect_quotes};
use routing::TableLookup;
use routing::layout::vgroup_for;

use super::select::InsertSelect;
use super::written::Written;
use crate::engine::Engine;
use crate::load::LoadKeys;
use crate::privileges::writable;
use crate::session::{Session, StatementContext};

impl Engine {
    /// Runs an INSERT.
    ///
    /// The whole statement is validated first, so a bad value anywhere writes nothing. There is no transaction across
    /// vgroups: an overload, a full disk or concurrent DDL can still fail one vgroup's part. The result of
    /// a query is validated and written in chunks.
    pub(crate) fn insert<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            if let Some(statement) = InsertSelect::of(sql, cx.dialect) {
                let query = self.source_query(cx, &statement)?;
                return self.insert_select(session, cx, sql, &statement, query).await;
            }
            if cx.is_standard()
                && let Some(written) = self.insert_standard_values(session, cx, sql).await?
            {
                return Ok(written);
            }
            let sql = with_dialect_quotes(sql, cx.dialect);
            let written = self.insert_values(session, cx, &sql, None).await;
            // The parser refuses a FILE clause after it has authorized its table, and before anything is written.
            if written.as_ref().is_err_and(|error| error.code() == Code::NotSupported)
                && let Some(dir) = &self.sql.insert_file_dir
                && let Some(insert) = InsertFile::of(&sql)
            {
                return self.insert_files(session, cx, dir, &insert).await;
            }
            written
        })
    }

    /// Runs an INSERT with VALUES and the dialect's quotes. If it is a batch of a load, `keys` has those of the earlier ones.
    pub(super) async fn insert_values(
        &self,
        session: &Session,
        cx: &StatementContext,
        sql: &str,
        keys: Option<&mut LoadKeys>,
    ) -> Result<Written> {
        let plan = self.bind_insert(session, cx, sql, parse_insert).await?;
        self.write_batch(session, cx, plan, keys, &|| mentions_clock(sql)).await
    }

    /// Checks an INSERT without writing anything.
    pub(crate) fn validate_insert<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            match InsertSelect::of(sql, cx.dialect) {
                Some(statement) => {
                    let query = self.source_query(cx, &statement)?;
                    self.bind_insert_select(session, cx, &statement, query).await.map(drop)
                }
                None => self
                    .bind_insert(session, cx, &with_dialect_quotes(sql, cx.dialect), parse_insert)
                    .await
                    .map(drop),
            }
        })
    }

    /// Prepares an INSERT that has a `?` for each value.
    ///
    /// # Errors
    /// If the statement is invalid, or [`Code::NotSupported`] if it is not an INSERT.
    #[inline(never)]
    pub fn prepare<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<PreparedInsert>> {
        Box::pin(async move {
            if !query::parser::is_insert(sql) {
                return Err(Error::not_supported("preparing a statement other than INSERT")
                    .hint("execute the statement directly"));
            }
            self.bind_insert(session, cx, &with_dialect_quotes(sql, cx.dialect), prepare_insert).await
        })
    }

    pub(crate) async fn bind_insert<T>(
        &self,
        session: &Session,
        cx: &StatementContext,
        sql: &str,
        parse: fn(&str, &InsertContext<'_>, &mut dyn InsertCatalog) -> Result<T>,
    ) -> Result<T> {
        self.with_insert_catalog(
            session,
            cx,
            |context, names| parse(sql, context, names),
            |context| table_names(sql, context),
        )
        .await
    }

    pub(crate) fn insert_context<'a>(&self, cx: &'a StatementContext) -> InsertContext<'a> {
        InsertContext {
            now_ns: cx.now_ns,
            zone: cx.zone,
            database: cx.database.as_deref(),
            sql_bytes_max: self.sql_bytes_max(),
            public_is_current: cx.is_postgres,
            is_standard: cx.is_standard(),
        }
    }

    /// Runs `parse` until it has met no table that must be fetched. `upcoming` lists the tables that it will ask for.
    pub(crate) async fn with_insert_catalog<T>(
        &self,
        session: &Session,
        cx: &StatementContext,
        parse: impl Fn(&InsertContext<'_>, &mut dyn InsertCatalog) -> Result<T>,
        upcoming: impl Fn(&InsertContext<'_>) -> Vec<ObjectName>,
    ) -> Result<T> {
        let context = self.insert_context(cx);
        let admission = self.cache.admit().await?;
        let metadata = self.cache.metadata();
        let mut names = Names {
            engine: self,
            metadata: &metadata,
            user: &session.user,
            fetched: HashMap::new(),
            to_fetch: BTreeSet::new(),
            not_found: None,
            takes_unconfirmed: true,
            has_unconfirmed: false,
            unconfirmed_normal: BTreeMap::new(),
        };
        loop {
            let parsed = parse(&context, &mut names);
            let not_found = names.not_found.take();
            if names.to_fetch.is_empty() && names.confirm(parsed.is_ok()).await? {
                admission.check()?;
                let error = match (parsed, not_found) {
                    (Ok(parsed), _) => return Ok(parsed),
                    (Err(error), Some(name)) => {
                        self.suggest_table(cx.database_of(&name)?, &name, error).await
                    }
                    (Err(error), None) => error,
                };
                return Err(admission.explain(error).await);
            }
            // Confirmation fails at most once, and every other round fetches another name, so the loop ends.
            names.fetch(upcoming(&context)).await?;
        }
    }
}

/// Whether an INSERT has NOW or TODAY anywhere, quoted or not.
pub(super) fn mentions_clock(sql: &str) -> bool {
    let mut lexer = Lexer::new(sql);
    let tokens =
        std::iter::repeat_with(|| lexer.next_token()).take_while(|token| token.kind != TokenKind::End);
    tokens.filter_map(|token| sql.get(token.start..token.end)).any(|text| {
        let word = text.trim_start_matches(['\'', '"', ' ']).split(|c: char| !c.is_alphanumeric()).next();
        word.is_some_and(|word| word.eq_ignore_ascii_case("now") || word.eq_ignore_ascii_case("today"))
    })
}

/// Resolves the table names of one statement.
struct Names<'a> {
    engine: &'a Engine,
    metadata: &'a Metadata,
    user: &'a str,
    fetched: HashMap<(DatabaseId, String), Option<Arc<TableInfo>>>,
    /// While this is not empty, the parser's result rests on guesses and must be discarded.
    to_fetch: BTreeSet<(DatabaseId, String)>,
    /// The name behind a "table does not exist" error.
    not_found: Option<ObjectName>,
    /// Cleared once an unconfirmed answer may have been wrong.
    takes_unconfirmed: bool,
    has_unconfirmed: bool,
    unconfirmed_normal: BTreeMap<(DatabaseId, String), Arc<TableInfo>>,
}

impl<'a> Names<'a> {
    fn database(&self, name: &ObjectName) -> Result<&'a Database> {
        let database = name.database.as_deref().ok_or_else(|| Error::of(Code::DatabaseNotSpecified))?;
        writable(self.metadata, self.user, database)
    }

    /// A table that has yet to be fetched is noted and reported as missing.
    fn table(&mut self, database: &DatabaseInfo, name: &str) -> Result<Option<Arc<TableInfo>>> {
        let vgroup = vgroup_for(database, name)?;
        let vnode = self.engine.route_part(database, vgroup)?;
        match vnode.map_or(TableLookup::Unknown, |vnode| vnode.try_lookup_table(name)) {
            TableLookup::Known(table) => return Ok(table),
            TableLookup::Unconfirmed(table) if self.takes_unconfirmed => {
                self.has_unconfirmed = true;
                if let Some(table) = &table
                    && matches!(table.kind, TableKind::Normal { .. })
                {
                    self.unconfirmed_normal.insert((database.id, name.to_owned()), Arc::clone(table));
                }
                return Ok(table);
            }
            TableLookup::Unconfirmed(_) | TableLookup::Unknown => {}
        }
        let key = (database.id, name.to_owned());
        if let Some(table) = self.fetched.get(&key) {
            return Ok(table.clone());
        }
        self.to_fetch.insert(key);
        Ok(None)
    }

    /// Whether the parser's result stands. If not, all tables are fetched from now on.
    async fn confirm(&mut self, is_parsed: bool) -> Result<bool> {
        if !std::mem::take(&mut self.has_unconfirmed) {
            return Ok(true);
        }
        self.takes_unconfirmed = false;
        if !is_parsed || self.unconfirmed_normal.is_empty() {
            return Ok(is_parsed);
        }
        let names = self.unconfirmed_normal.keys().map(|(database, name)| (*database, name.as_str()));
        let current = self.engine.lookup_tables(&Vec::from_iter(names)).await?;
        Ok(current.iter().map(Option::as_ref).eq(self.unconfirmed_normal.values().map(Some)))
    }

    /// Fetches the noted tables, and those of `upcoming` that the parser would have to stop for.
    async fn fetch(&mut self, upcoming: Vec<ObjectName>) -> Result<()> {
        for name in upcoming {
            // The parser reports a bad name, with its position, when it gets there.
            if let Ok(database) = self.database(&name)
                && !database.stables.contains_key(&name.name)
            {
                let _ = self.table(&database.info, &name.name);
            }
        }
        let keys = std::mem::take(&mut self.to_fetch);
        let names = Vec::from_iter(keys.iter().map(|(database, name)| (*database, name.as_str())));
        let tables = self.engine.lookup_tables(&names).await?;
        self.fetched.extend(keys.into_iter().zip(tables));
        Ok(())
    }

    fn missing(&mut self, name: &ObjectName) -> Error {
        self.not_found = Some(name.clone());
        Error::with(Code::TableNotExist, &name.name)
    }
}

impl InsertCatalog for Names<'_> {
    fn target(&mut self, name: &ObjectName, using: Option<&ObjectName>) -> Result<InsertTarget> {
        let database = self.database(name)?;
        let target = |kind| InsertTarget { database: Arc::clone(&database.info), kind };
        let using = match using {
            None => None,
            Some(using) if using.database != name.database => return Err(Error::of(Code::OtherDatabase)),
            Some(using) => Some(database.stables.get(&using.name).ok_or_else(|| self.missing(using))?),
        };
        if let Some(stable) = database.stables.get(&name.name) {
            return match using {
                None => Ok(target(TargetKind::Stable(Arc::clone(stable)))),
                Some(_) => Err(Error::with(Code::TableExists, &name.name)),
            };
        }
        let table = self.table(&database.info, &name.name)?;
        let stable = match (table.as_deref().map(|table| &table.kind), using) {
            (None, None) => return Err(self.missing(name)),
            (None, Some(using)) => database.check_no_view(&name.name).map(|()| using)?,
            (Some(TableKind::Child { stable, .. }), Some(using)) if *stable == using.uid => using,
            (Some(TableKind::Child { stable, .. }), None) => {
                database.stable_by_uid(*stable).ok_or_else(|| self.missing(name))?
            }
            (Some(TableKind::Normal { schema }), None) => {
                return Ok(target(TargetKind::Normal(Arc::clone(schema))));
            }
            (Some(_), Some(_)) => return Err(Error::with(Code::OtherStable, &name.name)),
        };
        Ok(target(TargetKind::Child(Arc::clone(stable))))
    }

    fn check_children(&mut self, database: &DatabaseInfo, stable: TableUid, names: &[&str]) -> Result<()> {
        let entry = self.metadata.catalog().database(&database.name)?;
        for &name in names {
            match self.table(database, name)?.as_deref().map(|table| &table.kind) {
                Some(TableKind::Child { stable: of, .. }) if *of == stable => {}
                Some(_) => return Err(Error::with(Code::OtherStable, name)),
                None if entry.stables.contains_key(name) => return Err(Error::with(Code::TableExists, name)),
                None => entry.check_no_view(name)?,
            }
        }
        Ok(())
    }
}
