//! Starts, kills and asks the real server.
#![cfg_attr(
    not(target_os = "linux"),
    allow(unused_imports, reason = "only tests for Linux use some exports")
)]

mod binaries;
#[cfg(target_os = "linux")]
pub mod brokers;
mod by_hand;
mod clients;
#[cfg(target_os = "linux")]
mod cluster;
mod cluster_options;
mod console;
mod data;
#[cfg(target_os = "linux")]
mod fake_clock;
mod log;
#[cfg(target_os = "linux")]
pub mod mosquitto;
pub mod one_table;
pub mod oracle;
mod polling;
mod port;
#[cfg(target_os = "linux")]
pub mod postgres;
#[cfg(target_os = "linux")]
mod previous_level;
#[cfg(target_os = "linux")]
mod proxy;
#[cfg(target_os = "linux")]
pub mod s3;
mod sdk;
mod seeds;
mod segments;
mod server;
#[cfg(target_os = "linux")]
mod slow_sync;
#[cfg(target_os = "linux")]
mod small_disk;
mod source_files;

pub use binaries::{IS_OPTIMIZED, example_path, repository, tidemark_path};
pub use by_hand::{ByHand, Held, patient, send};
pub use clients::{
    fetch, node_test, pytest, pytest_in, pytest_in_browser, pytest_with, pytest_with_influxdb,
    write_certificates,
};
#[cfg(target_os = "linux")]
pub use cluster::{Cluster, SECRET, Turn};
pub use cluster_options::ClusterOptions;
pub use console::{console_headers, console_page, console_query};
pub use data::{Csv, Dataset};
#[cfg(target_os = "linux")]
pub use fake_clock::FakeClock;
pub use log::Log;
pub use polling::{POLL_INTERVAL, Sentinel, next_message, read_to_the_end, refusal};
pub use port::ReservedPort;
pub use sdk::{
    Shares, connect, connect_postgres, consumer, number, pause_since, query, run, shares, sql_refusal,
    wait_for,
};
pub use seeds::seeds;
pub use segments::has_compressed_segment;
pub use server::{PATIENCE, Server, Variable, send_signal, tidemark};
#[cfg(target_os = "linux")]
pub use slow_sync::SlowSync;
#[cfg(target_os = "linux")]
pub use small_disk::SmallDisk;
pub use source_files::rust_files;
