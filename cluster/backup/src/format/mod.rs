//! Everything that fixes the names and bytes in a repository. `docs/internals/backup-format.md` describes them.

mod content;
mod document;
#[cfg(test)]
mod frozen_tests;
mod manifest;
mod object;

pub(crate) use content::Content;
pub(crate) use document::{DOCUMENT_BYTES_MAX, FORMAT, Fault, PARTIAL_FORMAT, decode, encode};
pub use manifest::BackupId;
pub(crate) use manifest::{HEADER, Header, MANIFESTS, Manifest};
pub(crate) use object::{OBJECT_BYTES_MAX, OBJECTS, Object, Place};
