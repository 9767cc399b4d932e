//! Storage types of the mnode's commands and snapshot and of the vnode checkpoint.
//!
//! The structs that the server works with ("live" types) are converted to and from storage types, so a change to a live
//! type is a compile error here instead of a change on disk. [`v2`] is the current format, defined in `proto/`. [`v1`]
//! is read only. `docs/internals/format-changes.md` explains how to change a format.
//!
//! This crate does no I/O. Framing and checksums belong to the owner of each file.

mod convert;
mod document;
mod grant;
mod horizon;
mod integration;
mod macros;
mod mqtt;
mod protobuf;
mod rules;
pub mod schema;
mod stream;
mod tag_index;
pub mod v1;
pub mod v2;
mod wrappers;

pub use convert::{FromStored, ToStored, invalid};
pub use protobuf::{HasMessage, Protobuf};

/// The messages generated from `proto/`.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod pb {
    pub mod calls {
        include!(concat!(env!("OUT_DIR"), "/calls.rs"));
    }
    pub mod common {
        include!(concat!(env!("OUT_DIR"), "/common.rs"));
    }
    pub mod horizons {
        include!(concat!(env!("OUT_DIR"), "/horizons.rs"));
    }
    pub mod mnode {
        include!(concat!(env!("OUT_DIR"), "/mnode.rs"));
    }
    pub mod vnode {
        include!(concat!(env!("OUT_DIR"), "/vnode.rs"));
    }
}
