//! What a parent and its script process send each other. Both are the same executable, so it has no version.
//!
//! A frame is a little-endian `u32` length and postcard. The child sends an empty one when it is ready, and then a
//! [`Reply`] for each [`Request`].

use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::script::program::{Input, Program};
use crate::script::result::{Answer, Shape};

const LENGTH_BYTES: usize = size_of::<u32>();
/// The most that is allocated for a frame before its bytes arrive.
const RESERVED_BYTES_MAX: usize = 1 << 20;

/// The address of a program in the parent.
pub(super) type ProgramId = usize;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Request<'a> {
    /// The programs that the parent has dropped.
    pub(super) dropped: Vec<ProgramId>,
    /// The programs that this child does not have yet.
    pub(super) added: Vec<(ProgramId, Arc<Program>)>,
    #[serde(borrow)]
    pub(super) calls: Vec<EncodedCall<'a>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct EncodedCall<'a> {
    pub(super) program: ProgramId,
    #[serde(borrow)]
    pub(super) input: Option<(Shape, Input<'a>)>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    /// For the first calls. The child stops after a fault, and when its time slice is over.
    pub(super) answers: Vec<Answer>,
    /// Why the child takes no further request.
    pub(super) end: Option<End>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum End {
    /// The first call without an answer has exceeded its time.
    Time,
    /// That call has exceeded its memory.
    Memory,
    /// A runtime could not be freed.
    Leak,
}

pub(super) fn send(mut socket: &UnixStream, value: &impl Serialize) -> io::Result<()> {
    let mut frame = vec![0_u8; LENGTH_BYTES];
    postcard::to_extend(value, &mut frame).map_err(io::Error::other)?;
    let (length, body) = frame.split_at_mut(LENGTH_BYTES);
    length.copy_from_slice(&u32::try_from(body.len()).map_err(io::Error::other)?.to_le_bytes());
    socket.write_all(&frame)
}

/// Reads a frame into `body`, which must be empty.
pub(super) fn receive<'a, T: Deserialize<'a>>(
    mut socket: &UnixStream,
    body: &'a mut Vec<u8>,
) -> io::Result<T> {
    let mut length = [0; LENGTH_BYTES];
    socket.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    body.reserve(RESERVED_BYTES_MAX.min(length as usize));
    if socket.take(length.into()).read_to_end(body)? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    postcard::from_bytes(body).map_err(io::Error::other)
}
