//! Online backup and restore.

#[cfg(target_os = "linux")]
mod cluster;
mod contents;
mod repository;
mod restored;
mod s3;
mod until;
