//! What a user may know about chains and queues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::Outcome;
use model::cold::ColdCollect as _;
use model::rules::{Chain, Queue, RuleCatalog, Uuid};
use model::{Code, Error, Result};
use query::ast::{Show, ShowRules, Statement};

use crate::rows::{Row, Rows};
use crate::ui::Tone;
use crate::web::Operator;

/// How long a page waits for a part of its content.
const READ_TIMEOUT: Duration = Duration::from_secs(8);

/// This node's copy of the catalog, so it needs no mnode leader.
pub(super) struct Catalog {
    /// Whether the user may change queues, and see their topics and errors.
    pub is_admin: bool,
    /// Whether the user may import and edit chains, and list the queues.
    pub may_import: bool,
    /// The user's chains.
    pub chains: Vec<Arc<Chain>>,
    all: Arc<RuleCatalog>,
}

impl Catalog {
    pub fn read(operator: &Operator) -> Self {
        let metadata = operator.engine.metadata();
        let (privileges, all) = (metadata.privileges(&operator.session.user), Arc::clone(metadata.rules()));
        let chains = all.chains.iter().filter(|chain| privileges.require_owner(&chain.owner).is_ok());
        Self {
            is_admin: privileges.is_super(),
            may_import: privileges.may_create_integrations(),
            chains: chains.cloned().collect(),
            all,
        }
    }

    pub fn queues(&self) -> &[Arc<Queue>] {
        if self.may_import { &self.all.queues } else { &[] }
    }

    pub fn queue(&self, name: &str) -> Option<&Arc<Queue>> {
        self.all.queue(name).filter(|_| self.may_import)
    }

    pub fn chain(&self, id: Uuid) -> Option<&Arc<Chain>> {
        self.chains.iter().find(|chain| chain.id == id)
    }

    /// The chain that the messages of `queue` enter, if it is the user's.
    pub fn root_of(&self, queue: &Queue) -> Option<&Arc<Chain>> {
        self.chain(self.all.root_of(queue)?)
    }

    /// The queues whose messages enter a chain first, including those that use the root chain of Main.
    pub fn queues_into(&self, chain: Uuid) -> impl Iterator<Item = &Arc<Queue>> {
        self.all.queues.iter().filter(move |queue| self.all.root_of(queue) == Some(chain))
    }

    /// The user's other chains that enter a chain.
    pub fn callers(&self, chain: Uuid) -> impl Iterator<Item = &str> {
        let callers =
            self.chains.iter().filter(move |caller| caller.id != chain && caller.calls.contains(&chain));
        callers.map(|caller| caller.name.as_str())
    }
}

/// The states of the user's chains on the executors.
pub(super) struct ChainStates(pub Result<BTreeMap<String, Row>>);

impl ChainStates {
    pub async fn read(operator: &Operator) -> Self {
        let by_name =
            |rows: Rows| rows.rows.into_iter().map(|row| (row.text("name").to_owned(), row)).cold_collect();
        Self(show(operator, ShowRules::Chains { like: None }).await.map(by_name))
    }

    pub fn state(&self, name: &str) -> (Tone, &'static str) {
        match self.text(name, "state") {
            "Active" => (Tone::Good, "Active"),
            "Failed" => (Tone::Bad, "Failed"),
            "Pending" => (Tone::Warning, "Pending"),
            _ => (Tone::Warning, "Unknown"),
        }
    }

    /// The chain's level, if importing it again can change its results.
    pub fn older_level(&self, name: &str) -> Option<u32> {
        let level = u32::try_from(self.0.as_ref().ok()?.get(name)?.count("level")?).ok()?;
        (level < model::rules::ChainLevel::Current.number()).then_some(level)
    }

    /// Why a chain has failed, or nothing.
    pub fn error(&self, name: &str) -> &str {
        self.text(name, "error")
    }

    fn text(&self, name: &str, column: &str) -> &str {
        self.0.as_ref().ok().and_then(|rows| rows.get(name)).map_or("", |row| row.text(column))
    }
}

pub(super) async fn show(operator: &Operator, what: ShowRules) -> Result<Rows> {
    in_time(Box::pin(operator.rows(Statement::Show(Show::Rules(what))))).await
}

/// Gives up a read that waits for a leader.
pub(in crate::pages) async fn in_time<T>(read: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(READ_TIMEOUT, read).await.unwrap_or_else(|_| {
        let text = format!("the mnode or a vgroup did not answer within {} s", READ_TIMEOUT.as_secs());
        Err(Error::text(Code::Unreachable, text).hint("the Overview shows what is offline"))
    })
}

/// Runs a change. Returns `done`, followed by the engine's note if there is one.
pub(in crate::pages) async fn change(
    operator: &Operator,
    statement: Statement,
    done: &str,
) -> Result<String> {
    Ok(match Box::pin(operator.execute(statement)).await? {
        Outcome::Noted(note) => format!("{done} Note: {note}."),
        _ => done.to_owned(),
    })
}
