//! The bytes of the values in a checkpoint. Format 2 is written; formats 1 and 2 are read.

mod v1;
mod v2;

use model::{Result, TableSchema};
use stored_types::pb::{common, vnode as pb};

use super::Header;
use crate::record::TopicDefinition;
use crate::state::{
    ChangeIds, ExpiredRows, Fences, GeneratedTimes, GroupState, KeepVersion, Passed, Producers, RowNumbers,
    SplitState, StableEntry, TableEntry, Tails, TypeGuards,
};

/// The format that this version writes. All values of a file have the same format.
pub(super) const FORMAT: u64 = 2;

/// A value in one of the checkpoint's tables.
pub(super) trait Entry: Sized {
    fn encode(&self) -> Vec<u8>;
    /// `format` must be in `1..=FORMAT`.
    fn decode(format: u64, bytes: &[u8]) -> Result<Self>;
}

macro_rules! entry {
    // A value that format 1 does not have.
    ($live:ty, $message:ty) => {
        impl Entry for $live {
            fn encode(&self) -> Vec<u8> {
                stored_types::v2::encode::<$message, _>(self)
            }

            fn decode(_: u64, bytes: &[u8]) -> Result<Self> {
                stored_types::v2::decode::<$message, _>(bytes)
            }
        }
    };
    ($live:ty, $frozen:ty, $message:ty) => {
        impl Entry for $live {
            fn encode(&self) -> Vec<u8> {
                stored_types::v2::encode::<$message, _>(self)
            }

            fn decode(format: u64, bytes: &[u8]) -> Result<Self> {
                match format {
                    1 => stored_types::v1::decode::<$frozen, _>(bytes),
                    _ => stored_types::v2::decode::<$message, _>(bytes),
                }
            }
        }
    };
}

entry!(Header, v1::Header, pb::Header);
entry!(KeepVersion, v1::KeepVersion, pb::KeepVersion);
entry!(StableEntry, v1::StableEntry, pb::StableEntry);
entry!(TableSchema, stored_types::v1::TableSchema, common::TableSchema);
entry!(TableEntry, v1::TableEntry, pb::TableEntry);
entry!(TopicDefinition, v1::TopicDefinition, pb::TopicDefinition);
entry!(GroupState, v1::GroupState, pb::GroupState);

entry!(SplitState, pb::SplitState);
entry!(Producers, pb::Producers);
entry!(ChangeIds, pb::ChangeIds);
entry!(GeneratedTimes, pb::GeneratedTimes);
entry!(RowNumbers, pb::RowNumbers);
entry!(Fences, pb::Fences);
entry!(TypeGuards, pb::TypeGuards);
entry!(Passed, pb::Passed);
entry!(Tails, pb::Tails);
entry!(ExpiredRows, pb::ExpiredRows);

#[cfg(test)]
mod tests {
    use format_testing::Golden;

    use super::*;

    fn check<T: Entry + std::fmt::Debug>(golden: &Golden<'_>) {
        golden.check(|format, bytes| T::decode(format, bytes).unwrap(), T::encode);
    }

    #[test]
    fn golden_bytes_of_checkpoint_values() {
        for golden in Golden::parse(include_str!("golden.txt")) {
            match golden.kind {
                "Header" => check::<Header>(&golden),
                "KeepVersion" => check::<KeepVersion>(&golden),
                "StableEntry" => check::<StableEntry>(&golden),
                "TableSchema" => check::<TableSchema>(&golden),
                "TableEntry" => check::<TableEntry>(&golden),
                "TopicDefinition" => check::<TopicDefinition>(&golden),
                "GroupState" => check::<GroupState>(&golden),
                "SplitState" => check::<SplitState>(&golden),
                "Producers" => check::<Producers>(&golden),
                "ChangeIds" => check::<ChangeIds>(&golden),
                "GeneratedTimes" => check::<GeneratedTimes>(&golden),
                "TypeGuards" => check::<TypeGuards>(&golden),
                "Passed" => check::<Passed>(&golden),
                "Tails" => check::<Tails>(&golden),
                "ExpiredRows" => check::<ExpiredRows>(&golden),
                "RowNumbers" => check::<RowNumbers>(&golden),
                "Fences" => check::<Fences>(&golden),
                other => panic!("unknown type {other}"),
            }
        }
    }
}
