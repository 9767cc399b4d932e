//! Passes each statement of a connection to the part that answers it.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use engine::{
    ClientInfo, Engine, Load, Outcome, Session, StatementContext, TransactionBlock, TypedStatement,
};
use model::{Error, SqlDialect};
use query::plan::OutputColumn;

use super::control::Control;
use super::parse::{Command, Statement, Verb};
use super::prepared::{EngineTarget, Prepared, Rewritten, Target};
use super::reply::Reply;
use super::reports;
use super::settings::{Login, zone_name};
use crate::catalog::{self, CatalogQuery, NamedTables, Route};
use crate::copy::{CopyIn, CopyOut, CopyStatement, NewTable, NewTables};
use crate::errors::{Notice, PgError, PgResult};
use crate::tokens::split_first;
use crate::values::{Column, Parameters, Rows, Style, parameter_type};

/// A logged-in connection, without its socket, prepared statements and portals. Its futures may be dropped.
pub(crate) struct State {
    engine: Arc<Engine>,
    session: Session,
    backend_pid: i32,
    control: Control,
    block: TransactionBlock,
    named_tables: NamedTables,
    new_tables: NewTables,
    /// That of the transaction block. Outside of one, that of a simple query's statement, or of all executions until Sync.
    load: Load,
}

/// A statement for the engine or the catalog.
#[derive(Clone, Copy)]
enum Request<'a> {
    Text(&'a str),
    Bound { target: &'a Target, types: &'a [u32], executions: &'a [Parameters] },
}

enum Answer {
    Rows(Rows),
    /// How many rows were inserted or deleted.
    Done(u64),
}

impl State {
    pub fn new(
        engine: Arc<Engine>,
        mut session: Session,
        database: Option<String>,
        backend_pid: i32,
    ) -> Self {
        session.keeps_wall_clocks = true;
        let (authority, user) = (Arc::clone(&engine), session.clone());
        let control = Control::new(Login {
            user: session.user.to_string(),
            is_superuser: engine.metadata().user(&session.user).is_some_and(|user| user.super_user),
            database,
            zone: engine.time_zone(),
            can_use: Box::new(move |name| authority.check_use(&user, name).is_ok()),
        });
        Self {
            engine,
            session,
            backend_pid,
            control,
            block: TransactionBlock::default(),
            named_tables: NamedTables::default(),
            new_tables: NewTables::default(),
            load: Load::default(),
        }
    }

    /// Applies a parameter of the startup message. RESET returns to this value.
    pub fn set_at_startup(&mut self, name: &str, value: &str) -> PgResult<()> {
        self.control.set_at_startup(name, value)
    }

    /// The ParameterStatus messages that are due. The first call returns all of them.
    pub fn take_changed_parameters(&mut self) -> Vec<(&'static str, String)> {
        let changed = self.control.settings.take_changed();
        if let Some((_, name)) = changed.iter().find(|(setting, _)| *setting == "application_name") {
            let app = Some(name.clone()).filter(|name| !name.is_empty());
            self.session.set_client(ClientInfo { app, ..self.session.client() });
        }
        changed
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.control.take_notices()
    }

    /// The byte of ReadyForQuery: `I`, `T` or `E`.
    pub fn status(&self) -> u8 {
        self.control.status()
    }

    /// Call this after every error. It fails the transaction block, if one is open.
    pub fn fail(&mut self) {
        self.control.fail();
    }

    /// Call this when the connection ends. It restores what an open block has dropped or deleted.
    pub async fn close(&mut self) {
        self.engine.roll_back_block(std::mem::take(&mut self.block)).await;
    }

    /// Refuses to go on in a failed transaction block.
    pub fn check_not_failed(&self) -> PgResult<()> {
        self.control.check_not_failed()
    }

    /// Call this before ReadyForQuery. Outside a transaction block, local settings end here.
    pub fn end_implicit(&mut self) {
        self.control.end_implicit();
        self.end_load();
    }

    fn end_load(&mut self) {
        if self.control.status() == b'I' {
            self.load = Load::default();
        }
    }

    pub fn statement_timeout(&self) -> Option<Duration> {
        self.control.settings.statement_timeout()
    }

    pub fn style(&self) -> Style {
        self.control.settings.style().clone()
    }

    /// The first statement of `script` and the text behind it, by the quoting rules of the current SQL mode.
    pub fn split_first<'a>(&self, script: &'a str) -> Option<(&'a str, &'a str)> {
        split_first(script, self.control.settings.dialect())
    }

    /// Runs one statement from [`Self::split_first`].
    pub async fn run(&mut self, sql: &str) -> PgResult<Reply> {
        self.end_load();
        let statement = Statement::parse(sql, self.control.settings.dialect())?;
        let request = Request::Text(statement.passed_on(sql).unwrap_or_default());
        self.perform(&statement, request).await
    }

    /// Checks a statement from [`Self::split_first`] without running it. See [`Engine::validate`].
    pub async fn validate(&self, sql: &str) -> PgResult<()> {
        let cx = self.context();
        if let Route::Engine(sql) = self.route(&cx, sql, &[]).await? {
            self.engine.validate(&self.session, &cx, &sql).await?;
        }
        Ok(())
    }

    /// See [`Engine::check_supported`].
    pub async fn check_supported(&self, sql: &str, reads_catalog: bool) -> PgResult<()> {
        let cx = self.context();
        if let Ok(Route::Engine(sql)) = self.route(&cx, sql, &[]).await {
            self.engine.check_supported(&self.session, &cx, &sql, reads_catalog).await?;
        }
        Ok(())
    }

    /// Prepares a text with at most one statement. `declared` has the OIDs of its first parameters, or 0.
    pub async fn prepare(&mut self, text: &str, declared: &[u32]) -> PgResult<Prepared> {
        let Some((sql, rest)) = self.split_first(text) else {
            return Ok(Prepared::new("", Statement::Empty, None, declared, None));
        };
        if self.split_first(rest).is_some() {
            return Err(PgError::new("42601", "cannot insert multiple commands into a prepared statement")
                .hint("send one statement at a time"));
        }
        let statement = Statement::parse(sql, self.control.settings.dialect())?;
        self.control.admit(&statement)?;
        let (target, columns) = match statement.passed_on(sql) {
            Some(sql) => {
                let cx = self.context();
                let warnings = self.engine.prepare_in_block(&self.session, &cx, &mut self.block, sql).await?;
                self.control.warn_of_tables(warnings);
                self.prepare_target(sql, declared).await.map(|(target, columns)| (Some(target), columns))?
            }
            None => (None, None),
        };
        if columns.is_some() {
            self.new_tables.forget();
        }
        let columns = match &statement {
            Statement::Sql(_) => columns.or_else(|| reports::columns(sql)),
            Statement::Command(command) => {
                command.column_names().map(|names| names.into_iter().map(Column::text).collect())
            }
            Statement::Empty | Statement::Copy(_) | Statement::Declare(_) => None,
        };
        Ok(Prepared::new(sql, statement, target, declared, columns))
    }

    /// Executes it once, or several times if it has [`Prepared::batch_rows`].
    pub async fn execute(&mut self, prepared: &Prepared, executions: &[Parameters]) -> PgResult<Reply> {
        let request = match &prepared.target {
            Some(target) => Request::Bound { target, types: prepared.parameter_types(), executions },
            None => Request::Text(""),
        };
        self.perform(&prepared.statement, request).await
    }

    async fn perform(&mut self, statement: &Statement, request: Request<'_>) -> PgResult<Reply> {
        self.control.admit(statement)?;
        match statement {
            Statement::Empty => Ok(Reply::Empty),
            Statement::Command(command) => {
                match command {
                    Command::End { .. } => self.load = Load::default(),
                    Command::RollbackTo(_) => self.load.expect_resends().await,
                    _ => {}
                }
                self.command(command).await
            }
            Statement::Sql(verb) => self.pass_on(verb, request).await,
            Statement::Copy(copy) => self.copy(copy).await,
            Statement::Declare(cursor) => {
                if !cursor.hold {
                    self.control.require_block("DECLARE CURSOR")?;
                }
                let rows = self.query(request).await?;
                Ok(Reply::Declare {
                    name: cursor.name.clone(),
                    rows,
                    hold: cursor.hold,
                    format: cursor.format,
                })
            }
        }
    }

    async fn command(&mut self, command: &Command) -> PgResult<Reply> {
        let reply = self.control.execute(command)?;
        // Taken first, so that none is left for the next block if this future is dropped.
        let ended = match command {
            Command::End { .. } => std::mem::take(&mut self.block),
            Command::RollbackTo(_) => self.block.split_off(self.control.drops),
            _ => return Ok(reply),
        };
        if ended.is_empty() {
            return Ok(reply);
        }
        let commits = matches!(&reply, Reply::Done(tag) if tag == "COMMIT");
        let (engine, session) = (Arc::clone(&self.engine), self.session.clone());
        // In a task, so that a timeout or a client that leaves cannot stop it between a DROP and its CREATE.
        let ending = tokio::spawn(async move {
            if commits {
                engine.commit_block(&session, ended).await
            } else {
                Ok(engine.roll_back_block(ended).await)
            }
        });
        let lines = ending.await.map_err(|_| Error::internal("ending the transaction block failed"))??;
        if commits {
            for note in lines {
                self.control.note(note);
            }
        } else {
            self.control.warn_of_tables(lines);
        }
        Ok(reply)
    }

    /// See [`Engine::admit_to_block`]. Returns the outcome of a statement that waits for COMMIT.
    async fn defer(&mut self, cx: &StatementContext, sql: &str) -> PgResult<Option<Outcome>> {
        if self.control.status() == b'I' {
            return Ok(None);
        }
        self.block.set_savepoint(self.control.savepoint_drops());
        let admission = self.engine.admit_to_block(&self.session, cx, &mut self.block, sql).await?;
        self.control.drops = self.block.count();
        self.control.warn_of_tables(admission.warnings);
        if admission.is_undoable {
            self.control.writes = self.control.writes.saturating_sub(1);
        }
        Ok(admission.deferred)
    }

    /// The session for the statement that [`Self::defer`] has admitted.
    fn statement_session(&self) -> Cow<'_, Session> {
        match self.control.status() {
            b'I' => Cow::Borrowed(&self.session),
            _ => Cow::Owned(self.block.attach(&self.session)),
        }
    }

    async fn pass_on(&mut self, verb: &Verb, request: Request<'_>) -> PgResult<Reply> {
        let writes_before = self.control.writes;
        if verb.writes {
            self.control.begin_write(&verb.words)?;
        }
        let answer = self.answer(request).await;
        if answer.as_ref().is_err_and(has_changed_nothing) {
            self.control.writes = writes_before;
        }
        // dlt reads its state before it creates its schema, and expects PostgreSQL's code for a missing table.
        let answer = answer.map_err(|error| match (error.state(), request) {
            ("3D000", Request::Text(sql)) if sql.contains(".\"_dlt_") => error.with_state("42P01"),
            _ => error,
        });
        Ok(match answer? {
            Answer::Rows(rows) => Reply::Rows(rows),
            Answer::Done(rows) => Reply::Done(verb.tag(rows)),
        })
    }

    async fn copy(&mut self, statement: &CopyStatement) -> PgResult<Reply> {
        let mut cx = self.context();
        // The engine takes `public` for the current database. In other statements, `catalog::route` replaces it.
        if let Some(database) = self.control.settings.login_database()
            && cx.dialect == SqlDialect::Standard
            && statement.is_in_public()
        {
            cx.database = Some(database.to_owned());
        }
        match statement {
            CopyStatement::From(from) => {
                self.new_tables.check(&cx, from)?;
                self.control.begin_write("COPY FROM")?;
                self.defer(&cx, "").await?;
                let copy =
                    CopyIn::start(Arc::clone(&self.engine), self.statement_session().into_owned(), cx, from)
                        .await?;
                Ok(Reply::CopyIn(Box::new(copy)))
            }
            CopyStatement::To(to) => {
                let sql = to.query(&self.engine, &self.session, &cx).await?;
                let rows = self.query(Request::Text(&sql)).await?;
                Ok(Reply::CopyOut(Box::new(CopyOut::new(to, rows, &self.style())?)))
            }
        }
    }

    async fn query(&mut self, request: Request<'_>) -> PgResult<Rows> {
        match self.answer(request).await? {
            Answer::Rows(rows) => Ok(rows),
            Answer::Done(_) => Err(Error::internal("a query returned no result").into()),
        }
    }

    async fn answer(&mut self, request: Request<'_>) -> PgResult<Answer> {
        let cx = self.context();
        let none = Parameters::default();
        let outcome = match request {
            Request::Text(sql) => match self.route(&cx, sql, &[]).await? {
                Route::Engine(sql) => match self.defer(&cx, &sql).await? {
                    Some(outcome) => outcome,
                    None => {
                        let table = NewTable::of(&self.engine, &self.session, &cx, &sql).await;
                        let outcome = self.engine.execute(&self.statement_session(), &cx, &sql).await?;
                        self.new_tables.add(table);
                        outcome
                    }
                },
                Route::Catalog(query) => return self.read_catalog(&cx, &query, &none).await,
            },
            Request::Bound { target: Target::Catalog(query), executions, .. } => {
                return self.read_catalog(&cx, query, executions.first().unwrap_or(&none)).await;
            }
            Request::Bound { target: Target::Engine(target), types, executions } => {
                let renewed = self.renew(&cx, target, types).await?;
                let typed = renewed.as_ref().unwrap_or(&target.typed);
                if let Some(outcome) = self.defer(&cx, typed.sql()).await? {
                    return self.accept(outcome);
                }
                let rows = executions.iter().map(|row| row.decode(types)).collect::<PgResult<Vec<_>>>()?;
                let table = NewTable::of(&self.engine, &self.session, &cx, typed.sql()).await;
                let outcome = match rows.as_slice() {
                    [arguments] => {
                        self.engine.execute_typed(&self.statement_session(), &cx, typed, arguments).await?
                    }
                    rows => {
                        self.engine.insert_typed(&self.statement_session(), &cx, typed, rows).await?.into()
                    }
                };
                self.new_tables.add(table);
                outcome
            }
        };
        self.accept(outcome)
    }

    /// Applies what the engine leaves to its client.
    fn accept(&mut self, outcome: Outcome) -> PgResult<Answer> {
        let settings = &mut self.control.settings;
        match outcome {
            Outcome::Rows(mut result) => {
                self.new_tables.forget();
                self.control.note(result.take_note()());
                return Ok(Answer::Rows(Rows::of(result)));
            }
            Outcome::Affected(rows) => return Ok(Answer::Done(rows)),
            Outcome::Warned { affected, note } => {
                note.lines().for_each(|line| self.control.warn("01000", line));
                return Ok(Answer::Done(affected));
            }
            Outcome::Done => {}
            Outcome::Noted(note) => self.control.note(note),
            Outcome::Use(database) => settings.use_database(&database),
            Outcome::Dialect(dialect) => settings.set("sql_dialect", Some(dialect.as_str()), false)?,
            Outcome::Zone { zone, .. } => settings.set("TimeZone", Some(&zone_name(zone)), false)?,
        }
        Ok(Answer::Done(0))
    }

    async fn prepare_target(&self, sql: &str, declared: &[u32]) -> PgResult<(Target, Option<Vec<Column>>)> {
        let cx = self.context();
        self.block.check_next(&cx, sql)?;
        match self.route(&cx, sql, declared).await? {
            Route::Catalog(query) => {
                let columns = query.columns().to_vec();
                Ok((Target::Catalog(query), Some(columns)))
            }
            Route::Engine(text) => {
                let typed = self.prepare_typed(&cx, &text, declared).await?;
                let columns = self.engine.describe_typed(&self.session, &cx, &typed).await?;
                let columns = columns.map(|columns| columns.iter().map(Column::of).collect());
                let rewritten = match text {
                    Cow::Owned(result) => Some(Rewritten { original: sql.to_owned(), result }),
                    Cow::Borrowed(_) => None,
                };
                Ok((Target::Engine(Box::new(EngineTarget { typed, rewritten })), columns))
            }
        }
    }

    /// Prepares the statement again if a setting in its text has changed.
    async fn renew(
        &self,
        cx: &StatementContext,
        target: &EngineTarget,
        types: &[u32],
    ) -> PgResult<Option<TypedStatement>> {
        let Some(Rewritten { original, result }) = &target.rewritten else { return Ok(None) };
        let text = match self.route(cx, original, types).await? {
            Route::Engine(text) if text != result.as_str() => text,
            _ => return Ok(None),
        };
        let renewed = self.prepare_typed(cx, &text, types).await?;
        let before = self.engine.describe_typed(&self.session, cx, &target.typed).await?;
        let after = self.engine.describe_typed(&self.session, cx, &renewed).await?;
        let oids = |columns: Option<Vec<OutputColumn>>| {
            Vec::from_iter(columns.iter().flatten().map(|column| Column::of(column).type_oid()))
        };
        if oids(before) != oids(after) {
            return Err(
                PgError::new("0A000", "cached plan must not change result type").hint("prepare it again")
            );
        }
        Ok(Some(renewed))
    }

    async fn prepare_typed(
        &self,
        cx: &StatementContext,
        sql: &str,
        types: &[u32],
    ) -> PgResult<TypedStatement> {
        let declared = Vec::from_iter(types.iter().copied().map(parameter_type));
        Ok(self.engine.prepare_typed(&self.session, cx, sql, &declared).await?)
    }

    async fn route<'a>(&self, cx: &StatementContext, sql: &'a str, declared: &[u32]) -> PgResult<Route<'a>> {
        let settings = || self.control.settings.all();
        catalog::route(&self.catalog_context(cx, &settings), sql, declared).await
    }

    async fn read_catalog(
        &mut self,
        cx: &StatementContext,
        query: &Arc<CatalogQuery>,
        parameters: &Parameters,
    ) -> PgResult<Answer> {
        self.defer(cx, "").await?;
        self.new_tables.forget();
        let settings = || self.control.settings.all();
        let answer = query.run(&self.catalog_context(cx, &settings), parameters).await?;
        for (name, value, is_local) in answer.changed_settings {
            self.control.settings.set(&name, Some(&value), is_local)?;
        }
        Ok(Answer::Rows(answer.rows))
    }

    fn catalog_context<'a>(
        &'a self,
        cx: &'a StatementContext,
        settings: &'a (dyn Fn() -> Vec<(String, String)> + Sync),
    ) -> catalog::Context<'a> {
        let Self { engine, session, backend_pid, named_tables, .. } = self;
        let login_database = self.control.settings.login_database();
        catalog::Context {
            engine,
            session,
            cx,
            login_database,
            backend_pid: *backend_pid,
            settings,
            named_tables,
        }
    }

    fn context(&self) -> StatementContext {
        let settings = &self.control.settings;
        let cx = self.engine.context(settings.database().map(str::to_owned), settings.style().zone);
        StatementContext {
            is_postgres: true,
            load: Some(self.load.clone()),
            ..cx.with_dialect(settings.dialect())
        }
    }
}

/// Whether it is about syntax, names or privileges, which the engine checks before it changes anything.
fn has_changed_nothing(error: &PgError) -> bool {
    matches!(error.state().get(..2), Some("0A" | "3D" | "3F" | "42"))
}
