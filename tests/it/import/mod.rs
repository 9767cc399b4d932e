//! `tidemark import`. Tests named `iNN_` each cover one kind of file that users save.

mod basics;
mod formats;
mod layout;
mod limits;
#[cfg(target_os = "linux")]
mod model;
mod numbers;
mod plan;
mod round_trip;
mod rows;
mod times;

use std::cell::Cell;
use std::io::Read;
use std::process::{Output, Stdio};

use crate::support::{Server, tidemark};

/// Writes a file and imports it; returns exit status and stderr.
fn import(server: &Server, name: &str, content: impl AsRef<[u8]>, args: &[&str]) -> (i32, String) {
    let file = server.scratch().join(name);
    std::fs::write(&file, content).expect("a file");
    status_and_stderr(&server.run("import", &[&[file.to_str().expect("UTF-8")], args].concat()))
}

fn status_and_stderr(output: &Output) -> (i32, String) {
    assert!(output.stdout.is_empty(), "import reports on stderr");
    (output.status.code().expect("it ended"), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// The rows that most files in these tests hold.
const TWO_ROWS: [&str; 2] = ["2026-01-25T08:00:00.000Z,1", "2026-01-25T09:00:00.000Z,2"];

/// A server with the database `d`, and `planned` for its copies.
struct Fixture {
    server: Server,
    tables: Cell<u32>,
}

impl Fixture {
    fn new() -> Self {
        let server = Server::start();
        server.sql("CREATE DATABASE d KEEP 36500 VGROUPS 1; CREATE DATABASE planned KEEP 36500 VGROUPS 1");
        Self { server, tables: Cell::new(0) }
    }

    /// Imports into a new table.
    fn load(&self, content: impl AsRef<[u8]>, args: &[&str]) -> Imported<'_> {
        let imported = self.load_into(&self.new_name(), &content, args);
        if imported.status == 0 && content.as_ref().len() < 1 << 12 && !args.contains(&"--dry-run") {
            self.check_plan(&imported.table, content.as_ref(), args);
        }
        imported
    }

    /// The printed plan, without the flags, must give a table in another database the columns and rows of `table`.
    fn check_plan(&self, table: &str, content: &[u8], args: &[&str]) {
        let copy = table.replacen("d.", "planned.", 1);
        let plan = self.print_plan(&copy, content, args).expect("a plan");
        let on_error = if args.contains(&"skip") { "skip" } else { "stop" };
        let planned =
            self.load_into(&copy, content, &["--plan", &self.save_plan(&plan), "--on-error", on_error]);
        assert_eq!(planned.status, 0, "{plan}{}", planned.stderr);
        let [expected, found] = [table, &copy].map(|table| {
            let csv = self.server.sql(&format!("DESCRIBE {table}; SELECT tbname, * FROM {table}"));
            let mut lines = Vec::from_iter(csv.lines().map(str::to_owned));
            lines.sort_unstable();
            lines
        });
        assert_eq!(found, expected, "{plan}");
    }

    fn load_into(&self, table: &str, content: impl AsRef<[u8]>, args: &[&str]) -> Imported<'_> {
        let (status, stderr) = import(&self.server, "input", content, &[&["--into", table], args].concat());
        Imported { server: &self.server, table: table.to_owned(), status, stderr }
    }

    /// The plan, if the file is valid.
    fn print_plan(&self, table: &str, content: impl AsRef<[u8]>, args: &[&str]) -> Option<String> {
        let file = self.server.scratch().join("input");
        std::fs::write(&file, content).expect("a file");
        let fixed = [file.to_str().expect("UTF-8"), "--into", table, "--print-plan"];
        let output = self.server.run("import", &[&fixed, args].concat());
        output.status.success().then(|| String::from_utf8(output.stdout).expect("UTF-8"))
    }

    fn save_plan(&self, content: impl AsRef<[u8]>) -> String {
        let file = self.server.scratch().join("plan.toml");
        std::fs::write(&file, content).expect("a file");
        file.to_str().expect("UTF-8").to_owned()
    }

    /// Imports `path` into a new table, with `content` on stdin.
    fn pipe(&self, path: &str, mut content: impl Read) -> Imported<'_> {
        let table = self.new_name();
        let mut command = tidemark();
        command.args(["import", path, "--into", &table, "-h", self.server.address()]);
        let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // A refusal closes the pipe early.
        let _ = std::io::copy(&mut content, &mut child.stdin.take().unwrap());
        let (status, stderr) = status_and_stderr(&child.wait_with_output().unwrap());
        Imported { server: &self.server, table, status, stderr }
    }

    /// Creates a table and returns its name.
    fn create(&self, definition: &str) -> String {
        let table = self.new_name();
        self.server.sql(&format!("CREATE TABLE {table} {definition}"));
        table
    }

    fn new_name(&self) -> String {
        format!("d.t{}", self.tables.replace(self.tables.get() + 1))
    }

    /// The first rows of a new topic, as CSV.
    fn subscribe(&self, query: &str, rows: usize, args: &[&str]) -> String {
        let (topic, limit) = (self.new_name().replace('.', "_"), rows.to_string());
        self.server.sql(&format!("CREATE TOPIC {topic} AS {query}"));
        let fixed =
            [&topic, "-g", "g", "--from", "earliest", "-o", "csv", "--timeout", "20s", "--limit", &limit];
        String::from_utf8(self.server.run("subscribe", &[&fixed, args].concat()).stdout).unwrap()
    }
}

/// A finished import, with assertions.
struct Imported<'a> {
    server: &'a Server,
    table: String,
    status: i32,
    stderr: String,
}

impl Imported<'_> {
    /// It succeeded, and the table has these rows in any order.
    #[track_caller]
    fn has(&self, columns: &str, expected: &[&str]) -> &Self {
        assert_eq!(self.status, 0, "{}", self.stderr);
        let csv = self.server.sql(&format!("SELECT {columns} FROM {}", self.table));
        let (mut rows, mut expected): (Vec<_>, _) =
            (csv.split_terminator("\r\n").skip(1).collect(), expected.to_vec());
        rows.sort_unstable();
        expected.sort_unstable();
        assert_eq!(rows, expected, "{}", self.stderr);
        self
    }

    #[track_caller]
    fn says(&self, fragments: &[&str]) -> &Self {
        for fragment in fragments {
            assert!(self.stderr.contains(fragment), "no {fragment:?} in: {}", self.stderr);
        }
        self
    }

    #[track_caller]
    fn fails(&self, fragments: &[&str]) -> &Self {
        assert_eq!(self.status, 1, "{}", self.stderr);
        self.says(fragments)
    }

    /// It failed without creating the table.
    #[track_caller]
    fn is_refused(&self, fragments: &[&str]) {
        self.fails(fragments);
        self.server.sql_error(&format!("DESCRIBE {}", self.table));
    }
}

/// A file with the columns `ts` and `v`, one row per second.
fn values(delimiter: char, cells: &[&str]) -> String {
    let rows = cells.iter().zip(1_769_328_000..).map(|(cell, ts)| format!("{ts}{delimiter}{cell}\n"));
    format!("ts{delimiter}v\n{}", rows.collect::<String>())
}
