//! Checks a crate's imports against the list of layers in its `lib.rs`.
//!
//! The list is the numbered list of the crate's doc comment, highest layer first. Each item names top-level modules in
//! backticks. A module may import only the modules that are named after it. A name that `lib.rs` imports or
//! re-exports counts as an import of the module that it comes from. Tests may import anything.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Describes each file of the crate in `crate_dir` that imports a higher module, or whose module is not in the list.
///
/// # Errors
/// If the crate's `src` directory cannot be read.
pub fn violations(crate_dir: &str) -> io::Result<Vec<String>> {
    check(&Path::new(crate_dir).join("src/lib.rs"), "crate::")
}

/// Like [`violations`], for the submodules of the top-level `module` and the list in its `mod.rs`.
///
/// # Errors
/// If the module's directory cannot be read.
pub fn module_violations(crate_dir: &str, module: &str) -> io::Result<Vec<String>> {
    check(&Path::new(crate_dir).join("src").join(module).join("mod.rs"), &format!("crate::{module}::"))
}

/// Checks the modules that `root_file` declares. Their absolute paths begin with `prefix`.
fn check(root_file: &Path, prefix: &str) -> io::Result<Vec<String>> {
    let root = root_file.with_file_name("");
    let list = fs::read_to_string(root_file)?;
    let modules = listed_modules(&list);
    let root_code = product_code(&list);
    let origins = origins(&root_code, prefix);
    let mut found = Vec::new();
    for path in source_files(&root)?.iter().filter(|path| *path != root_file) {
        let file = path.strip_prefix(&root).unwrap_or(path);
        match upward_imports(&modules, &origins, prefix, file, &fs::read_to_string(path)?) {
            None => found.push(format!("{}: add its module to {}", file.display(), root_file.display())),
            Some(higher) if higher.is_empty() => {}
            Some(higher) => found.push(format!("{} imports {higher:?}", file.display())),
        }
    }
    Ok(found)
}

/// The names in the numbered list, highest first. An item goes on in indented lines, and a colon after a name ends its
/// names.
fn listed_modules(lib: &str) -> Vec<&str> {
    let mut modules = Vec::new();
    let mut in_names = false;
    for line in lib.lines().filter_map(|line| line.strip_prefix("//!")) {
        let starts_item =
            line.split_once(". ").is_some_and(|(number, _)| number.trim().parse::<u8>().is_ok());
        in_names = starts_item || (in_names && line.starts_with("  "));
        if in_names {
            let names =
                line.split_once("`: ").or_else(|| line.split_once("`]: ")).map_or(line, |(names, _)| names);
            in_names = names.len() == line.len();
            modules.extend(names.split('`').skip(1).step_by(2));
        }
    }
    modules
}

/// The module that each name in the `use` statements of the root file comes from.
fn origins<'a>(root_code: &'a str, prefix: &str) -> BTreeMap<&'a str, &'a str> {
    const STARTS: [&str; 4] = ["\nuse ", "\npub use ", "\npub(crate) use ", "\npub(super) use "];
    let mut origins = BTreeMap::new();
    for statement in root_code.split(';') {
        let Some((_, path)) = STARTS.into_iter().find_map(|start| statement.split_once(start)) else {
            continue;
        };
        let path = path.trim_start_matches("self::").trim_start_matches(prefix);
        let names =
            path.split(',').filter_map(|item| item.rsplit(is_separator).find(|word| !word.is_empty()));
        origins.extend(names.map(|name| (name, first_word(path))));
    }
    origins
}

fn source_files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let is_skipped =
        ["tests", "tests.rs", "testing.rs", "src/main.rs"].iter().any(|name| path.ends_with(name));
    if is_skipped || path.to_string_lossy().ends_with("_tests.rs") {
        return Ok(Vec::new());
    }
    if !path.is_dir() {
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        return Ok(Vec::from_iter(is_rust.then(|| path.to_owned())));
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        files.extend(source_files(&entry?.path())?);
    }
    Ok(files)
}

/// The higher modules that `code` refers to outside comments and tests, or `None` if its own module is not listed.
/// `file` is relative to the directory of the list.
fn upward_imports<'a>(
    modules: &[&'a str],
    origins: &BTreeMap<&str, &str>,
    prefix: &str,
    file: &Path,
    code: &str,
) -> Option<Vec<&'a str>> {
    let path = file.with_extension("");
    let module = path.iter().next()?;
    let rank = modules.iter().position(|listed| *listed == module)?;

    let code = product_code(code);
    let to_root = "super::".repeat(path.iter().filter(|part| *part != "mod").count());
    let paths = code.split(prefix).skip(1).chain(code.split(&to_root).skip(1));
    let mut imported = Vec::new();
    for name in paths.flat_map(first_segments) {
        // A function may have the name of a module.
        let is_module = modules.contains(&name);
        imported.push(origins.get(name).copied().filter(|_| !is_module).unwrap_or(name));
    }
    Some(modules[..rank].iter().copied().filter(|higher| imported.contains(higher)).collect())
}

/// `code` without its comment lines and its test module. Every line follows a line break.
fn product_code(code: &str) -> String {
    let code = code.split_once("#[cfg(test)]\nmod tests {").map_or(code, |(code, _)| code);
    code.lines().filter(|line| !line.trim_start().starts_with("//")).flat_map(|line| ["\n", line]).collect()
}

/// The first segment of the path that `code` begins with, or of each path of a group in braces.
fn first_segments(code: &str) -> Vec<&str> {
    if !code.starts_with('{') {
        return vec![first_word(code)];
    }
    let (mut segments, mut depth) = (Vec::new(), 0);
    for (at, mark) in code.match_indices(['{', '}', ',']) {
        depth += i32::from(mark == "{") - i32::from(mark == "}");
        match depth {
            0 => break,
            1 if mark != "}" => segments.push(first_word(&code[at + 1..])),
            _ => {}
        }
    }
    segments
}

fn first_word(code: &str) -> &str {
    code.trim_start().split(is_separator).next().unwrap_or_default()
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULES: [&str; 3] = ["engine", "plan", "function"];

    #[test]
    fn upward_imports_are_detected() {
        for code in ["use crate::plan::Plan;", "use crate::{ast,\n plan};", "super::super::plan::plan()"] {
            assert_eq!(
                upward_imports(&MODULES, &BTreeMap::new(), "crate::", Path::new("function/math.rs"), code),
                Some(vec!["plan"])
            );
            assert_eq!(
                upward_imports(
                    &MODULES,
                    &BTreeMap::new(),
                    "crate::",
                    Path::new("engine/plan_cache.rs"),
                    code
                ),
                Some(vec![])
            );
        }
    }

    #[test]
    fn a_name_from_the_root_counts_as_its_module() {
        let root = product_code(
            "use self::engine::Cache;\n// pub use plan::Unused;\n#[doc(hidden)]\npub use plan::{\n    Plan, rule::Rule as Rewrite,\n};\npub(crate) use engine::function;\npub use function::Sum;",
        );
        let origins = origins(&root, "crate::");
        for (code, expected) in [
            ("use crate::{Sum, Plan};", vec!["plan"]),
            ("use crate::{function::{Sum, Plan}, Cache};", vec!["engine"]),
            ("super::super::Rewrite::new()", vec!["plan"]),
            ("use crate::{Rule, Sum, Unused, function::Plan};", vec![]),
        ] {
            let found = upward_imports(&MODULES, &origins, "crate::", Path::new("function/math.rs"), code);
            assert_eq!(found, Some(expected), "{code}");
        }
    }

    #[test]
    fn unlisted_module_is_detected() {
        assert_eq!(upward_imports(&MODULES, &BTreeMap::new(), "crate::", Path::new("binder.rs"), ""), None);
    }

    #[test]
    fn list_has_only_the_names_before_each_colon() {
        let lib = "//! Uses `x`.\n//!\n//! 1. `a`, [`b`],\n//!    `c`: calls `y`\n//!    and `z`.\n//! 2. Storage: `d`.\n//!\n//! `e`\n";
        assert_eq!(listed_modules(lib), ["a", "b", "c", "d"]);
    }
}
