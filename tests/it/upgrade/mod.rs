//! Data directories and programs of earlier releases keep working.

mod alerts;
mod backups;
mod damaged_metadata;
mod data_directory;
pub(crate) mod fixture;
mod kafka;
mod sdk_0_1;
mod sdk_0_2;
mod sdk_0_3;
#[cfg(target_os = "linux")]
mod services;
#[cfg(target_os = "linux")]
mod sessions;
mod sink_example;
mod tiering;
mod unread;
