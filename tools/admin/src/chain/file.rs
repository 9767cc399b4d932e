//! Reads chain files, and checks them without storing them.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::Args;
use executor::Settings;
use model::rules::{ChainLevel, Import, Imported, RuleCatalog};
use model::{Code, Error, Result};
use tool_common::print::print_line;
use tool_common::{note, print_error, text_file};

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// JSON files with rule chains, which may call each other; `-` is stdin
    #[arg(value_name = "FILE", required = true)]
    paths: Vec<String>,
    /// How to handle an unsupported node or a link to an unknown chain: `error` fails,
    /// and `stub` keeps the node, which then sends every message
    /// to `Failure`
    #[arg(long, value_name = "ACTION", value_parser = ["error", "stub"], default_value = "stub")]
    #[arg(verbatim_doc_comment)]
    pub unsupported: String,
    /// Map an id in the file, or the name of the node that uses the id, to NAME. NAME is the
    /// chain that the node calls, or DATABASE.TABLE for the originator of a generator node
    #[arg(long = "link", value_name = "ID=NAME", value_parser = parse_link, verbatim_doc_comment)]
    links: Vec<(String, String)>,
}

fn parse_link(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(id, name)| (id.to_owned(), name.to_owned())).ok_or("write ID=NAME")
}

impl FileArgs {
    /// The text of the only file, or an array of all.
    pub(super) fn read(&self) -> Result<String> {
        let read = |path: &str| text_file::read(path, Code::ChainFile, "check the path");
        if let [only] = self.paths.as_slice() {
            return read(only);
        }
        let files = self.paths.iter().map(|path| Ok((text_file::name(path), read(path)?)));
        rules::join_files(&files.collect::<Result<Vec<_>>>()?)
    }

    pub(super) fn links(&self) -> BTreeMap<String, String> {
        self.links.iter().cloned().collect()
    }

    pub(super) fn check(&self, text: &str, catalog: &RuleCatalog) -> Result<Imported, Vec<Error>> {
        check(text, catalog, self.unsupported == "stub", &self.links(), ChainLevel::Current)
    }

    /// Prints the problems or the warnings of a check.
    pub(super) fn report(&self, checked: Result<Imported, Vec<Error>>) -> Option<Imported> {
        let print_problems = |problems: Vec<Error>| {
            for problem in problems {
                match self.paths.as_slice() {
                    [only] => print_error(&problem.located(format!("in {}", text_file::name(only))), false),
                    // Each problem names its chain.
                    _ => print_error(&problem, false),
                }
            }
        };
        let imported = checked.map_err(print_problems).ok()?;
        imported.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
        Some(imported)
    }
}

/// A chain of the file replaces the one with its name in `catalog`.
pub(super) fn check(
    text: &str,
    catalog: &RuleCatalog,
    stubs_unsupported: bool,
    links: &BTreeMap<String, String>,
    level: ChainLevel,
) -> Result<Imported, Vec<Error>> {
    let import = Import {
        catalog,
        user: "",
        name: None,
        overwrites: true,
        stubs_unsupported,
        links,
        level,
        now_ns: 0,
        seed: 0,
    };
    executor::compiler(&Settings::default()).check(text, &import)
}

/// The default queues, and no chain.
pub(super) fn empty_catalog() -> RuleCatalog {
    RuleCatalog { chains: Vec::new(), ..RuleCatalog::default() }
}

pub(super) fn validate(file: &FileArgs) -> Result<ExitCode> {
    let Some(imported) = file.report(file.check(&file.read()?, &empty_catalog())) else {
        return Ok(ExitCode::FAILURE);
    };
    for chain in imported.chains {
        print_line(&format!("valid {}", chain.name))?;
    }
    Ok(ExitCode::SUCCESS)
}
