//! `tidemark subscribe`: rows of a topic as they arrive.

mod cut;
mod offline;
mod print;
mod rejoin;
mod since;
mod standing;
pub(super) mod statement;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};
use client::{AutoOffsetReset, Consumer, ConsumerSettings, Message, MessageKind};
use model::{Code, Error, Result, Zone, quote_text};
use tool_common::connect::{self, ConnectArgs};
use tool_common::{
    Signals, is_broken_pipe, note, output_failed, parse_duration, parse_zone, print_error, stdout_abandoned,
};

use cut::Cut;
use print::{Gap, RowFormat, RowPrinter};
use rejoin::Printed;
use since::{Since, SinceTime};
use standing::Standing;

/// Where a group without a committed offset starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum From {
    /// From the oldest record in the WAL
    Earliest,
    /// From new writes only
    Latest,
    /// Fail if the group has no committed offset
    None,
}

/// When offsets are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Commit {
    /// Every auto.commit.interval.ms and on exit
    Auto,
    /// Only on exit
    End,
    /// Never commit
    Never,
}

/// `tidemark subscribe`.
#[derive(Debug, Args)]
#[command(
    after_help = "Stops at --limit or --timeout, on Ctrl-C or SIGTERM, or when stdout is closed. It then commits\n\
                  (except with --commit never or --replay) and leaves the group. Only fully printed writes are\n\
                  committed. If --limit stops inside a write, the group receives that whole write again, so use a\n\
                  limit at least as large as the largest write.\n\n\
                  Rebalances, lost connections and offline or damaged vgroups are reported on stderr. The other vgroups\n\
                  keep delivering; the exit status is 1 if a vgroup is still offline at the end. A process that stalls\n\
                  for longer than session.timeout.ms is removed from its group. It rejoins and resumes after the last\n\
                  printed row, unless --no-reconnect is set.\n\n\
                  JSON output is {\"topic\":..,\"vgroup\":..,\"version\":..,\"row\":{..}}. A vgroup is a partition, and the\n\
                  version is the offset of the row's WAL record in it. Rows of one write to a vgroup share a version.\n\
                  Records no longer in the WAL are reported as {..,\"skipped\":{\"from\":6,\"to\":10}}, both ends inclusive.\n\
                  Stored rows that --snapshot delivers have \"snapshot\":true. Their version is the last WAL\n\
                  version that the snapshot includes.\n\
                  See `tidemark manual subscriptions`.\n\n\
                  Examples:\n\
                  tidemark subscribe alarms -g mail --from earliest --limit 10\n\
                  tidemark subscribe alarms -g debug --commit never -o table\n\
                  tidemark subscribe alarms -g mail --seek 2:106\n\
                  tidemark subscribe alarms -g export --snapshot --timeout 5s\n\
                  tidemark subscribe alarms -g review --since 30m --replay --speed 10 --timeout 5s"
)]
pub struct SubscribeArgs {
    /// Topic name
    #[arg(value_name = "TOPIC")]
    pub topic: String,
    /// Consumer group: its members share the topic's vgroups and the committed offsets
    #[arg(short = 'g', long = "group", value_name = "GROUP")]
    pub group: String,
    /// Where a group without a committed offset starts [default: latest; with --since or --snapshot: earliest]
    #[arg(long, value_enum)]
    pub from: Option<From>,
    /// Start a vgroup at this version instead of its committed offset; repeatable
    #[arg(long = "seek", value_name = "VGROUP:VERSION", value_parser = parse_seek)]
    pub seeks: Vec<Seek>,
    /// Start at the first write that the server received at or after this time, ignoring committed offsets. Give
    /// a time in --tz, such as '2026-01-31 12:00:00', or an age, such as 15m
    #[arg(long, value_name = "TIME", value_parser = SinceTime::parse, conflicts_with_all = ["seeks", "snapshot"])]
    #[arg(verbatim_doc_comment)]
    pub since: Option<SinceTime>,
    /// For each vgroup without a committed offset, deliver all stored rows first, then follow the WAL
    #[arg(long, conflicts_with = "seeks")]
    pub snapshot: bool,
    /// Deliver rows at the pace they were written (query topics only); never commits
    #[arg(long)]
    pub replay: bool,
    /// Run a replay this many times faster, such as 10 or 0.5
    #[arg(long, visible_alias = "replay-speed", value_name = "FACTOR", value_parser = parse_speed)]
    pub speed: Option<f64>,
    /// Stop after this many rows
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Stop after this long without a message, such as 10s; --replay pauses do not count
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// Output format
    #[arg(short = 'o', long = "output", value_name = "FORMAT", value_enum, default_value_t)]
    pub output: RowFormat,
    /// With -o csv, do not put an apostrophe before text that a spreadsheet would run as a formula
    #[arg(long)]
    pub raw_text: bool,
    /// When the group's offsets are committed [default: auto; with --replay: never]
    #[arg(long, value_enum)]
    pub commit: Option<Commit>,
    /// Also print metadata events (topics WITH META or ONLY META)
    #[arg(long)]
    pub with_meta: bool,
    /// Set a consumer parameter, such as session.timeout.ms=6000; repeatable (see `tidemark manual subscriptions`)
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_parameter)]
    pub parameters: Vec<(String, String)>,
    /// Exit with an error if the connection is lost or the consumer is removed from its group
    #[arg(long)]
    pub no_reconnect: bool,
    /// Time zone for output and --since
    #[arg(long = "tz", value_name = "ZONE", value_parser = parse_zone, allow_hyphen_values = true, default_value = "UTC")]
    pub zone: String,
    /// Server and user
    #[command(flatten)]
    pub connect: ConnectArgs,
}

/// Where to begin a vgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seek {
    vgroup: u32,
    version: i64,
}

fn parse_seek(text: &str) -> Result<Seek, String> {
    let parts = text.split_once(':').and_then(|(vgroup, version)| {
        Some(Seek { vgroup: vgroup.parse().ok()?, version: version.parse().ok().filter(|v| *v >= 0)? })
    });
    parts.ok_or_else(|| format!("`{text}` is not VGROUP:VERSION, such as 2:106"))
}

fn parse_speed(text: &str) -> Result<f64, String> {
    let speed = text.parse().ok().filter(|speed| (0.001..=1_000_000.0).contains(speed));
    speed.ok_or_else(|| format!("`{text}` is not a factor from 0.001 to 1000000"))
}

fn parse_parameter(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("`{text}` is not KEY=VALUE"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

impl SubscribeArgs {
    fn config(&self) -> Result<ConsumerSettings> {
        let mut config = ConsumerSettings::new("");
        config.connect = self.connect.settings();
        for (option, value) in [("TOPIC", &self.topic), ("-g (--group)", &self.group)] {
            if value.trim().is_empty() {
                return Err(Error::text(Code::InvalidParameters, format!("{option} is empty"))
                    .hint(format!("give {option} a name")));
            }
        }
        config.set("group.id", &self.group)?;
        // With --since, a new group must also be assigned the vgroups that were split since.
        let reads_history = self.snapshot || self.since.is_some();
        config.auto_offset_reset =
            self.from.unwrap_or(if reads_history { From::Earliest } else { From::Latest }).policy();
        config.snapshot = self.snapshot;
        config.enable_auto_commit = self.commit.unwrap_or(Commit::Auto) == Commit::Auto;
        config.enable_replay = self.replay;
        config.reconnect = !self.no_reconnect;
        // Messages no larger than what shall be shown, where the log allows.
        let limit = self.limit.and_then(|limit| u32::try_from(limit).ok());
        config.min_poll_rows = limit.map_or(config.min_poll_rows, |limit| limit.min(config.min_poll_rows));
        for (key, value) in &self.parameters {
            config.set(key, value)?;
        }
        self.check(&config)?;
        Ok(config)
    }

    /// That no `--set` says something else than an option, and no two options contradict each other.
    fn check(&self, config: &ConsumerSettings) -> Result<()> {
        let conflicts = [
            ("-g", "group.id", config.group != self.group),
            (
                "--from",
                "auto.offset.reset",
                self.from.is_some_and(|from| from.policy() != config.auto_offset_reset),
            ),
            (
                "--commit",
                "enable.auto.commit",
                self.commit.is_some_and(|commit| (commit == Commit::Auto) != config.enable_auto_commit),
            ),
            ("--replay", "enable.replay", self.replay != config.enable_replay && self.replay),
            ("--snapshot", SNAPSHOT_KEY, self.snapshot && !config.snapshot),
            ("--since", SNAPSHOT_KEY, self.since.is_some() && config.snapshot),
        ];
        if let Some((option, key, _)) = conflicts.iter().find(|(_, _, conflict)| *conflict) {
            let text = format!("{option} conflicts with --set {key}");
            return Err(Error::text(Code::InvalidParameters, text)
                .hint(format!("remove --set {key} and use only {option}")));
        }
        if config.enable_replay && self.commit.is_some_and(|commit| commit != Commit::Never) {
            let text = "--commit conflicts with replay, which never commits";
            return Err(Error::text(Code::InvalidParameters, text).hint("remove --commit"));
        }
        if self.speed.is_some() && !config.enable_replay {
            return Err(
                Error::text(Code::InvalidParameters, "--speed applies only to a replay").hint("add --replay")
            );
        }
        if self.snapshot && config.auto_offset_reset != AutoOffsetReset::Earliest {
            let text = "--snapshot starts from the earliest data";
            return Err(
                Error::text(Code::InvalidParameters, text).hint("remove --from and --set auto.offset.reset")
            );
        }
        Ok(())
    }
}

impl From {
    const fn policy(self) -> AutoOffsetReset {
        match self {
            Self::Earliest => AutoOffsetReset::Earliest,
            Self::Latest => AutoOffsetReset::Latest,
            Self::None => AutoOffsetReset::None,
        }
    }
}

/// A waiting poll comes back this often, so that automatic commits happen while nothing arrives.
const POLL: Duration = Duration::from_secs(1);

const SNAPSHOT_KEY: &str = "experimental.snapshot.enable";

/// Exit status of wrong use.
const WRONG_USE: u8 = 2;

/// Runs it.
pub(super) async fn run(args: SubscribeArgs) -> Result<ExitCode> {
    let config = match args.config() {
        Ok(config) => config,
        Err(error) => {
            print_error(&error, false);
            return Ok(ExitCode::from(WRONG_USE));
        }
    };
    let mut standing = Standing::default();
    let zone = Zone::parse(&args.zone).unwrap_or_default();
    let (mut signals, mut stdout) = (Signals::new()?, io::stdout().lock());
    consume(&args, config, zone, &mut stdout, &mut signals, &mut standing).await?;
    Ok(if standing.misses() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn consume(
    args: &SubscribeArgs,
    config: ConsumerSettings,
    zone: Zone,
    out: &mut impl io::Write,
    signals: &mut Signals,
    standing: &mut Standing,
) -> Result<()> {
    let mut since = args.since.as_ref().map(|time| Since::new(time, zone)).transpose()?;
    let consumer = connect::consumer(config).await?;
    if let Some(speed) = args.speed {
        consumer.set_replay_speed(speed)?;
    }
    let mut printer = RowPrinter::new(out, args.output, zone).raw_text(args.raw_text);
    tokio::select! {
        subscribed = consumer.subscribe([args.topic.as_str()]) => subscribed?,
        () = signals.next() => return consumer.close().await,
    }
    let shown = tokio::select! {
        shown = show(args, &consumer, since.as_mut(), &mut printer, standing) => shown,
        () = signals.next() => Ok(()),
        () = stdout_abandoned() => Ok(()),
    };
    standing.tell(&consumer);
    if shown.is_ok() && args.commit == Some(Commit::End) {
        consumer.commit_all_sync().await?;
    }
    let closed = consumer.close().await;
    shown.map_err(|error| with_snapshot_hint(args, error)).and(closed)
}

/// Names the option instead of the consumer parameter.
fn with_snapshot_hint(args: &SubscribeArgs, error: Error) -> Error {
    if error.code() == Code::SnapshotUnfinished && !args.snapshot {
        return error.hint("pass --snapshot to finish it, or use another group");
    }
    error
}

/// Says which records are gone before a message, if any.
fn tell_gap(message: &Message) {
    if let Some(gap) = Gap::before(message) {
        note(&gap.to_string());
    }
}

/// Leaves a message to the group that was not printed as a whole: no commit passes it from now on.
fn hand_back(consumer: &Consumer, message: &Message) {
    // Refused where the vgroup is another member's by now, which no commit of ours reaches; or where the log has lost the
    // message meanwhile, so that nobody could get it again.
    let _ = consumer.hand_back(message);
}

/// Leaves to the group what follows the fully printed writes of a message. `shown` rows were printed.
fn hand_back_rest(consumer: &Consumer, message: &Message, shown: u64, limit: u64) {
    let Some(cut) = Cut::after(shown, message.row_versions()) else {
        hand_back(consumer, message);
        return;
    };
    // The rows of a snapshot share one version, which is no position.
    if message.is_snapshot() || consumer.seek(message.topic(), message.vgroup(), cut.version).is_err() {
        hand_back(consumer, message);
    }
    if let Some(text) = cut.note(if message.is_snapshot() { "message" } else { "write" }, limit) {
        note(&text);
    }
}

/// Says that events are left out. Of a topic that has nothing else that is an error, before it uses them up.
async fn hidden_events(args: &SubscribeArgs) -> Result<()> {
    let sql = format!(
        "SELECT `meta` FROM information_schema.ins_topics WHERE topic_name = {}",
        quote_text(&args.topic)
    );
    let connection = connect::shared(&args.connect.settings()).await?;
    let rows = connection.sql_with_dialect(model::SqlDialect::Tdengine, &sql).await?.rows().await?;
    let meta: Option<String> = rows.iter().next().map(|row| row.get(0)).transpose()?;
    if meta.as_deref() == Some("only") {
        let text = format!("topic {} has only metadata events", args.topic);
        return Err(Error::text(Code::InvalidParameters, text).hint("pass --with-meta to print them"));
    }
    note("metadata events are hidden: pass --with-meta to print them");
    Ok(())
}

async fn seek(args: &SubscribeArgs, consumer: &Consumer) -> Result<()> {
    if args.seeks.is_empty() {
        return Ok(());
    }
    // Seeks are checked against the logs as they are now.
    consumer.assignment(&args.topic).await?;
    args.seeks.iter().try_for_each(|seek| {
        let done = consumer.seek(&args.topic, seek.vgroup, seek.version);
        done.map_err(|error| {
            error.hint(
                "--seek needs a vgroup of this consumer, and a version from which no message was deleted",
            )
        })
    })
}

/// Prints messages until the limit or the idle time is reached, or nobody reads them.
async fn show(
    args: &SubscribeArgs,
    consumer: &Consumer,
    mut since: Option<&mut Since>,
    printer: &mut RowPrinter<impl io::Write>,
    standing: &mut Standing,
) -> Result<()> {
    seek(args, consumer).await?;
    let mut left = args.limit;
    let mut idle = Duration::ZERO;
    let mut events_are_told = args.with_meta;
    let mut places = Printed::default();
    loop {
        standing.tell(consumer);
        let wait = args.timeout.map_or(POLL, |timeout| POLL.min(timeout.saturating_sub(idle)));
        if let Some(since) = &mut since {
            since.seek_new(consumer, &args.topic).await?;
        }
        let polled = places.poll(&args.topic, consumer, wait).await?;
        if let Some(since) = &mut since {
            since.tell_unassigned(consumer, &args.topic);
            // A vgroup that was assigned during the poll has delivered from the wrong position.
            if let Some(early) = polled.as_ref().filter(|message| !since.has_sought(message.vgroup())) {
                hand_back(consumer, early);
                continue;
            }
        }
        let Some(message) = polled else {
            idle = if consumer.is_reading() { Duration::ZERO } else { idle + wait };
            if args.timeout.is_some_and(|timeout| idle >= timeout) {
                return Ok(());
            }
            continue;
        };
        idle = Duration::ZERO;
        if !events_are_told && message.kind() == MessageKind::TableMeta {
            events_are_told = true;
            if let Err(error) = hidden_events(args).await {
                hand_back(consumer, &message);
                return Err(error);
            }
        }
        tell_gap(&message);
        let rows = u64::try_from(message.rows_len()).unwrap_or(u64::MAX);
        let cut = left.filter(|left| rows > *left);
        let printed = printer.message(&message, args.with_meta, &mut left).map_err(output_failed);
        if printed.is_err() {
            hand_back(consumer, &message);
        }
        match printed {
            Err(error) if is_broken_pipe(&error) => return Ok(()),
            printed => printed?,
        }
        if let Some(shown) = cut {
            hand_back_rest(consumer, &message, shown, args.limit.unwrap_or(shown));
        }
        if left == Some(0) {
            return Ok(());
        }
        places.add(&message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    #[command(disable_help_flag = true)]
    struct Only {
        #[command(flatten)]
        args: SubscribeArgs,
    }

    fn args(line: &str) -> SubscribeArgs {
        Only::try_parse_from(line.split_whitespace()).unwrap().args
    }

    #[test]
    fn options_become_the_consumers_parameters() {
        let config = args("s t -g g").config().unwrap();
        assert_eq!(config.auto_offset_reset, AutoOffsetReset::Latest);
        assert!(config.enable_auto_commit && config.reconnect && !config.enable_replay);
        let config =
            args("s t -g g --from none --commit end --no-reconnect --set min.poll.rows=7 --set CLIENT.ID=x")
                .config()
                .unwrap();
        assert_eq!(config.auto_offset_reset, AutoOffsetReset::None);
        assert!(!config.enable_auto_commit && !config.reconnect);
        assert_eq!((config.min_poll_rows, config.client_id.as_str()), (7, "x"));
    }

    #[test]
    fn wrong_parameters_are_told() {
        let error = args("s t -g g --set session.timeout.ms=1").config().unwrap_err();
        assert_eq!(error.code(), Code::SubscribeOptionInvalid);
        assert!(error.message().contains("6000 to 1800000"), "{error}");
        let no_group = SubscribeArgs { group: " ".into(), ..args("s t -g g") };
        assert_eq!(no_group.config().unwrap_err().message(), "-g (--group) is empty");
        let error: Error = args("s t -g a:b").config().unwrap_err();
        assert!(error.message().contains("group.id"), "{error}");
    }

    #[test]
    fn a_seek_is_a_vgroup_and_a_version() {
        let seeks = args("s t -g g --seek 2:106 --seek 3:0").seeks;
        assert_eq!(seeks, [Seek { vgroup: 2, version: 106 }, Seek { vgroup: 3, version: 0 }]);
        for wrong in ["2", "2:", ":5", "2:-1", "a:b"] {
            assert!(parse_seek(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_option_and_a_parameter_must_not_say_different_things() {
        for line in [
            "s t -g g --set group.id=other",
            "s t -g g --from latest --set auto.offset.reset=earliest",
            "s t -g g --commit auto --set enable.auto.commit=false",
            "s t -g g --replay --set enable.replay=false",
            "s t -g g --replay --commit end",
            "s t -g g --speed 2",
            "s t -g g --snapshot --from latest",
            "s t -g g --snapshot --set experimental.snapshot.enable=false",
            "s t -g g --since 1h --set experimental.snapshot.enable=true",
            "s t -g g --set enable.replay=true --commit auto",
        ] {
            let error = args(line).config().err().unwrap_or_else(|| panic!("{line} was taken"));
            assert_eq!(error.code(), Code::InvalidParameters, "{line}");
        }
        for line in [
            "s t -g g --set group.id=g",
            "s t -g g --set auto.offset.reset=earliest",
            "s t -g g --from earliest --set auto.offset.reset=earliest",
            "s t -g g --replay --commit never",
        ] {
            args(line).config().unwrap_or_else(|e| panic!("{line}: {e}"));
        }
        let config = args("s t -g g --set auto.offset.reset=earliest").config().unwrap();
        assert_eq!(config.auto_offset_reset, AutoOffsetReset::Earliest);
    }
}
