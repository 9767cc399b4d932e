//! The choice between copying sealed segments and mapping them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::{Disk, MappedDisk, StdDisk};

/// An eighth of Linux's default `vm.max_map_count`. The allocator and thread stacks need the rest.
const MAPPINGS_MAX: usize = 8192;

/// How sealed segments are read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadMode {
    /// Copy into a buffer. Every I/O error is returned as an error.
    #[default]
    Pread,
    /// Map the file. This saves the copy, but in rare cases a disk failure ends the process with SIGBUS.
    Mmap,
}

impl ReadMode {
    /// The machine's file system in this mode. Logs a warning and uses `pread` where mapped reads are not supported.
    #[must_use]
    pub fn disk(self) -> Arc<dyn Disk> {
        if self == Self::Mmap {
            match MappedDisk::new(MAPPINGS_MAX) {
                Some(disk) => return Arc::new(disk),
                None => tracing::warn!("mapped WAL reads need Linux 5.14 or later, using pread"),
            }
        }
        Arc::new(StdDisk)
    }
}

impl fmt::Display for ReadMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pread => "pread",
            Self::Mmap => "mmap",
        })
    }
}

impl FromStr for ReadMode {
    /// A hint that lists the valid names.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "pread" => Ok(Self::Pread),
            "mmap" => Ok(Self::Mmap),
            _ => Err("use pread or mmap"),
        }
    }
}
