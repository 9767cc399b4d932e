//! Random secrets from the operating system. The two kinds of token differ in length.

use rand::RngExt as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use ring::digest::{SHA256, digest};

const RANDOM_BYTES: usize = 32;
pub(super) const SESSION_TOKEN_CHARS: usize = 2 * RANDOM_BYTES;
const API_TOKEN_CHARS: usize = 63;

/// Random bytes from the operating system.
pub fn random_bytes() -> [u8; RANDOM_BYTES] {
    let mut bytes = [0; RANDOM_BYTES];
    UnwrapErr(SysRng).fill(&mut bytes);
    bytes
}

pub(super) fn session_token() -> String {
    hex::encode(random_bytes())
}

/// A new API token, or the token of a device.
pub fn api_token() -> String {
    Alphanumeric.sample_string(&mut UnwrapErr(SysRng), API_TOKEN_CHARS)
}

/// The stored form of an API token. With 375 random bits, it needs neither a salt nor a slow hash.
pub(crate) fn hash(api_token: &str) -> String {
    hex::encode(digest(&SHA256, api_token.as_bytes()))
}
