//! Maps the manifest to `base/stored-types/proto/vnode.proto`. The vnode stores it in the header of its checkpoint.

use stored_types::pb::vnode as pb;
use stored_types::{FromStored, ToStored, message, oneof};

use crate::{cold, manifest};

message!(manifest::Manifest = pb::Manifest { files, tombstones, dropped, next_generation });
message!(
    manifest::FileMeta = pb::FileMeta {
        name,
        owner,
        bucket,
        generation,
        rows,
        tables,
        first_table,
        last_table,
        first_version,
        last_version,
        first_tick,
        last_tick_inclusive,
        partial,
        bytes,
        checksum,
        footer_bytes,
        footer_checksum,
        remote,
    }
);
message!(cold::RemoteFile = pb::RemoteFile { object, stub_bytes });
oneof!(manifest::DeleteScope = pb::DeleteScope in delete_scope { All {}, Tables(value) });
message!(
    manifest::Tombstone =
        pb::Tombstone { owner, version, scope, first_tick, last_tick_inclusive, forces_compaction }
);

impl ToStored<String> for cold::ObjectName {
    fn to_stored(&self) -> String {
        self.to_string()
    }
}

impl FromStored<String> for cold::ObjectName {
    fn from_stored(stored: String) -> model::Result<Self> {
        let invalid = || model::Error::with(model::Code::Damaged, format!("invalid object name {stored}"));
        Self::parse(&stored).ok_or_else(invalid)
    }
}
