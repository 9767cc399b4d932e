//! Wires a data directory, an engine and the listeners into a server.
//!
//! Each layer imports only those below it:
//!
//! 1. `serve`, `args`: the command and its flags.
//! 2. `running`, `held_clock`: startup and shutdown in order, and the clock of tests.
//! 3. `executor`, `listeners`, `kafka`, `mqtt`, `postgres`, `cluster`, `node`: the parts of a server.
//! 4. `accept`, `tls`, `config`: ports, certificates, and settings.
//! 5. `allocator`, `descriptors`, `machine`: the resources of the process.

mod accept;
mod allocator;
mod args;
mod cluster;
mod config;
pub(crate) mod descriptors;
mod executor;
mod held_clock;
mod kafka;
mod listeners;
mod machine;
mod mqtt;
mod node;
mod postgres;
mod running;
pub(crate) mod serve;
mod tls;

pub(crate) use self::args::ServeArgs;
