//! Alerts. Each is stored as a topic. One task reads the rows of a table, and turns them into the alarms of all its alerts.
//! The tasks run on the node that writes the alarms.
//!
//! The layers, from the top:
//! - `statement` and `listing` are the SQL statements. `reload` changes an alert in place, `spelling` prints it, and
//!   `access` decides who sees it.
//! - `supervisor` starts and stops the alerts, and gives each a `task`.
//! - `run` is the task of one table. Each alert is a `member` of it, whose `attempt` takes rows and whose `output` writes.
//! - `query` compiles and runs an alert on a query.
//! - `lanes` decides where to read a vgroup from the alerts' `cursors`, and `feed` reads it. `cover` chooses the topics,
//!   `topic_rows` joins their rows, and `tables` looks up what the WAL does not show.
//! - `uptime` notices and stores the `outages`.
//! - `checkpoint` stores an alert's state, and `raising` reads and changes its alarms.
//! - `publisher` stores each `transition`. History waits in its `backlog`, and `announcing` reports it after `settling`.
//!   `recency` tells which of it is a table's present state.
//! - `recheck` finds the alarms that `late` rows have hidden, with a `replay` of the stored rows.
//! - `activity_events` tells the queue Main when a table falls silent or is back.
//! - `evaluator` turns `rows` into transitions, and `seed` gives it the stored values that are not `unread`. `latest` has
//!   each column's latest value, and `recall` finds one in the WAL if storage no longer has it.
//! - `machine` decides what to raise and clear, and `activity` which of those events are due. Both are synchronous.
//! - `definition` reads an alert from the catalog, `waits` waits for writes, and `offsets` tells WAL retention where it resumes.

mod access;
mod activity;
mod activity_events;
mod announcing;
mod attempt;
mod backlog;
pub(crate) mod checkpoint;
mod cover;
mod cursors;
mod definition;
mod evaluator;
mod feed;
mod lanes;
mod late;
mod latest;
mod listing;
mod machine;
mod member;
mod offsets;
mod outages;
mod output;
mod publisher;
mod query;
mod raising;
mod recall;
mod recency;
mod recheck;
mod reload;
mod replay;
mod rows;
mod run;
mod seed;
mod settling;
mod spelling;
mod statement;
mod supervisor;
mod tables;
mod task;
mod topic_rows;
mod transition;
mod unread;
mod uptime;
mod waits;

pub use self::listing::ListedAlert;
pub use self::supervisor::AlertSupervisor;
