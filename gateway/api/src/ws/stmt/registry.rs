//! The statements of one socket.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;

use super::statement::{Quota, Statement};
use crate::ws::request::protocol_error;

const STATEMENTS_MAX: usize = 1_024;

/// The two families of actions. They share the id counter, but not their statements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    Stmt,
    Stmt2,
}

type Shared = Arc<tokio::sync::Mutex<Statement>>;

pub(in crate::ws) struct Statements {
    table: Mutex<Table>,
    pub(super) quota: Quota,
}

#[derive(Default)]
struct Table {
    last_id: u64,
    open: BTreeMap<(Version, u64), Shared>,
}

impl Statements {
    pub fn new(message_bytes_max: usize) -> Self {
        Self { table: Mutex::default(), quota: Quota::new(message_bytes_max.saturating_mul(2)) }
    }

    pub(super) fn open(&self, version: Version) -> Result<u64> {
        let Table { last_id, open } = &mut *self.table.lock();
        if open.len() >= STATEMENTS_MAX {
            let message = format!("too many open statements: a socket allows {STATEMENTS_MAX}");
            return Err(
                Error::text(Code::Overloaded, message).hint("close statements that are no longer used")
            );
        }
        *last_id += 1;
        open.insert((version, *last_id), Shared::default());
        Ok(*last_id)
    }

    pub(super) fn get(&self, version: Version, id: u64) -> Result<Shared> {
        let found = self.table.lock().open.get(&(version, id)).cloned();
        found.ok_or_else(|| {
            protocol_error(if version == Version::Stmt { "stmt is nil" } else { "stmt2 is nil" })
        })
    }

    pub(super) fn remove(&self, version: Version, id: u64) -> Option<Shared> {
        self.table.lock().open.remove(&(version, id))
    }
}
