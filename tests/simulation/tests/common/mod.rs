//! What the simulations share.
#![allow(dead_code, reason = "each simulation uses only a part")]

pub mod runtime;
pub mod service;
pub mod volume;
