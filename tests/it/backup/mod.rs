//! Online backup and restore.

#[cfg(target_os = "linux")]
mod cluster;
mod compressed;
mod contents;
mod partial;
mod repository;
mod restored;
mod s3;
mod until;
