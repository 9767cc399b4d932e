//! Rule chains and their queues: the catalog, the messages, and the calls that nodes make to the server.

mod alarm;
mod call;
mod catalog;
mod compiler;
mod defaults;
mod device_data;
mod level;
mod message;
mod outbound;
mod route;
mod stored;

pub use self::alarm::*;
pub use self::call::*;
pub use self::catalog::*;
pub use self::compiler::*;
pub use self::device_data::*;
pub use self::level::*;
pub use self::message::*;
pub use self::outbound::*;
pub use self::route::*;
