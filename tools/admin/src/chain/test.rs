//! `tidemark chain test`: feeds the retained history of a topic to a dry run.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use client::{AutoOffsetReset, Connection, Consumer, ConsumerSettings};
use executor::Settings;
use executor::dry_run::DryRun;
use model::integration::SecretJson;
use model::rules::{CHAIN_LEVEL_KEY, Chain, Imported, POST_TELEMETRY, RuleCatalog, Uuid};
use model::{Code, Error, Result, quote_name};
use rand::RngExt as _;
use tool_common::connect::ConnectArgs;
use tool_common::{Signals, note};

use super::file::{self, FileArgs};
use super::storage::SqlStorage;

const POLL_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct TestArgs {
    #[command(flatten)]
    file: FileArgs,
    /// The topic whose rows become the messages
    #[arg(long, value_name = "TOPIC")]
    topic: String,
    /// The type of the messages
    #[arg(long, value_name = "TYPE", default_value = POST_TELEMETRY)]
    msg_type: String,
    /// Stop after this many messages
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
}

pub(super) async fn run(args: &TestArgs, connect: &ConnectArgs) -> Result<ExitCode> {
    let text = args.file.read()?;
    let connection = connect.connect("", "UTC").await?;
    let catalog = RuleCatalog { chains: stored_chains(&connection).await?, ..file::empty_catalog() };
    let checked = args.file.check(&text, &catalog);
    let Some(Imported { mut chains, root, .. }) = args.file.report(checked) else {
        return Ok(ExitCode::FAILURE);
    };
    let root = root.ok_or_else(|| {
        Error::with(Code::ChainFile, "the file has several chains")
            .hint("set \"root\": true in the one to test")
    })?;
    while let Some(id) = missing_chain(&chains) {
        chains.push(load(&connection, &catalog, id).await?);
    }

    let storage = SqlStorage::new(connection.clone());
    let dry_run = DryRun::new(chains, root, &Settings::default(), &storage)?;
    let mut signals = Signals::new()?;
    let group = Group::choose(&connection, &args.topic).await?;
    let consumer = group.consumer()?;
    let fed = tokio::select! {
        fed = feed(&group, &consumer, args, &dry_run) => fed,
        () = signals.next() => Err(Error::text(Code::Terminated, "the test was interrupted").hint("")),
    };
    let closed = group.close(&consumer).await;
    fed.and(closed)?;
    super::report::print(&dry_run.finish().await?)?;
    Ok(ExitCode::SUCCESS)
}

/// A chain that one of `chains` enters, and that is not among them.
fn missing_chain(chains: &[Chain]) -> Option<Uuid> {
    chains
        .iter()
        .flat_map(|chain| &chain.calls)
        .find(|id| chains.iter().all(|chain| chain.id != **id))
        .copied()
}

/// The names and ids of the server's chains. Their documents have only the level.
async fn stored_chains(connection: &Connection) -> Result<Vec<Arc<Chain>>> {
    let rows = match connection.sql("SHOW RULE CHAINS").await {
        Err(error) if error.code() == Code::NoPrivilege => return Ok(Vec::new()),
        result => result?.rows().await?,
    };
    let chain = |row: client::Row<'_>| {
        let level = row.by_name::<i32>("level")?;
        Ok(Arc::new(Chain {
            id: row.by_name::<String>("id")?.parse()?,
            name: row.by_name("name")?,
            owner: String::new(),
            created_ms: 0,
            revision: 0,
            document: SecretJson(serde_json::json!({"ruleChain": {CHAIN_LEVEL_KEY: level}}).to_string()),
            calls: Vec::new(),
        }))
    };
    rows.iter().map(chain).collect()
}

async fn load(connection: &Connection, catalog: &RuleCatalog, id: Uuid) -> Result<Chain> {
    let stored = catalog.chain(id).ok_or_else(|| {
        Error::with(
            Code::RuleNotExist,
            "a rule chain node enters a chain that is not in the file or on the server",
        )
    })?;
    let export = super::export(connection, &stored.name).await?;
    let loaded = match file::check(&export, catalog, true, &BTreeMap::new(), stored.level()) {
        Ok(imported) => imported.chains.into_iter().find(|chain| chain.id == id).map(Ok),
        Err(problems) => problems.into_iter().next().map(Err),
    };
    let loaded = loaded.unwrap_or_else(|| Err(Error::of(Code::RuleNotExist)));
    loaded.map_err(|error| error.about(format_args!("in chain \"{}\"", stored.name)))
}

/// Reads up to the end that the topic has now.
async fn feed(group: &Group<'_>, consumer: &Consumer, args: &TestArgs, dry_run: &DryRun<'_>) -> Result<()> {
    let topic = args.topic.as_str();
    consumer.subscribe([topic]).await?;
    let ends: BTreeMap<_, _> =
        consumer.assignment(topic).await?.iter().map(|at| (at.vgroup, at.end)).collect();
    group.require_only_member().await?;
    let mut left = args.limit.unwrap_or(usize::MAX);
    let is_read = |(&vgroup, &end): (&u32, &i64)| {
        let position = consumer.position(topic, vgroup).map_err(|error| error.hint("run the test again"))?;
        Ok(position >= end || consumer.read_end(topic, vgroup).is_some())
    };
    loop {
        if !consumer.offline().is_empty() {
            let error = Error::text(Code::ConsumerNotReady, format!("a vgroup is offline: topic={topic}"));
            return Err(error.hint("SHOW VGROUPS gives the cause"));
        }
        if left == 0 || !ends.iter().map(is_read).collect::<Result<Vec<_>>>()?.contains(&false) {
            return Ok(());
        }
        if let Some(message) = consumer.poll(POLL_TIMEOUT).await? {
            left -= dry_run.feed(&message, &args.msg_type, left).await?;
        }
    }
}

/// The consumer group of a test. It never commits.
struct Group<'a> {
    connection: &'a Connection,
    topic: &'a str,
    name: String,
    /// Only the owner of a topic may drop its groups. Anybody else reuses one group for all tests.
    is_temporary: bool,
}

impl<'a> Group<'a> {
    async fn choose(connection: &'a Connection, topic: &'a str) -> Result<Self> {
        let name = format!("chain-test-{:016x}", rand::rng().random::<u64>());
        let temporary = Self { connection, topic, name, is_temporary: true };
        match temporary.drop_if_exists().await {
            Err(error) if error.code() == Code::NoPrivilege => {
                let name = format!("chain-test-{}", connection.settings().user);
                Ok(Self { name, is_temporary: false, ..temporary })
            }
            probed => probed.map(|()| temporary),
        }
    }

    fn consumer(&self) -> Result<Consumer> {
        let mut config = ConsumerSettings::new(&self.name);
        (config.auto_offset_reset, config.enable_auto_commit) = (AutoOffsetReset::Earliest, false);
        self.connection.consumer_with(config)
    }

    /// Another member would take a share of the rows.
    async fn require_only_member(&self) -> Result<()> {
        if self.is_temporary {
            return Ok(());
        }
        let rows = self.connection.sql("SHOW CONSUMERS").await?.rows().await?;
        let is_member = |row: &client::Row<'_>| {
            let text = |column| row.by_name::<String>(column).unwrap_or_default();
            text("consumer_group") == self.name && text("topics") == self.topic
        };
        if rows.iter().filter(is_member).count() > 1 {
            return Err(
                Error::with(Code::GroupInUse, &self.name).hint("wait for the other test of this topic")
            );
        }
        Ok(())
    }

    async fn close(&self, consumer: &Consumer) -> Result<()> {
        let has_joined = !consumer.subscription().is_empty();
        let closed = consumer.close().await;
        if self.is_temporary {
            return self
                .drop_if_exists()
                .await
                .map_err(|error| error.about(format_args!("group={}", self.name)));
        }
        if has_joined {
            note(&format!(
                "note: the empty group {} remains, because only the topic's owner can drop it",
                self.name
            ));
        }
        closed
    }

    async fn drop_if_exists(&self) -> Result<()> {
        let (group, topic) = (quote_name(&self.name), quote_name(self.topic));
        self.connection
            .sql(&format!("DROP CONSUMER GROUP IF EXISTS FORCE {group} ON {topic}"))
            .await
            .map(drop)
    }
}
