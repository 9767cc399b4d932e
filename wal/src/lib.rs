//! A write-ahead log that also serves as a queue and a Raft log. It stores numbered records in segment files, with one
//! writer and any number of readers. Record bodies and schema blocks are opaque bytes.
//!
//! The owner decides when to call [`Wal::sync`] and what an acknowledgement means. It also stores votes and other Raft
//! state, and locks the directory against other processes. This crate has no threads, runtime or clock: `now_ns` and the
//! salt seed are arguments. Its only future is [`Reader::ready`], which runs on any executor.
//!
//! # Positions
//! A [`Version`] numbers records without gaps, starting where the first append chose. In every log,
//! `first_version <= durable_next <= next_version`. The versions in `first_version..next_version` can be read, and those
//! below `durable_next` survive any crash.
//!
//! # Layers
//! A module imports only the modules that are named after it.
//!
//! 1. `fuzz`, `scrub`, `exported`, `dump`, `last`, `verify`, [`repair`], `find`: tools that work on a log's files without opening it.
//! 2. `compress`, `export`, `padding`, `rewind`, `log`: the methods of [`Wal`].
//! 3. `open`, `suspect`, `scan`: recovery.
//! 4. `time`, `reader`, `writer`, `reservation`, `batch`, `jump`, `shared`: the two sides of an open log, and what they share.
//! 5. `retention`, `retained`, `marker`: which segments the log must have.
//! 6. `record`, `segment`, `index`, `cursor`, `content`: one segment.
//! 7. `options`, `error`, [`disk`], `format`: settings, files and bytes.
//! 8. `sync_queue`, `watermark`, `sync`, `salt`: self-contained primitives.
//!
//! `docs/internals/wal-format.md` describes the file format, and
//! `docs/decisions/0001-record-header-and-crc-chain.md` the reasons for it.
//!
//! # Example
//! ```
//! use std::sync::Arc;
//! use wal::{Kind, NewRecord, Options, StdDisk, Version, Wal};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let (log, report) = Wal::open(Arc::new(StdDisk), dir.path(), Options::default(), 0)?;
//! assert!(report.torn.is_none());
//! let body = "hello".into();
//! let record = NewRecord { term: 1, time_ns: 17, kind: Kind::Data, flags: 0, body, schemas: vec![] };
//! let appended = log.append(Version(1), &[record], 17)?;
//! assert_eq!(log.sync()?, appended.next);
//!
//! let mut reader = log.reader(Version(1));
//! let record = reader.next()?.ok_or("a record")?;
//! assert_eq!((record.version, &record.body[..]), (Version(1), &b"hello"[..]));
//! assert!(reader.next()?.is_none(), "nothing more so far");
//! # Ok(())
//! # }
//! ```

#![allow(unexpected_cfgs, reason = "cargo-fuzz sets `fuzzing`")]

// Lets the source of `sim` name this crate.
#[cfg(any(test, debug_assertions, fuzzing))]
extern crate self as wal;

mod batch;
mod compress;
mod content;
mod cursor;
pub mod disk;
mod dump;
mod error;
mod export;
mod exported;
mod find;
mod format;
#[cfg(any(debug_assertions, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod index;
mod jump;
mod last;
mod log;
mod marker;
mod open;
mod options;
mod padding;
mod reader;
mod record;
pub mod repair;
mod reservation;
mod retained;
mod retention;
mod rewind;
mod salt;
mod scan;
mod scrub;
mod segment;
mod shared;
// `wal-sim` depends on this crate, so `fuzz` and the unit tests compile its source as a module.
#[cfg(any(test, debug_assertions, fuzzing))]
#[allow(dead_code, unused_imports, reason = "this crate uses only a part of it")]
#[path = "../sim/src/lib.rs"]
mod sim;
mod suspect;
mod sync;
mod sync_queue;
mod time;
mod verify;
mod watermark;
mod writer;

pub use batch::record_bytes;
pub use compress::{CompressOutcome, Compression};
pub use disk::{
    Disk, DiskFile, ReadMode, StdDisk, is_out_of_space, read_file, reserve_replacement, write_file_atomic,
};
pub use dump::{Dump, DumpFilter, Dumped, dump};
pub use error::{Damage, Fault, Result, WalError};
pub use export::CopyReader;
pub use exported::{ClosedSegment, ExportedLog};
pub use find::log_dirs;
pub use format::record::{Kind, SchemaKey};
pub use format::segment::LastRecord;
pub use format::{BODY_BYTES_MAX, FORMAT_VERSION};
pub use last::last_record;
pub use log::{AppendOutcome, RetainOutcome, SegmentAge, Size, Wal};
pub use model::Version;
pub use open::{Ignored, IgnoredFile, OpenReport, TornTail};
#[doc(hidden)]
pub use options::Planted;
pub use options::{Options, Rolling};
pub use reader::{Reader, WalReader};
pub use record::{NewRecord, Record, SchemaBlock};
pub use retention::Retention;
pub use scrub::{DamagedSegments, segment_sizes};
pub use suspect::SuspectRecords;
pub use time::{ClockStep, TimeCut};
pub use verify::{SegmentReport, SegmentState, verify};
pub use watermark::{Passed, Watermark};
