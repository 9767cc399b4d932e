//! Every ignored test belongs to the real clients or to the extended suite.
//!
//! `tests/clients/run` runs the ignored tests of this binary whose path has no part that starts with `extended_`. A test
//! that breaks this convention would be missing from CI, or would run there by mistake.

use crate::support::{repository, rust_files};

/// What is wrong with the `#[ignore]` attribute of the test `name` in `file`, if anything.
fn problem(file: &str, attribute: &str, name: &str) -> Option<&'static str> {
    let reason = attribute.strip_prefix("#[ignore = \"").and_then(|rest| rest.strip_suffix("\"]"));
    let reason = reason.unwrap_or_default();
    let is_skipped = format!("{file}/{name}").contains("/extended_");
    if reason.starts_with("extended suite: ") {
        (!is_skipped).then_some("its name must start with `extended_`")
    } else if !reason.starts_with("real clients: needs ") || !reason.ends_with("; run tests/clients/run") {
        Some(
            "write `real clients: needs PROGRAMS; run tests/clients/run` or `extended suite: WHY`, on one line",
        )
    } else if is_skipped || !file.starts_with("tests/it/") {
        Some("it must be in tests/it, and its name must not start with `extended_`")
    } else {
        None
    }
}

/// Each attribute in `source` that can ignore a test, with the name of that test.
fn ignored(source: &str) -> Vec<(&str, &str)> {
    let (mut found, mut attribute) = (Vec::new(), None);
    for line in source.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        if line.starts_with("#[ignore") || (line.starts_with("#[cfg_attr(") && line.contains(", ignore")) {
            attribute = Some(line);
        } else if let Some((_, signature)) = line.split_once("fn ") {
            found.extend(attribute.take().zip(signature.split('(').next()));
        }
    }
    found
}

#[test]
fn every_ignored_test_is_in_one_of_the_two_groups() {
    let (mut count, mut problems) = (0, Vec::new());
    for path in rust_files(repository()) {
        let source = std::fs::read_to_string(&path).unwrap();
        let file = path.strip_prefix(repository()).unwrap().to_str().unwrap();
        for (attribute, name) in ignored(&source) {
            count += 1;
            problems.extend(problem(file, attribute, name).map(|text| format!("{file}: {name}: {text}")));
        }
    }
    assert!(count > 0, "no ignored test was found");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_test_that_the_script_would_select_wrongly_is_found() {
    let real = r#"#[ignore = "real clients: needs Python; run tests/clients/run"]"#;
    let extended = r#"#[ignore = "extended suite: slow"]"#;
    for (file, attribute, name, is_accepted) in [
        ("tests/it/a.rs", real, "b", true),
        ("tests/it/a.rs", extended, "extended_b", true),
        ("tests/it/a.rs", extended, "b", false),
        ("tests/it/a.rs", real, "extended_b", false),
        ("tests/it/extended_a.rs", real, "b", false),
        ("client/src/a.rs", real, "b", false),
        ("tests/it/a.rs", "#[ignore]", "b", false),
        ("tests/it/a.rs", "#[cfg_attr(unix, ignore)]", "b", false),
    ] {
        let source = format!("#[test]\n{attribute}\nasync fn {name}() {{}}\nfn other() {{}}");
        assert_eq!(ignored(&source), [(attribute, name)]);
        assert_eq!(problem(file, attribute, name).is_none(), is_accepted, "{file}: {source}");
    }
}
