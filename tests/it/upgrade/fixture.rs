//! Data directories and answers recorded by the scripts in `tests/fixtures/upgrade/`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::{PATIENCE, Server, repository, tidemark};

/// Commands that run at once. A `subscribe` spends most of its time idle.
const CONCURRENT_COMMANDS: usize = 8;

/// The pause before a command is repeated. Each run starts a process, which competes with the server for the cores.
const COMMAND_PAUSE: Duration = Duration::from_millis(150);

/// Statements whose answers have gained columns at the end since a fixture was recorded.
const STATEMENTS_WITH_NEW_COLUMNS: [&str; 6] = [
    "SHOW ALARMS",
    "SHOW DEAD LETTERS",
    "SHOW MQTT DEVICES",
    "SHOW MQTT MAPPINGS",
    "SELECT * FROM information_schema.ins_stables",
    "SELECT * FROM information_schema.ins_tables",
];

/// An upgrade recomputes counters in the background, so a test of its own waits for these answers.
const STATEMENTS_ON_COUNTERS: [&str; 2] =
    ["SELECT ts, used, increased FROM billed_", "SELECT message, CAST(final_until AS BIGINT) FROM"];

/// This statement read all retention policies when it was recorded.
const STATEMENT_ON_ALL_POLICIES: &str = "SELECT tbname, v FROM sampled_";

/// Name suffixes in a fixture: what is in the snapshot and checkpoints, and what is in the logs.
pub const ROUNDS: [&str; 2] = ["a", "b"];

/// The arguments of a server that runs no rule chain or integration. The held messages of a fixture are overdue, so an
/// executor would change the answers.
pub const WITHOUT_EXECUTOR: [&str; 3] = ["--held-clock", "--roles", "mnode,vnode,gateway"];

pub struct Fixture {
    dir: PathBuf,
}

impl Fixture {
    pub fn named(name: &str) -> Self {
        Self { dir: repository().join("tests/fixtures/upgrade").join(name) }
    }

    /// A stopped server on a fresh copy of the directory. Its clock is held, so stored consumers do not expire.
    pub fn unpack(&self) -> Server {
        let mut server = Server::start_on_held_clock();
        server.kill();
        std::fs::remove_dir_all(server.data_dir()).unwrap();
        self.extract("data.tar.gz", server.scratch());
        server
    }

    /// Unpacks one of its archives.
    pub fn extract(&self, archive: &str, into: &Path) {
        let mut tar = Command::new("tar");
        tar.arg("-xpzf").arg(self.dir.join(archive)).arg("-C").arg(into);
        assert!(tar.status().expect("tar is installed").success());
    }

    /// The text of one of its files.
    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.join(file)).unwrap()
    }

    /// Repeats every recorded use of `tidemark COMMAND` and compares the output.
    pub fn assert_answers(&self, server: &Server, command: &str) {
        self.assert_answers_in("answers.txt", server, command);
    }

    /// Like [`Self::assert_answers`], for another file of answers.
    pub fn assert_answers_in(&self, file: &str, server: &Server, command: &str) {
        let answers = self.read(file);
        let is_recomputed = |case: &str| {
            self.dir.ends_with("format-12") && STATEMENTS_ON_COUNTERS.iter().any(|sql| case.contains(sql))
        };
        let is_repeated = |case: &&str| case.starts_with(command) && !is_recomputed(case);
        let cases: Vec<_> = answers.split("$\t").filter(is_repeated).collect();
        assert!(!cases.is_empty(), "no recorded answers of {command}");
        for batch in cases.chunks(CONCURRENT_COMMANDS) {
            std::thread::scope(|scope| {
                for case in batch {
                    scope.spawn(|| assert_answer(server, case));
                }
            });
        }
    }
}

fn assert_answer(server: &Server, case: &str) {
    let mut recorded = case.lines();
    let mut command = recorded.next().unwrap().to_owned();
    if command.contains(STATEMENT_ON_ALL_POLICIES) {
        command = format!("{command} WHERE {}", model::ALL_POLICIES);
    }
    let args: Vec<_> = command.split('\t').collect();
    let output = server.run(args[0], &args[1..]);
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    let stdout = String::from_utf8(output.stdout).unwrap();
    // Streams create this table once their rows expire.
    let is_compared = |line: &&str| !line.contains(r#""stable_name":"stream_horizons""#);
    let recorded: Vec<_> = recorded.filter(is_compared).map(with_durable_defaults).collect();
    let recorded: Vec<_> = recorded.iter().map(String::as_str).collect();
    let mut lines: Vec<_> = stdout.lines().filter(is_compared).collect();
    if let Some(statement) = args.last()
        && STATEMENTS_WITH_NEW_COLUMNS.iter().any(|start| statement.starts_with(start))
    {
        for line in &mut lines {
            *line = recorded.iter().copied().find(|old| has_more_columns(line, old)).unwrap_or(*line);
        }
    }
    lines.sort_unstable();
    assert_eq!(lines, recorded, "{args:?}");
}

/// A recorded `SHOW CREATE DATABASE` as it is at level 13. No fixture of that level has chosen an old default.
fn with_durable_defaults(line: &str) -> String {
    line.replace(" WAL_FSYNC_PERIOD 3000 ", " WAL_FSYNC_PERIOD 0 ").replace(" WAL_LEVEL 1 ", " WAL_LEVEL 2 ")
}

/// Whether the JSON object `new` is `old` with more members at its end.
fn has_more_columns(new: &str, old: &str) -> bool {
    old.strip_suffix('}')
        .and_then(|members| new.strip_prefix(members))
        .is_some_and(|rest| rest.starts_with(','))
}

/// The rows of `sql`, separated by spaces. `@` stands for the round.
pub fn rows(server: &Server, round: &str, sql: &str) -> String {
    server.sql(&sql.replace('@', round)).lines().skip(1).collect::<Vec<_>>().join(" ")
}

/// Waits until [`rows`] gives `expected`.
pub fn await_rows(server: &Server, round: &str, sql: &str, expected: &str) {
    let started = Instant::now();
    loop {
        let found = rows(server, round, sql);
        if found == expected {
            return;
        }
        assert!(started.elapsed() < PATIENCE, "{sql} in round {round}: {found}\n{}", server.log());
        std::thread::sleep(COMMAND_PAUSE);
    }
}

/// Runs `tidemark verify`. The error is its report.
pub fn verify(server: &Server) -> Result<(), String> {
    let output = tidemark().arg("verify").arg(server.data_dir()).output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(()) } else { Err(report) }
}
