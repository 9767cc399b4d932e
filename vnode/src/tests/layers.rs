//! Checks imports against the layer tables in the module docs of `lib.rs` and `store/mod.rs`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The table row of each module.
type Layers<'a> = BTreeMap<&'a str, usize>;

fn parse_layers(docs: &str) -> Layers<'_> {
    let cells = docs.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
    cells
        .enumerate()
        .flat_map(|(row, cell)| cell.split('`').skip(1).step_by(2).map(move |name| (name, row)))
        .collect()
}

/// The absolute form of each `crate::` and `super::` path in `source`, outside comments and unit tests.
fn imports(module: &str, source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let is_separator = |c: char| !c.is_alphanumeric() && !"_:*".contains(c);
    // The path prefix of each open `use` group.
    let mut prefixes = vec![String::new()];
    let mut paths = Vec::new();
    for token in lines.flat_map(|line| line.split_inclusive(is_separator)) {
        let word = token.trim_end_matches(is_separator);
        let path = format!("{}{word}", prefixes.last().unwrap());
        if word.ends_with("::") && token.ends_with('{') {
            prefixes.push(path);
            continue;
        }
        if token.ends_with('}') && prefixes.len() > 1 {
            prefixes.pop();
        }
        if !word.is_empty() && path.starts_with("crate::") {
            paths.push(path);
        } else if !word.is_empty() && path.starts_with("super::") {
            let base = module.rsplitn(path.matches("super::").count() + 1, "::").last().unwrap();
            paths.push(format!("{base}::{}", path.trim_start_matches("super::")));
        }
    }
    paths
}

/// The imports of `module` that do not point down among the children of `root`.
fn upward_imports(root: &str, layers: &Layers<'_>, module: &str, source: &str) -> Vec<String> {
    let child = |path: &str| Some(path.strip_prefix(root)?.split("::").nth(1)?.to_owned());
    let own = child(module).unwrap();
    let row = layers.get(&*own).unwrap_or_else(|| panic!("{own} is missing from the layers of {root}"));
    // A name that is not a module is an item or a re-export of the root itself.
    let is_below = |name: &str| layers.get(name).or(layers.get("mod")).is_some_and(|other| other < row);
    let mut paths = imports(module, source);
    paths.retain(|path| child(path).is_some_and(|name| name != own && !is_below(&name)));
    paths
}

/// The module path and source of each non-test file under `dir`.
fn modules(dir: &Path, parent: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let module = match path.file_stem().unwrap().to_str().unwrap() {
            "tests" => continue,
            "lib" | "mod" => parent.to_owned(),
            name => format!("{parent}::{name}"),
        };
        if path.is_dir() {
            found.extend(modules(&path, &module));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push((module, fs::read_to_string(path).unwrap()));
        }
    }
    found
}

#[test]
fn modules_import_only_lower_layers() {
    for (root, dir) in [("crate", "src"), ("crate::store", "src/store")] {
        let mut modules =
            BTreeMap::from_iter(modules(&Path::new(env!("CARGO_MANIFEST_DIR")).join(dir), root));
        let docs = modules.remove(root).unwrap();
        let layers = parse_layers(&docs);
        for name in layers.keys().filter(|name| **name != "mod") {
            assert!(modules.contains_key(&format!("{root}::{name}")), "{root} has no module {name}");
        }
        for (module, source) in &modules {
            let upward = upward_imports(root, &layers, module, source);
            assert!(upward.is_empty(), "{module} imports {upward:?}, against the layers of {root}");
        }
    }
}

#[test]
fn upward_imports_are_detected_in_every_form() {
    let layers = parse_layers("//! | `low` | |\n//! | [`own`], `peer` | |\n//! | `high` | |");
    let upward = |source| upward_imports("crate", &layers, "crate::own::file", source);
    assert!(upward("use crate::low::A;\nuse super::B;\n/// See [`crate::high`].").is_empty());
    assert_eq!(upward("use crate::{\n    low::{A, B},\n    high::C,\n};"), ["crate::high::C"]);
    assert_eq!(upward("use super::super::peer::A;"), ["crate::peer::A"]);
    assert_eq!(upward("fn f(_: &crate::Reexport) {}"), ["crate::Reexport"]);
    assert_eq!(upward("use crate::*;"), ["crate::*"]);
}
