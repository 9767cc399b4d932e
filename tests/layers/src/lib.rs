//! Checks a crate's imports against the list of layers in its `lib.rs`.
//!
//! The list is the numbered list of the crate's doc comment, highest layer first. Each item names top-level modules in
//! backticks. A module may import only the modules that are named after it.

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
    let mut found = Vec::new();
    for path in source_files(&root)?.iter().filter(|path| *path != root_file) {
        let file = path.strip_prefix(&root).unwrap_or(path);
        match upward_imports(&modules, prefix, file, &fs::read_to_string(path)?) {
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

fn source_files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if ["tests", "tests.rs", "src/main.rs"].iter().any(|name| path.ends_with(name)) {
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
fn upward_imports<'a>(modules: &[&'a str], prefix: &str, file: &Path, code: &str) -> Option<Vec<&'a str>> {
    let path = file.with_extension("");
    let module = path.iter().next()?;
    let rank = modules.iter().position(|listed| *listed == module)?;

    let code = code.split("#[cfg(test)]\nmod tests {").next()?;
    let code: Vec<_> = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n");
    let to_root = "super::".repeat(path.iter().filter(|part| *part != "mod").count());
    let paths: Vec<_> = code.split(prefix).skip(1).chain(code.split(&to_root).skip(1)).collect();
    let is_imported = |module: &&str| paths.iter().any(|path| starts_at(path, module));
    Some(modules[..rank].iter().copied().filter(is_imported).collect())
}

/// Whether a path from the crate's root, or a group of paths in braces, names `module`.
fn starts_at(path: &str, module: &str) -> bool {
    let statement = path.split(';').next().unwrap_or(path);
    let mut words = statement.split(|c: char| !c.is_alphanumeric() && c != '_');
    if path.starts_with('{') { words.any(|word| word == module) } else { words.next() == Some(module) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULES: [&str; 3] = ["engine", "plan", "function"];

    #[test]
    fn upward_imports_are_detected() {
        for code in ["use crate::plan::Plan;", "use crate::{ast,\n plan};", "super::super::plan::plan()"] {
            assert_eq!(
                upward_imports(&MODULES, "crate::", Path::new("function/math.rs"), code),
                Some(vec!["plan"])
            );
            assert_eq!(
                upward_imports(&MODULES, "crate::", Path::new("engine/plan_cache.rs"), code),
                Some(vec![])
            );
        }
    }

    #[test]
    fn unlisted_module_is_detected() {
        assert_eq!(upward_imports(&MODULES, "crate::", Path::new("binder.rs"), ""), None);
    }

    #[test]
    fn list_has_only_the_names_before_each_colon() {
        let lib = "//! Uses `x`.\n//!\n//! 1. `a`, [`b`],\n//!    `c`: calls `y`\n//!    and `z`.\n//! 2. Storage: `d`.\n//!\n//! `e`\n";
        assert_eq!(listed_modules(lib), ["a", "b", "c", "d"]);
    }
}
