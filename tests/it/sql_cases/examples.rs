//! The examples of the SQL reference run in the shell. Grammar is in `text` blocks, which are not run.

use std::path::Path;

use crate::support::{Server, tidemark};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");

fn page(name: &str) -> String {
    std::fs::read_to_string(Path::new(DOCS).join(name)).unwrap()
}

/// The contents of the code blocks in one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let opening = format!("```{language}\n");
    page.split(opening.as_str()).skip(1).map(|rest| rest.split_once("```").unwrap().0).collect()
}

/// Creates a database with the sample data of `sql.md`.
fn create_sample(server: &Server, database: &str) {
    let entry = page("sql.md");
    let sample = blocks(entry.split_once("### Sample data").unwrap().1, "sql")[0];
    server.sql(&format!("CREATE DATABASE {database} KEEP 36500; USE {database}; {sample}"));
}

/// Runs the `sql` blocks of a page in one session. `Err` has the errors.
fn run_page(server: &Server, database: &str, name: &str) -> Result<(), String> {
    let text = page(name);
    let script = blocks(&text, "sql").join("\n");
    if script.is_empty() {
        return Err(format!("{name} has no examples"));
    }
    let dialect = if name.starts_with("sql/standard") { "standard" } else { "tdengine" };
    let output = server.run("sql", &["-d", database, "--dialect", dialect, "--continue", "-s", &script]);
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{name}:\n{}", String::from_utf8_lossy(&output.stderr)))
}

#[test]
fn examples_of_the_entry_page_run() {
    let server = Server::start();
    server.sql(blocks(&page("getting-started.md"), "sql")[0]);
    server.sql("CREATE DATABASE sample KEEP 36500");
    run_page(&server, "sample", "sql.md").unwrap_or_else(|errors| panic!("{errors}"));
}

#[test]
fn examples_of_the_other_pages_run() {
    let server = Server::start();
    let mut failures = Vec::new();
    for (number, entry) in std::fs::read_dir(Path::new(DOCS).join("sql")).unwrap().enumerate() {
        let (database, name) = (format!("page{number}"), entry.unwrap().file_name());
        create_sample(&server, &database);
        failures.extend(run_page(&server, &database, &format!("sql/{}", name.display())).err());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_example_of_insert_from_a_file_runs() {
    let (server, text) = (Server::start(), page("sql/insert-from.md"));
    create_sample(&server, "power");
    std::fs::write(server.scratch().join("d3.csv"), blocks(&text, "csv")[0]).unwrap();
    let statement = blocks(&text, "sh")[0].split('"').nth(1).unwrap();
    let mut shell = tidemark();
    shell.args(["sql", "-h", server.address(), "-d", "power", "-s", statement]).current_dir(server.scratch());
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(server.sql("SELECT voltage FROM power.d3 WHERE phase > 0"), "voltage\r\n219\r\n");
    assert_eq!(server.sql("SELECT COUNT(*) AS n FROM power.d3"), "n\r\n2\r\n");
}
