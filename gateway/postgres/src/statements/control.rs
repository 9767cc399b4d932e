//! Executes the commands that concern only the connection.
//!
//! A transaction block has a status, savepoints and its own settings, as in PostgreSQL. It does not isolate or undo
//! writes: it counts them, so that a rollback can say that they remain. The engine protects tables from being destroyed.

use std::collections::VecDeque;

use super::parse::{Assignment, Command, Statement};
use super::reply::Reply;
use super::settings::{self, Login, Settings, Snapshot};
use crate::errors::{Notice, PgError, PgResult};
use crate::values::Rows;

/// Beyond this the oldest savepoint is forgotten. pgJDBC's autosave sets one for each statement and releases none.
const SAVEPOINTS_MAX: usize = 256;
/// PostgreSQL cuts identifiers to this length.
const NAME_BYTES_MAX: usize = 63;

/// The settings and the transaction status.
pub(super) struct Control {
    pub settings: Settings,
    block: Option<Block>,
    /// Statements that may have changed something, and that no rollback has warned of.
    pub writes: u64,
    /// How many steps of the [`engine::TransactionBlock`] have not been rolled back.
    pub drops: usize,
    notices: Vec<Notice>,
}

struct Block {
    start: Mark,
    savepoints: VecDeque<(String, Mark)>,
    has_failed: bool,
}

/// What a rollback returns to.
#[derive(Clone)]
struct Mark {
    settings: Snapshot,
    writes: u64,
    drops: usize,
}

impl Command {
    /// The names of its result's columns, which all have text.
    pub fn column_names(&self) -> Option<Vec<String>> {
        match self {
            Self::Show(name) => Some(vec![settings::spelled(name).to_owned()]),
            Self::ShowAll => Some(["name", "setting", "description"].map(String::from).into()),
            _ => None,
        }
    }
}

impl Control {
    pub fn new(login: Login) -> Self {
        Self { settings: Settings::new(login), block: None, writes: 0, drops: 0, notices: Vec::new() }
    }

    /// The byte of ReadyForQuery.
    pub fn status(&self) -> u8 {
        match &self.block {
            None => b'I',
            Some(block) if block.has_failed => b'E',
            Some(_) => b'T',
        }
    }

    /// The value of `drops` at the latest savepoint.
    pub fn savepoint_drops(&self) -> usize {
        self.block.as_ref().and_then(|block| block.savepoints.back()).map_or(0, |(_, mark)| mark.drops)
    }

    pub fn fail(&mut self) {
        if let Some(block) = &mut self.block {
            block.has_failed = true;
        }
    }

    /// Ends the transaction of statements that ran outside a block.
    pub fn end_implicit(&mut self) {
        if self.block.is_none() {
            self.settings.end_transaction();
        }
    }

    pub fn set_at_startup(&mut self, name: &str, value: &str) -> PgResult<()> {
        match self.settings.set(name, Some(value), false) {
            // libpq sends the terminal's encoding, and adopts the one that the server reports.
            Err(error) if error.state() == "0A000" => {
                self.warn("0A000", format!("{}; ignored", error.message()))
            }
            other => other?,
        }
        self.settings.keep_as_initial();
        Ok(())
    }

    pub fn check_not_failed(&self) -> PgResult<()> {
        if self.status() != b'E' {
            return Ok(());
        }
        let message = "current transaction is aborted, commands ignored until end of transaction block";
        Err(PgError::new("25P02", message).hint("send ROLLBACK"))
    }

    /// In a failed block, refuses all but the statements that end it.
    pub fn admit(&self, statement: &Statement) -> PgResult<()> {
        match statement {
            Statement::Empty | Statement::Command(Command::End { .. } | Command::RollbackTo(_)) => Ok(()),
            _ => self.check_not_failed(),
        }
    }

    /// Counts a statement that is about to write, unless the transaction is read-only.
    pub fn begin_write(&mut self, words: &str) -> PgResult<()> {
        if self.settings.get("transaction_read_only")? == "on" {
            return Err(PgError::new("25006", format!("cannot execute {words} in a read-only transaction"))
                .hint("begin it with READ WRITE, or turn off default_transaction_read_only"));
        }
        self.writes += 1;
        Ok(())
    }

    pub fn require_block(&mut self, statement: &str) -> PgResult<()> {
        self.block(statement).map(drop)
    }

    /// Passes on the engine's remark on a statement.
    pub fn note(&mut self, text: String) {
        if !text.is_empty() && !matches!(self.settings.get("client_min_messages"), Ok("warning" | "error")) {
            self.notices.push(Notice::info(text));
        }
    }

    /// Passes on what the engine has destroyed or restored.
    pub fn warn_of_tables(&mut self, warnings: Vec<String>) {
        self.notices.extend(warnings.into_iter().map(|text| Notice::warning("01000", text)));
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    pub fn execute(&mut self, command: &Command) -> PgResult<Reply> {
        let tag = match command {
            Command::Begin { tag, modes } => {
                self.begin();
                self.assign(modes, true).map(|()| *tag)?
            }
            Command::End { is_commit, chain } => self.end(*is_commit, *chain)?,
            Command::Savepoint(name) => self.savepoint(name).map(|()| "SAVEPOINT")?,
            Command::Release(name) => {
                let block = self.block("RELEASE SAVEPOINT")?;
                let (index, _) = block.find(name)?;
                block.savepoints.truncate(index);
                "RELEASE"
            }
            Command::RollbackTo(name) => {
                let block = self.block("ROLLBACK TO SAVEPOINT")?;
                let (index, mark) = block.find(name)?;
                block.savepoints.truncate(index + 1);
                block.has_failed = false;
                self.roll_back(mark);
                "ROLLBACK"
            }
            Command::Set { assignments, is_local } => {
                self.assign(assignments, *is_local)?;
                if *is_local && self.block.is_none() {
                    self.warn(
                        "25P01",
                        "outside a transaction block, this setting ends with the current request",
                    );
                }
                "SET"
            }
            Command::Reset(name) => self.settings.set(name, None, false).map(|()| "RESET")?,
            Command::ResetAll => {
                self.settings.reset_all();
                "RESET"
            }
            Command::Show(name) => {
                return shown(command, vec![vec![self.settings.get(settings::spelled(name))?.to_owned()]]);
            }
            Command::ShowAll => {
                let all = self.settings.all().into_iter();
                return shown(command, all.map(|(name, value)| vec![name, value, String::new()]).collect());
            }
            Command::DiscardAll if self.block.is_some() => {
                return Err(PgError::new("25001", "DISCARD ALL cannot run inside a transaction block"));
            }
            Command::DiscardAll => {
                self.settings.reset_all();
                return Ok(Reply::DiscardAll);
            }
            Command::Deallocate(name) => return Ok(Reply::Deallocate(name.clone())),
            Command::Fetch { name, count, is_move } => {
                return Ok(Reply::Fetch { name: name.clone(), count: *count, is_move: *is_move });
            }
            Command::Close(name) => return Ok(Reply::Close(name.clone())),
            Command::Acknowledge(tag) => *tag,
        };
        Ok(Reply::Done(tag.to_owned()))
    }

    fn assign(&mut self, assignments: &[Assignment], is_local: bool) -> PgResult<()> {
        assignments.iter().try_for_each(|each| self.settings.set(&each.name, each.value.as_deref(), is_local))
    }

    fn begin(&mut self) {
        if self.block.is_some() {
            self.warn("25001", "there is already a transaction in progress");
        } else {
            self.block = Some(Block { start: self.mark(), savepoints: VecDeque::new(), has_failed: false });
        }
    }

    /// Returns the tag. The commit of a failed block is a rollback.
    fn end(&mut self, is_commit: bool, chain: bool) -> PgResult<&'static str> {
        if chain {
            self.require_block("AND CHAIN")?;
        }
        let modes = self.settings.transaction_modes();
        let mut commits = is_commit;
        match self.block.take() {
            None => self.warn("25P01", "there is no transaction in progress"),
            Some(block) if is_commit && !block.has_failed => {}
            Some(block) => {
                self.roll_back(block.start);
                commits = false;
            }
        }
        self.settings.end_transaction();
        self.drops = 0;
        if chain {
            self.begin();
            self.settings.restore_modes(modes);
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    fn savepoint(&mut self, name: &str) -> PgResult<()> {
        let mark = self.mark();
        let savepoints = &mut self.block("SAVEPOINT")?.savepoints;
        if savepoints.len() == SAVEPOINTS_MAX {
            savepoints.pop_front();
        }
        savepoints.push_back((cut(name).to_owned(), mark));
        Ok(())
    }

    fn mark(&self) -> Mark {
        Mark { settings: self.settings.snapshot(), writes: self.writes, drops: self.drops }
    }

    fn roll_back(&mut self, mark: Mark) {
        self.settings.restore(mark.settings);
        self.drops = mark.drops;
        if std::mem::replace(&mut self.writes, mark.writes) > mark.writes {
            // `client_min_messages` does not hide it, because the client believes the opposite.
            let text = "writes were not undone: Tidemark has no transactions, and restores only deleted rows and dropped tables";
            self.notices.push(Notice::warning("01000", text));
        }
    }

    fn block(&mut self, statement: &str) -> PgResult<&mut Block> {
        self.block.as_mut().ok_or_else(|| {
            PgError::new("25P01", format!("{statement} can only be used in transaction blocks"))
                .hint("send BEGIN first")
        })
    }

    pub fn warn(&mut self, state: &'static str, text: impl Into<String>) {
        if !matches!(self.settings.get("client_min_messages"), Ok("error")) {
            self.notices.push(Notice::warning(state, text));
        }
    }
}

impl Block {
    /// The latest savepoint of this name, with its index.
    fn find(&self, name: &str) -> PgResult<(usize, Mark)> {
        let found = self.savepoints.iter().enumerate().rfind(|(_, (known, _))| known == cut(name));
        let missing = || PgError::new("3B001", format!("savepoint \"{name}\" does not exist"));
        found.map(|(index, (_, mark))| (index, mark.clone())).ok_or_else(missing)
    }
}

fn cut(name: &str) -> &str {
    name.get(..name.floor_char_boundary(NAME_BYTES_MAX)).unwrap_or(name)
}

fn shown(command: &Command, rows: Vec<Vec<String>>) -> PgResult<Reply> {
    Rows::of_texts(command.column_names().unwrap_or_default(), rows).map(Reply::Rows)
}

#[cfg(test)]
mod tests;
