//! The `sql` blocks of `docs/sql/*.md` run against the sample schema of `docs/sql.md`. Those of `standard*.md` run in
//! standard mode.

use model::SqlDialect;
use query::ast::Statement;
use query::parser::split_statements_in;

use crate::oracle::rows;
use crate::store::{Layout, Store};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

/// The statements in the `sql` blocks of a page.
fn examples(page: &str, dialect: SqlDialect) -> Vec<&str> {
    let blocks = page.split("```sql\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    blocks.flat_map(|block| split_statements_in(block, dialect)).collect()
}

fn sample_store(layout: Layout) -> Store {
    let entry = std::fs::read_to_string(format!("{DOCS}/sql.md")).unwrap();
    let section = entry.split_once("### Sample data").unwrap().1.split_once("\n#").unwrap().0;
    let mut store = Store::with("UTC", &examples(section, SqlDialect::Tdengine));
    store.distribute(layout);
    store
}

fn run_examples(mut store: Store) {
    store.set_batch_rows(2);
    let mut failures = Vec::new();
    let mut count = 0;
    for entry in std::fs::read_dir(format!("{DOCS}/sql")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        // Only the engine runs INSERT .. SELECT, SHOW and DDL. `tests/it/sql_cases/examples.rs` runs all pages on a server.
        if ["insert-from.md", "column-types.md", "show.md", "unsupported.md"].contains(&name) {
            continue;
        }
        store.dialect =
            if name.starts_with("standard") { SqlDialect::Standard } else { SqlDialect::Tdengine };
        for sql in examples(&std::fs::read_to_string(&path).unwrap(), store.dialect) {
            count += 1;
            let outcome = match store.parse(sql) {
                Ok(Statement::Query(_)) => store.query(sql).map(|answer| drop(rows(&answer))),
                _ => store.run(sql),
            };
            if let Err(error) = outcome {
                failures.push(format!("{name}: {sql}\n  {error}"));
            }
        }
    }
    assert!(count > 0, "no examples were found");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn examples_run() {
    run_examples(sample_store(Layout::Local));
}

#[test]
fn examples_run_with_remote_scans() {
    run_examples(sample_store(Layout::Remote));
}
