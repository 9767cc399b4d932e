//! Statements: submitted, carried to every vnode, answered when all have applied them.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::future::try_join_all;
use model::{Code, DatabaseChange, Error, KeepChange, Origin, Result, TopicId, VgroupId};
use tokio::time::timeout;

use super::machine::Outcome;
use super::type_guards::is_refusal;
use super::{Inner, Mnode};
use crate::spec::{
    DatabaseSpec, DropGroupSpec, DropTopicSpec, Grant, ReloadSpec, StableChange, StableSpec, TopicSpec,
};
use crate::state::settings::setting;
use crate::state::{ChangeId, Command, GroupKey, QueueChange, RuleChange, ViewSpec};

/// How long a statement waits for another one on the same database before it answers 0x03D3.
const CONFLICT_WAIT: Duration = Duration::from_secs(10);
/// How long a statement waits for its vnodes. It goes on after that.
const VNODES_WAIT: Duration = Duration::from_mins(1);

/// How a statement ended well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DdlOutcome {
    /// Carried out, on every vnode that it concerns.
    Done,
    /// IF NOT EXISTS or IF EXISTS: nothing was changed, even if the definitions differ.
    Unchanged,
}

/// Statements. `by` is the session's user; each checks their rights: 0x0303 without, and 0x2644 or 0x0303 in place of "not
/// exist" where they may not know of the database or topic (`state/rights.rs`). All answer once every vnode has
/// applied the change; a second statement on the same database waits for the first, for ten seconds, then answers
/// 0x03D3. Dropping the future does not take the statement back. After an error that may be retried the outcome is
/// unknown, and the statement may still be carried out.
impl Mnode {
    /// CREATE DATABASE: creates its vnodes, spread over the online dnodes. Its vgroup numbers are new for ever.
    ///
    /// # Errors
    /// 0x2617, 0x0209 name; 0x0381 exists; 0x2619 options; too few dnodes; errors of the vnodes, after which it is taken back.
    #[inline(never)]
    pub fn create_database<'a>(
        &'a self,
        by: &'a str,
        spec: DatabaseSpec,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let begin = self.inner.submit_when_free(self.change, || self.inner.place_database(by, &spec));
            self.inner.statement(self.change, Box::pin(begin)).await
        })
    }

    /// ALTER DATABASE. Also while a vnode does not serve: it is given the options when it is opened. A new REPLICA
    /// returns once every vgroup has it.
    ///
    /// # Errors
    /// 0x0388 unknown; 0x038A no difference; 0x038C retention 0 with topics.
    #[inline(never)]
    pub fn alter_database<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        changes: Vec<DatabaseChange>,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let plan = || self.inner.admit_alter_database(by, name, &changes);
            let begin = self.inner.submit_when_free(self.change, plan);
            let sets_replica = changes.iter().any(|change| matches!(change, DatabaseChange::Replica(_)));
            // The server sets these too, and a script cannot know who was first: REPLICA of its own databases, and the
            // durability of all at an upgrade.
            let may_be_set = (sets_replica && model::is_server_database(name))
                || changes.contains(&DatabaseChange::WalFsyncPeriodMs(0));
            let outcome = match self.inner.statement(self.change, Box::pin(begin)).await {
                Err(error) if error.code() == Code::OptionsNotChanged && may_be_set => DdlOutcome::Unchanged,
                outcome => outcome?,
            };
            if sets_replica {
                self.inner.replicas_settled(name).await?;
            }
            Ok(outcome)
        })
    }

    /// DROP DATABASE.
    ///
    /// # Errors
    /// 0x0388 unknown; 0x03ED topics on it.
    #[inline(never)]
    pub fn drop_database<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        if_exists: bool,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            self.command(Command::DropDatabase { by: by.into(), name: name.into(), if_exists }).await
        })
    }

    /// CREATE STABLE. Whether a child or normal table has the name only the vnodes know: ask them before.
    ///
    /// # Errors
    /// 0x0388; 0x0360 exists; 0x03C5; 0x2641, 0x263F, 0x2640, 0x263E, 0x263C, 0x2642, 0x2643, 0x263D definition;
    /// 0x020A, 0x2617 names; 0x264E comment.
    #[inline(never)]
    pub fn create_stable<'a>(
        &'a self,
        by: &'a str,
        spec: StableSpec,
        origin: Origin,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let database = spec.database.clone();
            let command =
                Command::CreateStable { by: by.into(), spec, has_exact_names: true }.brought_by(origin);
            self.statement_on(&database, command).await
        })
    }

    /// ALTER STABLE.
    ///
    /// # Errors
    /// 0x0388, 0x0362; 0x2602, 0x260E, 0x036A unknown column or tag; 0x036B, 0x0369 name in use; 0x03C2, 0x2651, 0x2649,
    /// 0x264B; those of a definition.
    #[inline(never)]
    pub fn alter_stable<'a>(
        &'a self,
        by: &'a str,
        database: &'a str,
        name: &'a str,
        change: StableChange,
        origin: Origin,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let command =
                Command::AlterStable { by: by.into(), database: database.into(), name: name.into(), change };
            self.statement_on(database, command.brought_by(origin)).await
        })
    }

    /// Sets or removes KEEP of super tables and tables. The caller has looked up the child and normal tables.
    ///
    /// # Errors
    /// 0x0388, 0x0362; [`Code::InvalidTableOption`].
    #[inline(never)]
    pub fn set_table_keeps<'a>(
        &'a self,
        by: &'a str,
        database: &'a str,
        changes: Vec<KeepChange>,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let command = Command::SetTableKeeps { by: by.into(), database: database.into(), changes };
            self.statement_on(database, command).await
        })
    }

    /// Records that the tags of a super table or its children are about to change. No vnode takes part.
    ///
    /// # Errors
    /// 0x0388.
    #[inline(never)]
    pub fn mark_retagged<'a>(
        &'a self,
        by: &'a str,
        database: &'a str,
        stable: model::TableUid,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let command = Command::MarkRetagged { by: by.into(), database: database.into(), stable };
            self.inner.statement(self.change, Box::pin(self.inner.submit_command(self.change, command))).await
        })
    }

    /// DROP STABLE with all its children.
    ///
    /// # Errors
    /// 0x0388, 0x0362; 0x03ED a stable topic names it.
    #[inline(never)]
    pub fn drop_stable<'a>(
        &'a self,
        by: &'a str,
        database: &'a str,
        name: &'a str,
        if_exists: bool,
        origin: Origin,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let command = Command::DropStable {
                by: by.into(),
                database: database.into(),
                name: name.into(),
                if_exists,
            };
            self.statement_on(database, command.brought_by(origin)).await
        })
    }

    /// CREATE VIEW, its query already checked. The caller also checks that no child or normal table has the name.
    ///
    /// # Errors
    /// 0x0388; 0x0303; 0x04A0 exists; 0x266E a super table has the name; 0x6F40 limit.
    #[inline(never)]
    pub fn create_view<'a>(&'a self, by: &'a str, spec: ViewSpec) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move { self.command(Command::CreateView { by: by.into(), spec }).await })
    }

    /// DROP VIEW.
    ///
    /// # Errors
    /// 0x0388; 0x0303; 0x04A1 unknown.
    #[inline(never)]
    pub fn drop_view<'a>(
        &'a self,
        by: &'a str,
        database: &'a str,
        name: &'a str,
        if_exists: bool,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let command =
                Command::DropView { by: by.into(), database: database.into(), name: name.into(), if_exists };
            self.command(command).await
        })
    }

    /// CREATE TOPIC, its statement already checked and compiled. Also while a vnode does not serve: it is told of its topics
    /// when it is opened, and a topic shows all that a vnode's log holds, whenever the vnode learned of it.
    ///
    /// # Errors
    /// In this order: 0x03E0 exists; 0x0388; 0x038C; 0x4004; 0x0303; 0x03E5; 0x0362.
    #[inline(never)]
    pub fn create_topic<'a>(&'a self, by: &'a str, spec: TopicSpec) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let begin = async {
                self.inner.check_not_stale(&spec.database)?;
                self.inner.submit_command(self.change, Command::CreateTopic { by: by.into(), spec }).await
            };
            self.inner.statement(self.change, Box::pin(begin)).await
        })
    }

    /// RELOAD TOPIC: groups and offsets stay, live consumers are told to ask again.
    ///
    /// # Errors
    /// 0x03E1; 0x0303; 0x03E5 not a query topic, or of another database.
    #[inline(never)]
    pub fn reload_topic<'a>(&'a self, by: &'a str, spec: ReloadSpec) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            let database = spec.database.clone();
            self.statement_on(&database, Command::ReloadTopic { by: by.into(), spec }).await
        })
    }

    /// DROP TOPIC with its groups and committed offsets.
    ///
    /// # Errors
    /// 0x03E1; 0x0303; 0x03EB subscribed; 0x03EF its last members are just leaving.
    #[inline(never)]
    pub fn drop_topic<'a>(&'a self, by: &'a str, spec: DropTopicSpec) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            self.inner.release_idle_leases(&spec.name, None).await?;
            self.command(Command::DropTopic { by: by.into(), spec }).await
        })
    }

    /// Drops the topic of an alert if it still has this definition.
    ///
    /// # Errors
    /// [`Code::RuleExists`] if another statement has changed or dropped it; 0x0303.
    #[inline(never)]
    pub fn drop_alert<'a>(
        &'a self,
        by: &'a str,
        topic: TopicId,
        definition_version: u32,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            self.command(Command::DropAlert { by: by.into(), topic, definition_version }).await
        })
    }

    /// DROP CONSUMER GROUP with its committed offsets on the topic.
    ///
    /// # Errors
    /// 0x03E8, also where there is no such topic; 0x0303; 0x03EC in use. Also the error of an offline vgroup, whose offset
    /// a new group of the same name would inherit.
    #[inline(never)]
    pub fn drop_group<'a>(&'a self, by: &'a str, spec: DropGroupSpec) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            self.inner.release_idle_leases(&spec.topic, Some(&spec.group)).await?;
            let vgroups = self.inner.read(|state| {
                let topic = state.catalog().topic(&spec.topic).ok()?;
                state.group(&GroupKey { topic: topic.id, group: spec.group.clone() })?;
                Some(state.catalog().topic_vgroups(topic.id))
            });
            let command = Command::DropGroup { by: by.into(), spec };
            let begin = async {
                self.inner.check_unless_busy(&command).await?;
                self.inner.require_ready(vgroups.unwrap_or_default()).await?;
                self.inner.submit_command(self.change, command).await
            };
            self.inner.statement(self.change, Box::pin(begin)).await
        })
    }

    /// Changes the queues or the rule chains.
    ///
    /// # Errors
    /// 0x0303; 0x03E1 topic; 0x7127 unknown; 0x7128 exists or in use; 0x712A definition; 0x712C limit; 0x03D3 conflict.
    #[inline(never)]
    pub fn change_rules<'a>(&'a self, by: &'a str, change: RuleChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // These can conflict with a statement that is running on the vnodes, and then wait for it.
            let may_wait = matches!(
                change,
                RuleChange::AlterQueue {
                    change: QueueChange::Bind { .. } | QueueChange::Close { .. } | QueueChange::Drop,
                    ..
                }
            );
            let command = Command::Rules { by: by.into(), change };
            if may_wait {
                self.command(command).await.map(drop)
            } else {
                self.submit(command).await.map(drop)
            }
        })
    }

    /// GRANT.
    ///
    /// # Errors
    /// 0x03E1 topic, 0x0388 database, 0x0351 user; 0x0303 for whoever is neither super user nor owner of it.
    #[inline(never)]
    pub fn grant<'a>(&'a self, by: &'a str, user: &'a str, grant: Grant) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.submit(Command::Grant { by: by.into(), user: user.into(), grant }).await.map(|_| ())
        })
    }

    /// GRANT or REVOKE on tables.
    ///
    /// # Errors
    /// As [`grant`](Self::grant); 0x6F90 to 0x6F92 for a grant that is not allowed.
    #[inline(never)]
    pub fn change_table_grants<'a>(
        &'a self,
        by: &'a str,
        change: crate::state::TableGrantChange,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::TableGrant { by: by.into(), change }).await.map(|_| ()) })
    }

    /// REVOKE.
    ///
    /// # Errors
    /// As [`grant`](Self::grant).
    #[inline(never)]
    pub fn revoke<'a>(&'a self, by: &'a str, user: &'a str, grant: Grant) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.submit(Command::Revoke { by: by.into(), user: user.into(), grant }).await.map(|_| ())
        })
    }

    /// ALTER ALL DNODES 'name' 'value', durable and in force at once.
    ///
    /// # Errors
    /// 0x6F09 no such setting, 0x0112 out of range, 0x0303.
    #[inline(never)]
    pub fn set<'a>(&'a self, by: &'a str, name: &'a str, value: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let name = setting(name)?.name;
            let not_a_number =
                || Error::with(Code::OutOfRange, format_args!("{name} '{value}' is not a whole number"));
            let value = value.trim().parse().map_err(|_| not_a_number())?;
            self.submit(Command::Set { by: by.into(), name: name.into(), value }).await.map(|_| ())
        })
    }

    async fn command(&self, command: Command) -> Result<DdlOutcome> {
        self.inner.statement(self.change, Box::pin(self.inner.submit_command(self.change, command))).await
    }

    async fn statement_on(&self, database: &str, command: Command) -> Result<DdlOutcome> {
        self.inner
            .statement(self.change, Box::pin(self.inner.submit_on(self.change, database, command)))
            .await
    }
}

impl Inner {
    /// Runs `begin` [once](Self::once), and waits until the vnodes have applied its intent.
    pub(super) async fn statement(
        &self,
        change: Option<ChangeId>,
        begin: BoxFuture<'_, Result<Outcome>>,
    ) -> Result<DdlOutcome> {
        let outcome = self.once(change, begin).await?;
        match outcome.intent {
            Some(intent) => self.intent_done(outcome.term, intent, change).await.map(|()| DdlOutcome::Done),
            None if outcome.unchanged => Ok(DdlOutcome::Unchanged),
            None => Ok(DdlOutcome::Done),
        }
    }

    fn vgroups_of(&self, database: &str) -> Vec<VgroupId> {
        let catalog = self.read(|state| state.catalog().clone());
        catalog.database(database).map(|d| d.info.vgroups.clone()).unwrap_or_default()
    }

    pub(super) async fn submit_on(
        &self,
        change: Option<ChangeId>,
        database: &str,
        command: Command,
    ) -> Result<Outcome> {
        self.check_may_begin(database, &command).await?;
        self.submit_command(change, command).await
    }

    /// A statement that some vnode cannot take now is refused before anything is begun; after its own checks, so that
    /// whoever may not give it learns nothing of the vnodes.
    pub(super) async fn check_may_begin(&self, database: &str, command: &Command) -> Result<()> {
        self.check_unless_busy(command).await?;
        self.check_not_stale(database)?;
        self.require_ready(self.vgroups_of(database)).await
    }

    /// A conflict with another statement is no error here, because `submit_when_free` waits for that one.
    async fn check_unless_busy(&self, command: &Command) -> Result<()> {
        match self.check(command).await {
            Err(error) if error.code() == Code::Conflict => Ok(()),
            checked => checked,
        }
    }

    async fn require_ready(&self, vgroups: Vec<VgroupId>) -> Result<()> {
        let ready = vgroups.into_iter().map(|vgroup| self.vnodes.ready(vgroup));
        try_join_all(ready).await.map(drop).map_err(|error| match error.code() {
            // Otherwise the caller would look for another mnode leader.
            Code::NotLeader => {
                Error::text(Code::InvalidVgroup, error.message()).hint(error.help().to_owned())
            }
            _ => error,
        })
    }

    pub(super) async fn submit_command(&self, change: Option<ChangeId>, command: Command) -> Result<Outcome> {
        self.submit_when_free(change, || Ok(command.clone())).await
    }

    /// Submits the command that `plan` gives, and plans again after a conflict.
    pub(super) async fn submit_when_free(
        &self,
        change: Option<ChangeId>,
        plan: impl Fn() -> Result<Command>,
    ) -> Result<Outcome> {
        let plan = || plan().map(|command| command.identified(change));
        let mut conflict = Error::of(Code::Conflict);
        let mut changes = self.notices.changes();
        let submitted = timeout(CONFLICT_WAIT, async {
            loop {
                changes.mark_unchanged();
                let term = self.lead()?;
                match self.plan_and_submit(term, &plan).await {
                    Err(e) if e.code() == Code::Conflict => {
                        conflict = e;
                        self.is_stopping()?;
                        changes.changed().await.map_err(|_| Error::of(Code::ShuttingDown))?;
                    }
                    outcome => return outcome,
                }
            }
        });
        submitted.await.unwrap_or(Err(conflict))
    }

    async fn plan_and_submit(&self, term: u64, plan: &impl Fn() -> Result<Command>) -> Result<Outcome> {
        let command = match plan() {
            Ok(command) => command,
            // A deposed leader could refuse because of stale state.
            Err(_) => self.read_barrier().await.and_then(|()| plan())?,
        };
        self.submit_in(term, &command).await
    }

    async fn intent_done(&self, term: u64, id: u64, change: Option<ChangeId>) -> Result<()> {
        let mut changes = self.notices.changes();
        let mut stop = self.stop.subscribe();
        let done = timeout(VNODES_WAIT, async {
            loop {
                changes.mark_unchanged();
                let intent = self.read(|state| state.intent(id).map(|i| (i.undo, i.can_undo())));
                // After the read: only the leader that ended an intent knows whether it was rolled back.
                self.check_term(term)?;
                let (undoing, can_undo) = match intent {
                    None => return self.result_of_intent(id, change),
                    Some(intent) => intent,
                };
                if !undoing && let Some(error) = self.notices.take_error(id) {
                    if is_refusal(&error) {
                        return Err(error);
                    }
                    return Err(error.hint(if can_undo {
                        "the statement is being rolled back: fix the cause and retry it with IF NOT \
                             EXISTS"
                    } else {
                        "the statement continues in the background until every vnode has applied it"
                    }));
                }
                self.is_stopping()?;
                tokio::select! {
                    changed = changes.changed() => changed.map_err(|_| Error::of(Code::ShuttingDown))?,
                    _ = stop.changed() => {}
                }
            }
        });
        let late = || Error::text(Code::Conflict, "the statement is still running on some vnodes");
        done.await.unwrap_or_else(|_| Err(late()))
    }

    /// Whether an intent that has ended was applied or rolled back.
    fn result_of_intent(&self, id: u64, change: Option<ChangeId>) -> Result<()> {
        let error = self.notices.take_error(id);
        let Some(change) = change else { return error.map_or(Ok(()), Err) };
        // Another attempt may have taken the error, or left one of a failure that was overcome.
        match self.read(|state| state.applied_change(change)) {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(error
                .unwrap_or_else(|| Error::with(Code::OutcomeUnknown, "mnode: the change was rolled back"))),
            Err(unknown) => Err(error.unwrap_or(unknown)),
        }
    }
}
