//! The database behind every protocol: sessions, authorization, statements, writes and queries.

mod clock;
mod engine;
mod execution;
pub mod local;
mod privileges;
mod resolve;
mod session;
mod statement;
mod subscription;
mod system;
mod write;

pub use clock::SystemClock;
pub use engine::{Engine, Limits};
pub use execution::outcome::{Outcome, ResultStream};
pub use execution::result_memory::{MESSAGE_BYTES, ResultMemory};
pub use execution::result_queue::{ResultReceiver, ResultSender};
pub use execution::runtime::STACK_BYTES;
pub use session::Session;
pub use statement::StatementContext;
pub use subscription::service::Subscriptions;
pub use write::{StartedWrite, WriteTarget};
