//! Compares what the code stores and sends with what the previous release does.
//!
//! The files in `frozen/` describe that release, and never change. With `TIDEMARK_WRITE_FROZEN=1`, a test writes a file
//! that is missing. `docs/internals/format-changes.md` says what to do when one of these tests fails.

mod newer;
mod trace;
mod types;

use std::collections::BTreeSet;
use std::path::Path;
use std::{env, fs};

pub use types::Types;

const WRITE_SWITCH: &str = "TIDEMARK_WRITE_FROZEN";
const ADVICE: &str = "The previous release would misread this. See docs/internals/format-changes.md.";

/// Asserts that `lines` are those of the file `name`, in any order.
pub fn assert_lines(name: &str, lines: impl IntoIterator<Item = String>) {
    let found = BTreeSet::from_iter(lines);
    let frozen = BTreeSet::from_iter(read(name, &|| Vec::from_iter(found.iter().cloned())));
    let removed = frozen.difference(&found).map(|line| format!("- {line}\n"));
    let added = found.difference(&frozen).map(|line| format!("+ {line}\n"));
    let changes = String::from_iter(removed.chain(added));
    assert!(changes.is_empty(), "frozen/{name}.txt differs:\n{changes}{ADVICE}");
}

/// Asserts that `names` are those of the file `file`, apart from the ones in the lists `newer`.
pub fn assert_names<N: Into<String>>(file: &str, names: impl IntoIterator<Item = N>, newer: &[&[&str]]) {
    let newer = newer.concat();
    let names = names.into_iter().map(|name| -> String { name.into() });
    assert_lines(file, names.filter(|name| !newer.contains(&name.as_str())));
}

/// Asserts that the golden bytes in the file `name` still mean the same. `describe` gets a label and its bytes, decodes
/// them, and returns one line. `samples` is called only to write the file.
pub fn assert_bytes(
    name: &str,
    samples: &dyn Fn() -> Vec<(String, Vec<u8>)>,
    describe: &dyn Fn(&str, &[u8]) -> String,
) {
    let line = |(label, bytes): (String, Vec<u8>)| {
        format!("{label}\t{}\t{}", hex::encode(&bytes), describe(&label, &bytes))
    };
    for frozen in read(name, &|| samples().into_iter().map(line).collect()) {
        let mut fields = frozen.split('\t');
        let (label, digits) = (fields.next().unwrap(), fields.next().unwrap());
        let found = line((label.to_owned(), hex::decode(digits).unwrap()));
        assert_eq!(found, frozen, "frozen/{name}.txt differs. {ADVICE}");
    }
}

fn read(name: &str, content: &dyn Fn() -> Vec<String>) -> Vec<String> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("frozen");
    let path = directory.join(format!("{name}.txt"));
    if !path.exists() && env::var_os(WRITE_SWITCH).is_some() {
        fs::create_dir_all(&directory).unwrap();
        fs::write(&path, content().join("\n") + "\n").unwrap();
    }
    assert!(path.exists(), "{} is missing; {WRITE_SWITCH}=1 writes it", path.display());
    let text = fs::read_to_string(&path).unwrap();
    assert!(!text.trim().is_empty(), "{} is empty", path.display());
    text.lines().map(str::to_owned).collect()
}
