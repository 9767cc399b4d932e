//! Power losses: logs that have lost their end, and cuts of a real file system under load.

#[cfg(target_os = "linux")]
mod cuts;
#[cfg(target_os = "linux")]
mod history;
#[cfg(target_os = "linux")]
mod loop_disk;
mod lost_tail;
