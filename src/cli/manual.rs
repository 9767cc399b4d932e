//! `tidemark manual`: the pages that errors and `--help` cite. `cargo install` installs only the binary, so they are part of it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::{self, Write as _};

use clap::Args;
use model::Result;
use tool_common::output_failed;

/// Each page's path below `docs/` without `.md`, and its text. `build.rs` writes the list.
const PAGES: &[(&str, &str)] = &include!(concat!(env!("OUT_DIR"), "/manual.rs"));

const SUGGESTIONS_MAX: usize = 5;

/// `tidemark manual`.
#[derive(Debug, Args)]
#[command(after_help = "The pages are Markdown. To follow a link, pass its target.\n\n\
                        Examples:\n\
                        tidemark manual getting-started | less\n\
                        tidemark manual sql/functions")]
pub(super) struct ManualArgs {
    /// The page's name or path; by default the index
    #[arg(default_value = "README", hide_default_value = true, value_parser = find)]
    page: &'static str,
}

pub(super) fn print(args: &ManualArgs) -> Result<()> {
    io::stdout().write_all(args.page.as_bytes()).map_err(output_failed)
}

/// The text of the page that a name, a path or a relative link means.
fn find(link: &str) -> Result<&'static str, String> {
    let path = link.split_once('#').map_or(link, |(path, _)| path);
    let name = path.trim_start_matches("../").trim_start_matches("docs/").trim_end_matches(".md");
    let named = |name: &str| PAGES.iter().find(|(page, _)| page.eq_ignore_ascii_case(name));
    let file_name = |path: &str| path.rsplit('/').next().map(str::to_owned);
    let found = named(name).or_else(|| {
        let is_internal = name.contains("internals/") || name.contains("decisions/");
        PAGES.iter().find(|(page, _)| !is_internal && file_name(page) == file_name(name))
    });
    found.map(|(_, text)| *text).ok_or_else(|| match pages_about(name).as_slice() {
        [] => "no such page; `tidemark manual` lists them, and the internals are only in the repository"
            .to_owned(),
        pages => format!("no such page, but these mention it: {}", pages.join(", ")),
    })
}

/// The pages that have `words` most often.
fn pages_about(words: &str) -> Vec<&'static str> {
    let words = words.to_lowercase().replace('-', " ");
    let counts =
        PAGES.iter().map(|(page, text)| (Reverse(text.to_lowercase().matches(&words).count()), *page));
    let ranked = BTreeSet::from_iter(counts.filter(|(Reverse(count), _)| *count > 0));
    ranked.into_iter().take(SUGGESTIONS_MAX).map(|(_, page)| page).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn a_page_is_found_by_its_name_its_path_or_a_link() {
        for link in ["sql/joins", "docs/sql/joins.md", "../sql/joins.md#asof", "joins.md", "joins"] {
            assert_eq!(find(link), Ok(include_str!("../../docs/sql/joins.md")), "{link}");
        }
        assert_eq!(find("kafka"), Ok(include_str!("../../docs/kafka.md")));
        assert_eq!(find("changelog"), Ok(include_str!("../../CHANGELOG.md")));
        assert!(find("../packaging/prometheus/alerts.yml").is_ok() && find("internals/streams.md").is_err());
        assert!(find("0x6f72").unwrap_err().contains("errors"));
    }

    fn check_citations(dir: &Path, cited: &mut usize) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if name.starts_with(['.', '_'])
                || name.contains("test")
                || ["target", "build.rs", "manual.rs"].contains(&name)
            {
                continue;
            }
            if path.is_dir() {
                check_citations(&path, cited);
            } else if path.extension().is_some_and(|kind| kind == "rs" || kind == "js" || kind == "html") {
                let text = fs::read_to_string(&path).unwrap();
                let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
                for line in product.lines().filter(|line| !line.trim_start().starts_with(['/', '#', '*'])) {
                    let is_path = line.contains("docs/") && line.contains(".md");
                    assert!(!is_path, "{}: cite `tidemark manual PAGE`: {line}", path.display());
                    for rest in line.split("`tidemark manual ").skip(1) {
                        let page = rest.split(['`', '\\']).next().unwrap();
                        assert!(page.contains('{') || find(page).is_ok(), "{}: {line}", path.display());
                        *cited += 1;
                    }
                }
            }
        }
    }

    #[test]
    fn messages_cite_only_pages_that_the_binary_has() {
        let mut cited = 0;
        check_citations(Path::new(env!("CARGO_MANIFEST_DIR")), &mut cited);
        assert!(cited > 50, "{cited}");
    }
}
