//! The result of a statement.

use crate::copy::{CopyIn, CopyOut};
use crate::values::{Format, Rows};

/// What the connection has to send or do. It keeps the prepared statements and the cursors, which are portals.
pub(crate) enum Reply {
    /// There was no statement.
    Empty,
    /// The command tag.
    Done(String),
    /// Their tag is `SELECT n`, also after SHOW, because Grafana discards other results.
    Rows(Rows),
    CopyIn(Box<CopyIn>),
    CopyOut(Box<CopyOut>),
    /// Opens a cursor. With `hold` it outlives its transaction.
    Declare {
        name: String,
        rows: Rows,
        hold: bool,
        format: Format,
    },
    /// `count` is `None` for ALL. MOVE skips the rows.
    Fetch {
        name: String,
        count: Option<u64>,
        is_move: bool,
    },
    /// Closes a cursor, or all of them.
    Close(Option<String>),
    /// Drops a prepared statement, or all of them.
    Deallocate(Option<String>),
    /// Drops all cursors and prepared statements.
    DiscardAll,
}
