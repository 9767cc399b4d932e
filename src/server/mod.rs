//! Wires a data directory, an engine and the listeners into a server.
//!
//! Each layer imports only those below it:
//!
//! 1. `serve`, `args`: the command and its flags.
//! 2. `running`, `held_clock`: startup and shutdown in order, and the clock of tests.
//! 3. `executor`, `listeners`, `kafka`, `mqtt`, `postgres`, `cluster`, `node`: the parts of a server.
//! 4. `credentials`, `secret`, `tls`, `peer_ca`, `certificate_file`: what SIGHUP reloads.
//! 5. `accept`, `config`: ports and settings.
//! 6. `allocator`, `descriptors`, `machine`, `terminal`: the resources of the process.

mod accept;
mod allocator;
mod args;
mod certificate_file;
mod cluster;
mod config;
mod credentials;
pub(crate) mod descriptors;
mod executor;
mod held_clock;
mod kafka;
mod listeners;
mod machine;
mod mqtt;
mod node;
mod peer_ca;
mod postgres;
mod running;
mod secret;
pub(crate) mod serve;
mod terminal;
mod tls;

pub(crate) use self::args::ServeArgs;
