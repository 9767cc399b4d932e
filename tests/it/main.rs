//! Black-box tests against the real binary over the wire: one binary, since each one links everything.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]
#![allow(clippy::print_stderr, clippy::disallowed_methods, reason = "tests talk, and wait for processes")]
#![allow(clippy::cast_possible_truncation, clippy::cast_possible_wrap, clippy::cast_precision_loss)]
#![allow(missing_docs, unreachable_pub)]
#![cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only tests for Linux use some helpers"))]

mod assignment;
#[cfg(target_os = "linux")]
mod backup;
mod bad_input;
mod bench;
mod blob;
#[cfg(target_os = "linux")]
mod cluster;
mod column_types;
mod command_line;
mod compare;
mod composite;
#[cfg(target_os = "linux")]
mod console;
#[cfg(target_os = "linux")]
mod continuous_queries;
mod crash;
#[cfg(target_os = "linux")]
mod customers;
mod damage;
mod decimal;
#[cfg(target_os = "linux")]
mod demo;
mod differential;
#[cfg(target_os = "linux")]
mod durability;
mod effectively_once;
mod examples;
mod export;
mod field;
mod field_replay;
mod field_storage;
mod field_subscriptions;
mod field_topics;
#[cfg(target_os = "linux")]
mod full_disk;
mod gateway;
mod generated_files;
#[cfg(target_os = "linux")]
mod guides;
mod hand_over;
mod ignored_tests;
mod import;
mod insert_sources;
#[cfg(target_os = "linux")]
mod integrations;
mod last_cache;
mod lifecycle;
mod lines;
#[cfg(target_os = "linux")]
mod listener_memory;
#[cfg(target_os = "linux")]
mod memory;
#[cfg(target_os = "linux")]
mod mqtt;
mod offline;
mod open_files;
mod oracle_sql;
mod oracle_tmq;
mod parquet_readers;
#[cfg(target_os = "linux")]
mod partial_writes;
mod power_loss;
mod privileges;
mod push;
mod real_input;
mod replicate;
mod replicate_chain;
mod replicate_history;
mod rights;
#[cfg(target_os = "linux")]
mod rules;
mod running_queries;
mod saved_files;
mod security;
mod seek_by_time;
mod shell;
mod snapshot_mode;
#[cfg(target_os = "linux")]
mod sources;
mod spill;
mod sql_cases;
mod standard_sql;
mod storage;
mod streams;
mod subscribe_command;
mod support;
mod table_keep;
mod tags;
#[cfg(target_os = "linux")]
mod tiering;
mod time_zone;
mod tmq_conformance;
mod topic_impact;
mod unread_results;
mod upgrade;
mod views;
mod wal_options;
#[cfg(target_os = "linux")]
mod wal_read_mode;
mod ways_in;
mod zombie;
