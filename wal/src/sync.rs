//! The synchronization primitives of [`watermark`](crate::watermark) and [`sync_queue`](crate::sync_queue). Their tests
//! substitute loom's types.

pub(crate) use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};
pub(crate) use std::thread::{Thread, current as current_thread, park};

pub(crate) use parking_lot::Mutex;
