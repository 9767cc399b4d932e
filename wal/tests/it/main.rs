//! Tests of the log's public interface, with one module for each guarantee.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
#![allow(clippy::cast_possible_truncation, reason = "numbers of tests are small")]

mod common;
mod compression;
mod concurrent;
mod corruption;
mod disk;
mod durability;
mod end_marker;
mod filler;
#[cfg(debug_assertions)]
mod fuzz;
mod golden;
mod handover;
mod history;
mod idle;
mod last_record;
mod layers;
#[cfg(target_os = "linux")]
mod mapped;
mod model;
mod overhead;
mod recovery;
mod repair;
mod retention;
mod roundtrip;
mod time;
mod verify;
