//! Names the bytes of a server's file, whatever the file is called on a replica.

use model::backup::File;

/// What the identity of a file says about its bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Content {
    /// Files with the same key have the same bytes.
    pub key: String,
    /// The CRC-32 of the whole file. Only the identity of a data file has it.
    pub crc32: Option<u32>,
}

impl Content {
    /// `None` if the file has no identity.
    pub(crate) fn of(server: &str, file: &File) -> Option<Self> {
        let identity = file.identity.as_deref()?;
        let (name, crc32) = match of_data_file(identity) {
            Some((name, crc32)) => (name, Some(crc32)),
            None => (identity.to_owned(), None),
        };
        Some(Self { key: format!("{server}/{}/{name}", file.len), crc32 })
    }
}

/// Parses `OWNER_BUCKET_GENERATION.parquet-LEN-CRC-FOOTER_CRC`, and omits the generation, which each replica counts for itself.
/// That happens here and not in the server, so that it also applies to earlier releases and their manifests.
fn of_data_file(identity: &str) -> Option<(String, u32)> {
    let (name, sums) = identity.split_once(".parquet-")?;
    let (owner, rest) = name.split_once('_')?;
    let (bucket, _generation) = rest.split_once('_')?;
    let crc32 = u32::from_str_radix(sums.split('-').nth(1)?, 16).ok()?;
    Some((format!("{owner}_{bucket}-{sums}"), crc32))
}
