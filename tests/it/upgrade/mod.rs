//! Data directories and backups of earlier releases keep working.

mod alerts;
mod backups;
mod damaged_metadata;
mod data_directory;
pub(crate) mod fixture;
mod kafka;
#[cfg(target_os = "linux")]
mod services;
#[cfg(target_os = "linux")]
mod sessions;
mod tiering;
mod unread;
