//! Checks imports against the list of layers in `lib.rs`.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// The top-level modules, highest first.
fn layers() -> Vec<&'static str> {
    let item = Regex::new(r"(?m)^//! \d+\. .*").unwrap();
    let items = item.find_iter(include_str!("../lib.rs"));
    items.flat_map(|item| item.as_str().split('`').skip(1).step_by(2)).collect()
}

fn source_files(path: &Path) -> Vec<PathBuf> {
    if path.ends_with("tests") || path.ends_with("tests.rs") || path.ends_with("lib.rs") {
        Vec::new()
    } else if path.is_dir() {
        fs::read_dir(path).unwrap().flat_map(|entry| source_files(&entry.unwrap().path())).collect()
    } else {
        Vec::from_iter(path.extension().is_some_and(|extension| extension == "rs").then(|| path.to_owned()))
    }
}

/// The higher modules that `code` refers to outside comments and tests. `file` is relative to `src`.
fn upward_imports(file: &Path, code: &str) -> Vec<&'static str> {
    let path = file.with_extension("");
    let module = path.iter().next().unwrap();
    let mut higher = layers();
    let rank = higher.iter().position(|layer| *layer == module);
    higher.truncate(rank.unwrap_or_else(|| panic!("add {module:?} to the layers in lib.rs")));

    let code = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: Vec<_> = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n");
    let to_root = "super::".repeat(path.iter().filter(|part| *part != "mod").count());
    let paths: Vec<_> = code.split("crate::").skip(1).chain(code.split(&to_root).skip(1)).collect();
    higher.retain(|layer| {
        paths.iter().any(|path| {
            let mut words = path.split(';').next().unwrap().split(|c: char| !c.is_alphanumeric() && c != '_');
            if path.starts_with('{') { words.any(|word| word == *layer) } else { words.next() == Some(layer) }
        })
    });
    higher
}

#[test]
fn no_module_imports_a_higher_layer() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let files = source_files(&root);
    assert!(files.len() >= layers().len());
    for file in files {
        let found = upward_imports(file.strip_prefix(&root).unwrap(), &fs::read_to_string(&file).unwrap());
        assert!(found.is_empty(), "{} imports {found:?}", file.display());
    }
}

#[test]
fn upward_imports_are_detected() {
    for code in ["use crate::plan::Plan;", "use crate::{ast,\n plan};", "super::super::plan::plan()"] {
        assert_eq!(upward_imports(Path::new("function/math.rs"), code), ["plan"], "{code}");
        assert!(upward_imports(Path::new("engine/plan_cache.rs"), code).is_empty(), "{code}");
    }
}
