//! Alerts. Each is stored as a topic. One task reads the rows of a table, and turns them into the alarms of all its alerts.
//! The tasks run on the node that writes the alarms.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `listing`, `statement`, `reload`, `spelling`, `access`: the SQL statements, and who may run them.
//! 2. `supervisor`: decides which alerts run.
//! 3. `query`: compiles and runs an alert on a query.
//! 4. `run`, `member`, `attempt`, `output`: the task of one table, and the state and the writes of each of its alerts.
//! 5. `seed`: looks up the stored values that an alert lacks.
//! 6. `lanes`, `feed`, `topic_rows`, `cover`: where a vgroup is read for all those alerts, and through which topics.
//! 7. `task`, `uptime`, `waits`, `offsets`: what all alerts of a node share.
//! 8. `publisher`, `activity_events`, `announcing`, `raising`, `recency`: store alarms, send activity events and report history.
//! 9. `recheck`, `replay`: find the alarms that late rows have hidden.
//! 10. `tables`: looks up the tables, tags and columns that the WAL does not show.
//! 11. `evaluator`, `checkpoint`, `latest`: turn rows into transitions, and store the state that this needs.
//! 12. `activity`, `backlog`, `settling`, `machine`: decide what to raise, clear and report, and when. They do no I/O.
//! 13. `definition`, `late`, `outages`, `rows`, `transition`: the types that the others share.

mod access;
mod activity;
mod activity_events;
mod announcing;
mod attempt;
mod backlog;
pub(crate) mod checkpoint;
mod cover;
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
mod uptime;
mod waits;

pub use self::listing::ListedAlert;
pub use self::supervisor::AlertSupervisor;
