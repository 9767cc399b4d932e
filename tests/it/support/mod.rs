//! Starts, kills and asks the real server.

mod by_hand;
mod clients;
mod cluster;
mod data;
pub mod one_table;
mod polling;
mod server;

pub use by_hand::{ByHand, Held, patient, send};
pub use clients::{fetch, pytest, pytest_with};
pub use cluster::{Shares, connect, consumer, number, query, shares, sql_refusal, wait_for};
pub use data::{Csv, Dataset};
pub use polling::{POLL_INTERVAL, Sentinel, next_message, read_to_the_end, refusal};
pub use server::{PATIENCE, Server, tidemark};
