//! The S3 client of backups and tiering: its settings, its retries, and the fallbacks for stores that lack parts of S3.
//!
//! This crate does not know what the objects mean, and gives its errors no code. Nothing else needs `object_store`'s `aws`
//! feature.

// Cargo would report it as unused.
use workspace_hack as _;

mod client;
mod failure;
mod location;
#[cfg(test)]
mod retry_tests;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

pub use client::{Client, Objects};
pub use failure::{explain, is_outage};
pub use location::Location;
pub use settings::{S3Options, SettingsError, check_endpoint, client};
