//! `tidemark replicate`: applies a database topic to another server.
//!
//! `run` consumes the topic that `source` describes, and commits offsets. `event` parses metadata events, `statement`
//! turns them into SQL, and `target` applies events and rows. `barrier` synchronizes the vgroups at changes of super
//! tables, `layout` maps tables to vgroups, and `source_schema` fetches definitions that are no longer in the WAL. A
//! new group first copies the stored data: `cut` checks that the snapshots are consistent, `snapshot` applies them, and
//! `width` fits their values to their schema. `restore` notices that the source was restored. `keep` copies the
//! tables' own `KEEP`, and `skipped` reports changes that the source leaves out.

mod barrier;
mod cut;
mod event;
mod keep;
mod layout;
mod restore;
mod run;
mod skipped;
mod snapshot;
mod source;
mod source_schema;
mod statement;
mod target;
mod width;

use clap::{Args, ValueEnum};
use client::{AutoOffsetReset, Connection, ConsumerSettings};
use import::{Dnodes, quoted_default_policy};
use model::{Code, Error, Result, quote_name, quote_text};
use tool_common::{connect, note};

use crate::login::LoginArgs;
use crate::query::{policies_note, values};
use run::Replication;
use source::Source;
use source_schema::SourceSchema;
use target::TargetDatabase;

/// Where a group without a committed offset starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Start {
    /// From all stored data, to build the target from scratch
    Earliest,
    /// From new writes only, for a target that already has the data
    Latest,
}

/// `tidemark replicate`.
#[derive(Debug, Args)]
#[command(
    after_help = "Requires a database topic with metadata events: CREATE TOPIC t WITH META AS DATABASE d.\n\
                  Creates the target database with the source's options if it is missing. Replicates rows, deletes,\n\
                  super tables, tables, tags and schema changes, but not COMMENT or TTL. A new group first copies\n\
                  the stored data, so it also gets rows that are no longer in the source's WAL.\n\n\
                  Progress is stored as the group's committed offsets on the source. Run one process per group.\n\
                  After a crash, run the command again: it resumes once the crashed process's session times out (6 s).\n\
                  Applying a record twice is harmless.\n\n\
                  Replicated writes are marked in the target's WAL and are not replicated further without\n\
                  --include-replicated, so two servers can replicate to each other. If both change the same row or\n\
                  table, each keeps the change it applied last, and they may diverge. See `tidemark manual replication`.\n\n\
                  Example:\n\
                  tidemark replicate --from a:6030 --to b:6030 --topic t --until-end"
)]
pub struct ReplicateArgs {
    /// Source server, or several separated by commas
    #[arg(long, value_name = "HOST:PORT")]
    pub from: String,
    /// Target server, or several separated by commas
    #[arg(long, value_name = "HOST:PORT")]
    pub to: String,
    /// Topic on the source, created WITH META AS DATABASE
    #[arg(long, value_name = "TOPIC")]
    pub topic: String,
    /// Consumer group whose offsets track progress
    #[arg(long, value_name = "GROUP", default_value = "replicate")]
    pub group: String,
    /// Target database [default: the source database's name]
    #[arg(long, value_name = "DB")]
    pub into: Option<String>,
    /// Where the group starts if it has no offsets yet
    #[arg(long, value_enum, default_value_t = Start::Earliest)]
    pub start: Start,
    /// Exit after applying everything that was in the WAL at startup
    #[arg(long)]
    pub until_end: bool,
    /// Continue if records are missing from the source's WAL or the source was restored. The target may then differ
    #[arg(long)]
    pub accept_loss: bool,
    /// Also copy changes that another replication wrote to the source. Never use it in two-way replication
    #[arg(long)]
    pub include_replicated: bool,
    /// Give each table the KEEP that it has in the source, so that the target deletes its old rows too
    #[arg(long)]
    pub table_keep: bool,
    /// Credentials and TLS settings
    #[command(flatten)]
    login: LoginArgs,
}

impl ReplicateArgs {
    fn consumer(&self) -> ConsumerSettings {
        let mut config = ConsumerSettings::new(&self.group);
        config.auto_offset_reset = match self.start {
            Start::Earliest => AutoOffsetReset::Earliest,
            Start::Latest => AutoOffsetReset::Latest,
        };
        config.client_id = "tidemark replicate".into();
        config.enable_auto_commit = false;
        config.exclude_replicated = !self.include_replicated;
        // The minimum, because a restart after a crash waits for the old session to time out.
        config.session_timeout_ms = 6_000;
        config.heartbeat_interval_ms = 1_000;
        config
    }
}

/// Runs the command.
pub(super) async fn run(args: ReplicateArgs) -> Result<()> {
    let from = connect::open(args.login.source(&args.from)).await;
    let from = from.map_err(|error| error.located(format!("--from {}", args.from)))?;
    let mut settings = args.login.target(&args.to);
    settings.replicates = true;
    let to = connect::open(settings).await.map_err(|error| {
        let is_refused = error.code() == Code::AuthFailure;
        let error = error.located(format!("--to {}", args.to));
        match is_refused {
            true => error.hint("pass --to-user and --to-password, or --to-token, for the target"),
            false => error,
        }
    })?;
    let database = database_of(&from, &args.topic).await?;
    let into = args.into.as_ref().unwrap_or(&database);
    if *into == database && is_same_server(&args, &from, &to, &database).await? {
        return Err(Error::text(Code::InvalidParameters, format!("cannot replicate {database} into itself"))
            .hint("name another server with --to, or another database with --into"));
    }
    check_group_fits_target(&args, &from, &to, into).await?;
    ensure_database(&from, &database, &to, into).await?;
    if has_views(&from, &database).await {
        note(&format!("the views of {database} are not replicated: copy them with SHOW CREATE VIEW"));
    }
    let source_schema =
        args.accept_loss.then(|| SourceSchema { connection: from.clone(), database: database.clone() });
    let target = TargetDatabase::new(to, into, source_schema);
    let consumer = from.consumer_with(args.consumer())?;
    let source = Source {
        connection: from,
        database,
        topic: args.topic,
        until_end: args.until_end,
        is_from_latest: args.start == Start::Latest,
        accept_loss: args.accept_loss,
        table_keep: args.table_keep,
    };
    let mut replication = Replication::new(consumer, source, target);
    let done = replication.run().await;
    note(&replication.summary());
    let closed = replication.close().await;
    done.and(closed)
}

/// Whether source and target share an address, or are nodes of one cluster.
async fn is_same_server(
    args: &ReplicateArgs,
    from: &Connection,
    to: &Connection,
    database: &str,
) -> Result<bool> {
    if args.from.split(',').any(|from| args.to.split(',').any(|to| from.trim() == to.trim())) {
        return Ok(true);
    }
    let source = from.layout(database).await?.cluster;
    match to.layout(database).await {
        Ok(target) => Ok(source != 0 && target.cluster == source),
        Err(error) if error.may_retry() => Err(error),
        // The target does not have the database yet.
        Err(_) => Ok(false),
    }
}

/// The database of `topic`, which must be a database topic with metadata events.
pub(crate) async fn database_of(from: &Connection, topic: &str) -> Result<String> {
    let sql = format!(
        "SELECT db_name, `sql` FROM information_schema.ins_topics WHERE topic_name = {}",
        quote_text(topic)
    );
    let rows = from.sql(&sql).await?.rows().await?;
    let row = rows.iter().next().ok_or_else(|| Error::with(Code::TopicNotExist, topic))?;
    let (database, sql): (String, String) = (row.get(0)?, row.get(1)?);
    let words: Vec<_> = sql.split_whitespace().map(str::to_ascii_uppercase).collect();
    let has = |wanted: [&str; 2]| words.windows(2).any(|pair| pair == wanted);
    if has(["WITH", "META"]) && has(["AS", "DATABASE"]) {
        return Ok(database);
    }
    Err(Error::text(
        Code::InvalidParameters,
        format!("topic={topic} is not a database topic with metadata events: {sql}"),
    )
    .hint(format!("CREATE TOPIC name WITH META AS DATABASE {database}")))
}

/// A group that has committed offsets would give a new target only the later changes.
async fn check_group_fits_target(
    args: &ReplicateArgs,
    from: &Connection,
    to: &Connection,
    into: &str,
) -> Result<()> {
    let is_new =
        show_create_database(to, into).await.is_err_and(|error| error.code() == Code::DatabaseNotExist);
    if !is_new || args.start == Start::Latest {
        return Ok(());
    }
    let ReplicateArgs { topic, group, .. } = args;
    let sql = format!(
        "SELECT vgroup_id FROM information_schema.ins_subscriptions \
         WHERE topic_name = {} AND consumer_group = {} AND `committed` IS NOT NULL LIMIT 1",
        quote_text(topic),
        quote_text(group)
    );
    if from.sql(&sql).await?.rows().await?.iter().next().is_none() {
        return Ok(());
    }
    Err(Error::text(
        Code::InvalidParameters,
        format!("group {group} has already read topic {topic}, but the target has no database {into}"),
    )
    .hint(format!(
        "use another --group for each target, or run DROP CONSUMER GROUP {} ON {} to copy again",
        quote_name(group),
        quote_name(topic)
    )))
}

/// False if the query fails.
async fn has_views(from: &Connection, database: &str) -> bool {
    let sql = format!(
        "SELECT view_name FROM information_schema.ins_views WHERE db_name = {} LIMIT 1",
        quote_text(database)
    );
    let rows = async { from.sql(&sql).await?.rows().await }.await;
    rows.is_ok_and(|rows| rows.iter().next().is_some())
}

async fn show_create_database(connection: &Connection, database: &str) -> Result<String> {
    let rows =
        connection.sql(&format!("SHOW CREATE DATABASE {}", quote_name(database))).await?.rows().await?;
    rows.iter().next().ok_or_else(|| Error::with(Code::DatabaseNotExist, database))?.get(1)
}

async fn create_database(to: &Connection, into: &str, options: &str) -> Result<()> {
    let create = |options: &str| format!("CREATE DATABASE IF NOT EXISTS {}{options}", quote_name(into));
    match to.sql(&create(options)).await {
        Err(error) if error.code() == Code::NotEnoughDnodes => {
            to.sql(&create(&options.replacen(" REPLICA 3", " REPLICA 1", 1))).await?;
            note(&format!("the target has too few dnodes for REPLICA 3, so {into} has REPLICA 1"));
        }
        created => drop(created?),
    }
    Ok(())
}

/// Leaves out the durability that releases before 0.6.0 gave every database. A later release shows both of those defaults
/// until its upgrade is finalized.
fn without_old_defaults(options: &str, release: &str) -> String {
    const LEVEL: &str = " WAL_LEVEL 1 ";
    const PERIOD: &str = " WAL_FSYNC_PERIOD 3000 ";
    if release.starts_with("0.5.") || (options.contains(LEVEL) && options.contains(PERIOD)) {
        let options = options.replacen(PERIOD, " ", 1);
        // Its period had no effect at level 1, and must not get one.
        return options.replacen(LEVEL, " WAL_FSYNC_PERIOD 0 ", 1);
    }
    options.to_owned()
}

/// Rows of the default policy do not carry its name, so InfluxQL finds them under the target's.
fn default_policy_note(wanted: &str, found: &str, into: &str) -> Option<String> {
    let [wanted, found] = [wanted, found].map(|text| quoted_default_policy(text).unwrap_or("'autogen'"));
    (wanted != found).then(|| {
        format!(
            "the default retention policy is {wanted} in the source, and {found} in {into}: InfluxQL gives other \
             answers there until you run ALTER DATABASE {} DEFAULT_POLICY {wanted}",
            quote_name(into)
        )
    })
}

/// Creates the target database with the source's options if it is missing. An existing one must have the same
/// precision.
async fn ensure_database(from: &Connection, database: &str, to: &Connection, into: &str) -> Result<()> {
    let wanted = show_create_database(from, database).await?;
    let prefix = format!("CREATE DATABASE {}", quote_name(database));
    let options = wanted.strip_prefix(&prefix).unwrap_or_default();
    create_database(to, into, &without_old_defaults(options, &from.server_version())).await?;
    let found = show_create_database(to, into).await?;
    default_policy_note(&wanted, &found, into).iter().for_each(|text| note(text));
    if let Some(text) = policies_note(from, database, "replicated").await?
        && policies_note(to, into, "replicated").await?.is_none()
    {
        note(&text);
    }
    if wanted.contains(" REPLICA 1") && found.contains(" REPLICA 1") {
        let dnodes = Dnodes::of(values(to, Dnodes::QUERY).await)?;
        dnodes.single_replica_warning(into).iter().for_each(|warning| note(warning));
    }
    let precision = |text: &str| {
        let mut words = text.split_whitespace().skip_while(|word| *word != "PRECISION");
        words.nth(1).map(str::to_owned)
    };
    if precision(&wanted) == precision(&found) {
        return Ok(());
    }
    let precision_text = |text: &str| precision(text).unwrap_or_default();
    Err(Error::text(
        Code::InvalidParameters,
        format!(
            "database {into} has precision {}, and {database} has {}",
            precision_text(&found),
            precision_text(&wanted)
        ),
    )
    .hint("choose another --into, or drop the database there"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_old_defaults_of_durability_are_left_out() {
        let copied = |release, level: u8, period: u32| {
            let options = format!(" COMP 2 WAL_FSYNC_PERIOD {period} REPLICA 1 WAL_LEVEL {level} VGROUPS 2");
            let statement =
                sql::parser::parse(&format!("CREATE DATABASE d{}", without_old_defaults(&options, release)));
            let Ok(sql::ast::Statement::CreateDatabase { options, .. }) = statement else {
                panic!("{statement:?}")
            };
            (options.wal.level, options.wal.fsync_period_ms)
        };
        for (level, period) in [(1, 3_000), (1, 100), (2, 3_000)] {
            assert_eq!(copied("0.5.0", level, period), (2, 0));
        }
        assert_eq!(copied("0.6.0", 1, 3_000), (2, 0));
        for (release, level, period) in [("0.5.0", 2, 100), ("0.6.0", 1, 0), ("0.6.0", 2, 3_000)] {
            assert_eq!(copied(release, level, period), (level, period));
        }
    }

    #[test]
    fn another_default_policy_of_the_target_is_noted() {
        let (plain, named) = (" PRECISION 'ms'", " PRECISION 'ns' DEFAULT_POLICY 'it''s'");
        assert_eq!(default_policy_note(named, named, "d"), None);
        assert_eq!(default_policy_note(plain, plain, "d"), None);
        assert!(default_policy_note(named, plain, "d").unwrap().ends_with("DEFAULT_POLICY 'it''s'"));
        assert!(default_policy_note(plain, named, "d").unwrap().ends_with("DEFAULT_POLICY 'autogen'"));
    }
}
