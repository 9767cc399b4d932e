//! The scripted MQTT client of the black-box tests.
#![allow(dead_code, clippy::cast_possible_truncation, reason = "the history uses a part, with small packets")]

#[path = "../../../it/mqtt/frames.rs"]
mod frames;
#[path = "../../../it/mqtt/scripted.rs"]
mod scripted;

pub use scripted::{Client, Login, Publish, Reply, Version};
