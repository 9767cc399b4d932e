//! The `sql` blocks of `docs/sql/*.md` run against the sample schema of `docs/sql.md`.

use query::parser::split_statements;

use crate::oracle::rows;
use crate::store::{Layout, Store};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

/// The statements in the `sql` blocks of a page.
fn examples(page: &str) -> Vec<&str> {
    let blocks = page.split("```sql\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    blocks.flat_map(split_statements).collect()
}

fn sample_store(layout: Layout) -> Store {
    let entry = std::fs::read_to_string(format!("{DOCS}/sql.md")).unwrap();
    let section = entry.split_once("### Sample data").unwrap().1.split_once("\n#").unwrap().0;
    let mut store = Store::with("UTC", &examples(section));
    store.distribute(layout);
    store
}

fn run_examples(mut store: Store) {
    store.set_batch_rows(2);
    let mut failures = Vec::new();
    let mut count = 0;
    for entry in std::fs::read_dir(format!("{DOCS}/sql")).unwrap() {
        let path = entry.unwrap().path();
        for sql in examples(&std::fs::read_to_string(&path).unwrap()) {
            count += 1;
            if let Err(error) = store.query(sql).map(|answer| rows(&answer)) {
                failures.push(format!("{}: {sql}\n  {error}", path.file_name().unwrap().display()));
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
