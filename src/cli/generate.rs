//! `tidemark completions` and `tidemark man`: files generated from the definition of the command line.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use model::Result;
use tool_common::{io_error, output_failed};

/// `tidemark completions`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n\
                        tidemark completions bash > ~/.local/share/bash-completion/completions/tidemark\n\
                        tidemark completions fish > ~/.config/fish/completions/tidemark.fish")]
pub(super) struct CompletionsArgs {
    /// The shell that will load the script
    #[arg(value_enum)]
    shell: Shell,
}

/// `tidemark man`.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes tidemark.1 and a page for each command, such as tidemark-sql.1, over any existing ones.\n\n\
                        Example:\n\
                        tidemark man ~/.local/share/man/man1"
)]
pub(super) struct ManArgs {
    /// Directory for the pages; created if it is missing
    dir: PathBuf,
}

pub(super) fn print_completions(args: &CompletionsArgs, mut root: Command) -> Result<()> {
    // The generator panics if a write fails, so it gets a buffer instead of stdout.
    let mut script = Vec::new();
    let name = root.get_name().to_owned();
    clap_complete::generate(args.shell, &mut root, name, &mut script);
    io::stdout().write_all(&script).map_err(output_failed)
}

pub(super) fn write_man_pages(args: &ManArgs, mut root: Command) -> Result<()> {
    std::fs::create_dir_all(&args.dir).map_err(|error| cannot_write(&args.dir, error))?;
    // This gives each subcommand its full name and the global flags.
    root.build();
    write_pages(&root, &args.dir)
}

/// Writes the pages of `command` and its visible subcommands.
fn write_pages(command: &Command, dir: &Path) -> Result<()> {
    let mut page = command.clone();
    if let Some(notes) = command.get_after_help() {
        page = page.after_help(indent_examples(&notes.to_string()));
    }
    let man = Man::new(page).source(concat!("Tidemark ", env!("CARGO_PKG_VERSION")));
    let path = dir.join(man.get_filename());
    let mut roff = Vec::new();
    man.render(&mut roff).map_err(|error| cannot_write(&path, error))?;
    let roff = String::from_utf8_lossy(&roff).replace("\n.SH EXTRA\n", "\n.SH NOTES\n");
    std::fs::write(&path, roff).map_err(|error| cannot_write(&path, error))?;
    command
        .get_subcommands()
        .filter(|child| !child.is_hide_set())
        .try_for_each(|child| write_pages(child, dir))
}

/// roff joins lines into paragraphs unless they are indented.
fn indent_examples(notes: &str) -> String {
    let mut is_example = false;
    let lines = notes.lines().map(|line| {
        let indent = if is_example && !line.is_empty() { "    " } else { "" };
        is_example = line.ends_with(':') || (is_example && !line.is_empty());
        format!("{indent}{line}")
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn cannot_write(path: &Path, error: io::Error) -> model::Error {
    io_error(&format!("cannot write {}", path.display()), error)
        .hint("choose a directory that you may write to")
}
