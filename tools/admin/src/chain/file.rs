//! Reads a chain file, and checks it without storing it.

use std::process::ExitCode;

use clap::Args;
use executor::Settings;
use model::rules::{Import, Imported, RuleCatalog};
use model::{Code, Error, Result};
use tool_common::print::print_line;
use tool_common::{note, print_error, text_file};

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// JSON file; `-` is stdin
    #[arg(value_name = "FILE")]
    path: String,
    /// What an unsupported node becomes
    #[arg(long, value_name = "ACTION", value_parser = ["error", "stub"], default_value = "error")]
    pub unsupported: String,
}

impl FileArgs {
    pub(super) fn read(&self) -> Result<String> {
        text_file::read(&self.path, Code::ChainFile, "check the path")
    }

    pub(super) fn check(&self, text: &str, catalog: &RuleCatalog) -> Result<Imported, Vec<Error>> {
        check(text, catalog, self.unsupported == "stub")
    }

    /// Prints the problems or the warnings of a check.
    pub(super) fn report(&self, checked: Result<Imported, Vec<Error>>) -> Option<Imported> {
        let print_problems = |problems: Vec<Error>| {
            let place = format!("in {}", text_file::name(&self.path));
            problems.into_iter().for_each(|problem| print_error(&problem.located(&place), false));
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
) -> Result<Imported, Vec<Error>> {
    let import =
        Import { catalog, user: "", name: None, overwrites: true, stubs_unsupported, now_ns: 0, seed: 0 };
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
