//! The limits of a file and of its chains. The sizes repeat those of the mnode, so that a check needs no server.

use model::rules::Chain;
use model::{Code, Error, Result};

/// The most bytes in a file, and in the stored documents of all chains together.
const CHAINS_BYTES_MAX: usize = 8 << 20;
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

pub(super) fn check_file(file: &str) -> Result<()> {
    check_bytes("the file", file.len(), CHAINS_BYTES_MAX, "import its chains one by one")
}

pub(super) fn check_document(document: &str) -> Result<()> {
    check_bytes("the rule chain", document.len(), DOCUMENT_BYTES_MAX, "divide it into several chains")
}

/// The stored documents can be larger than their file.
pub(super) fn check_total(chains: &[Chain]) -> Result<()> {
    let bytes = chains.iter().map(|chain| chain.document.0.len()).sum();
    check_bytes("the stored form of the chains", bytes, CHAINS_BYTES_MAX, "remove a chain from the file")
}

fn check_bytes(what: &str, bytes: usize, bytes_max: usize, hint: &str) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(Error::with(Code::RuleLimit, format_args!("{what} has bytes={bytes} bytes_max={bytes_max}"))
        .hint(hint))
}
