//! AES-128 and SM4 with PKCS #7 padding: ECB mode, or CBC mode if the call has an initialization vector.
//!
//! Ciphertext is written in base64, because a VARCHAR must be valid UTF-8.

use aes::Aes128;
use base64::Engine as _;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt as _, BlockModeEncrypt as _, InnerIvInit as _,
    KeyInit, common::InnerInit as _,
};
use datafusion::common::Result as DfResult;
use model::{DataType, Result};
use sm4::Sm4;

use super::call::{Call, value_error};
use super::encoding::BASE64;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::string;
use super::text_rows::{Required, texts};
use crate::error::Invariant as _;
use crate::expr::Typed;

/// The size of a block, a key and an initialization vector in both ciphers.
const BLOCK_BYTES: usize = 16;

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("aes_encrypt", 2..=3, bind, |(), args| map_rows(args, encrypt::<Aes128>));
    registry.scalar("aes_decrypt", 2..=3, bind, |(), args| map_rows(args, decrypt::<Aes128>));
    registry.scalar("sm4_encrypt", 2..=3, bind, |(), args| map_rows(args, encrypt::<Sm4>));
    registry.scalar("sm4_decrypt", 2..=3, bind, |(), args| map_rows(args, decrypt::<Sm4>));
}

fn bind(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    if call.arg(1)?.text() == Some("") {
        return Err(value_error(call.name).hint("the key must not be empty"));
    }
    string::bind(call, kernel, call.args.len(), DataType::Varchar(u16::MAX))
}

fn map_rows(args: &Args<'_>, f: fn(&[&str]) -> DfResult<Option<String>>) -> Output {
    let mut failure = None;
    let results = texts(args, Required::strings(2), |row, _| {
        f(row).unwrap_or_else(|error| {
            failure = Some(error);
            None
        })
    });
    failure.map_or(results, Err)
}

/// The arguments of one row.
struct Row<'a, C> {
    text: &'a str,
    cipher: C,
    iv: Option<[u8; BLOCK_BYTES]>,
}

impl<'a, C: KeyInit> Row<'a, C> {
    /// `None` if the key is empty. A long key is folded with XOR, as in MySQL, and a long vector is cut.
    fn new(arguments: &[&'a str]) -> DfResult<Option<Self>> {
        let (text, key) = (arguments[0], arguments[1]);
        if key.is_empty() {
            return Ok(None);
        }
        let cipher = C::new_from_slice(&fold(key.bytes())).ok().invariant("a key is one block")?;
        let iv = arguments.get(2).map(|iv| fold(iv.bytes().take(BLOCK_BYTES)));
        Ok(Some(Self { text, cipher, iv }))
    }
}

/// The XOR of all blocks of `bytes`, the last of which is padded with zeros.
fn fold(bytes: impl Iterator<Item = u8>) -> [u8; BLOCK_BYTES] {
    let mut block = [0; BLOCK_BYTES];
    for (index, byte) in bytes.enumerate() {
        block[index % BLOCK_BYTES] ^= byte;
    }
    block
}

fn encrypt<C: KeyInit + BlockCipherEncrypt>(arguments: &[&str]) -> DfResult<Option<String>> {
    let Some(Row { text, cipher, iv }) = Row::<C>::new(arguments)? else { return Ok(None) };
    let mut buffer = vec![0; text.len() + BLOCK_BYTES];
    let encrypted = match iv {
        Some(iv) => cbc::Encryptor::<C>::inner_iv_slice_init(cipher, &iv)
            .ok()
            .invariant("an initialization vector is one block")?
            .encrypt_padded_b2b::<Pkcs7>(text.as_bytes(), &mut buffer),
        None => {
            ecb::Encryptor::<C>::inner_init(cipher).encrypt_padded_b2b::<Pkcs7>(text.as_bytes(), &mut buffer)
        }
    };
    Ok(Some(BASE64.encode(encrypted.ok().invariant("the buffer has room for the padding")?)))
}

/// `None` if the input is no ciphertext, or if the result has invalid padding or is not UTF-8.
fn decrypt<C: KeyInit + BlockCipherDecrypt>(arguments: &[&str]) -> DfResult<Option<String>> {
    let Some(Row { text, cipher, iv }) = Row::<C>::new(arguments)? else { return Ok(None) };
    let Ok(mut buffer) = BASE64.decode(text) else { return Ok(None) };
    let plain = match iv {
        Some(iv) => cbc::Decryptor::<C>::inner_iv_slice_init(cipher, &iv)
            .ok()
            .invariant("an initialization vector is one block")?
            .decrypt_padded::<Pkcs7>(&mut buffer),
        None => ecb::Decryptor::<C>::inner_init(cipher).decrypt_padded::<Pkcs7>(&mut buffer),
    };
    Ok(plain.ok().and_then(|plain| str::from_utf8(plain).ok()).map(str::to_owned))
}
