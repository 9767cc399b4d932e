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
use model::{DataType, Result};
use sm4::Sm4;

use super::call::{Call, value_error};
use super::encoding::BASE64;
use super::kernel::Kernel;
use super::registry::Registry;
use super::string;
use super::text_rows::texts;
use crate::expr::Typed;

/// The size of a block, a key and an initialization vector in both ciphers.
const BLOCK_BYTES: usize = 16;

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("aes_encrypt", 2..=3, bind, |(), args| texts(args, |row, _| encrypt::<Aes128>(row)));
    registry.scalar("aes_decrypt", 2..=3, bind, |(), args| texts(args, |row, _| decrypt::<Aes128>(row)));
    registry.scalar("sm4_encrypt", 2..=3, bind, |(), args| texts(args, |row, _| encrypt::<Sm4>(row)));
    registry.scalar("sm4_decrypt", 2..=3, bind, |(), args| texts(args, |row, _| decrypt::<Sm4>(row)));
}

fn bind(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    if call.arg(1)?.text() == Some("") {
        return Err(value_error(call.name).hint("the key must not be empty"));
    }
    string::bind(call, kernel, call.args.len(), DataType::Varchar(u16::MAX))
}

/// The arguments of one row.
struct Row<'a, C> {
    text: &'a str,
    cipher: C,
    iv: Option<[u8; BLOCK_BYTES]>,
}

impl<'a, C: KeyInit> Row<'a, C> {
    /// `None` if the key is empty. A long key is folded with XOR, as in MySQL, and a long vector is cut.
    fn new(arguments: &[&'a str]) -> Option<Self> {
        let key = arguments.get(1).filter(|key| !key.is_empty())?;
        let cipher = C::new_from_slice(&fold(key.bytes())).ok()?;
        let iv = arguments.get(2).map(|iv| fold(iv.bytes().take(BLOCK_BYTES)));
        Some(Self { text: arguments.first()?, cipher, iv })
    }
}

/// The XOR of all blocks of `bytes`, the last of which is padded with zeros.
fn fold(bytes: impl Iterator<Item = u8>) -> [u8; BLOCK_BYTES] {
    let mut block = [0; BLOCK_BYTES];
    for (index, byte) in bytes.enumerate() {
        if let Some(slot) = block.get_mut(index % BLOCK_BYTES) {
            *slot ^= byte;
        }
    }
    block
}

fn encrypt<C: KeyInit + BlockCipherEncrypt>(arguments: &[&str]) -> Option<String> {
    let Row { text, cipher, iv } = Row::<C>::new(arguments)?;
    let mut buffer = vec![0; text.len() + BLOCK_BYTES];
    let encrypted = match iv {
        Some(iv) => cbc::Encryptor::<C>::inner_iv_slice_init(cipher, &iv)
            .ok()?
            .encrypt_padded_b2b::<Pkcs7>(text.as_bytes(), &mut buffer),
        None => {
            ecb::Encryptor::<C>::inner_init(cipher).encrypt_padded_b2b::<Pkcs7>(text.as_bytes(), &mut buffer)
        }
    };
    Some(BASE64.encode(encrypted.ok()?))
}

/// `None` if the input is no ciphertext, or if the result has invalid padding or is not UTF-8.
fn decrypt<C: KeyInit + BlockCipherDecrypt>(arguments: &[&str]) -> Option<String> {
    let Row { text, cipher, iv } = Row::<C>::new(arguments)?;
    let mut buffer = BASE64.decode(text).ok()?;
    let plain = match iv {
        Some(iv) => {
            cbc::Decryptor::<C>::inner_iv_slice_init(cipher, &iv).ok()?.decrypt_padded::<Pkcs7>(&mut buffer)
        }
        None => ecb::Decryptor::<C>::inner_init(cipher).decrypt_padded::<Pkcs7>(&mut buffer),
    };
    str::from_utf8(plain.ok()?).ok().map(str::to_owned)
}
