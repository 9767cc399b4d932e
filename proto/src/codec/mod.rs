//! gRPC messages as bytes, with fewer copies of large messages than tonic's own codec makes.

mod deframer;
mod framer;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, EncodeBuf};
use tonic_prost::ProstDecoder;

pub use self::deframer::Deframer;
pub use self::framer::Framer;
use crate::MESSAGE_BYTES_MAX;

/// A message follows its compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// The codec of all generated services. It sends `T` and receives `U`.
#[derive(Debug)]
pub(crate) struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> tonic::codec::Codec for Codec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Encoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        Encoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        decoder()
    }
}

/// Reserves a message's length before encoding it. A buffer that grows on the way is copied with the rows in it.
#[derive(Debug)]
pub struct Encoder<T>(PhantomData<T>);

impl<T> Default for Encoder<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Message> tonic::codec::Encoder for Encoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(item.encoded_len());
        item.encode_raw(buffer);
        Ok(())
    }
}

/// The decoder for a stream of `U` outside a generated service.
#[must_use]
pub fn decoder<U: Message + Default>() -> ProstDecoder<U> {
    ProstDecoder::new(BufferSettings::default())
}

fn too_long(bytes: usize) -> Status {
    Status::out_of_range(format!("gRPC message is too long: bytes={bytes} limit={MESSAGE_BYTES_MAX}"))
}
