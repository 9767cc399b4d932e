//! The encoders and the deframer against tonic's and prost's own.

use bytes::{Buf as _, Bytes};
use futures::executor::block_on;
use tonic::codec::EncodeBody;
use tonic::codegen::Body as _;

use super::*;
use crate::v1::consume_response::Event;
use crate::v1::{self, ConsumeResponse, RowBlock};

/// The bytes that tonic sends for `responses()` with `encoder`.
fn encoded(encoder: impl tonic::codec::Encoder<Item = ConsumeResponse, Error = Status>) -> Bytes {
    let source = futures::stream::iter(responses().into_iter().map(Ok::<_, Status>));
    let mut body = Box::pin(EncodeBody::new_client(encoder, source, None, None));
    let mut bytes = Vec::new();
    while let Some(frame) = block_on(std::future::poll_fn(|cx| body.as_mut().poll_frame(cx))) {
        bytes.extend_from_slice(frame.unwrap().data_ref().unwrap());
    }
    bytes.into()
}

fn message(frame_lens: &[usize]) -> ConsumeResponse {
    let block = |len: &usize| RowBlock {
        tables: "aößb".into(),
        name_bytes: vec![1, 5],
        table_rows: vec![300, 1],
        schema: 3,
        frame: (0..251_u8).cycle().take(*len).collect::<Vec<_>>().into(),
    };
    let blocks = frame_lens.iter().map(block).collect();
    let message =
        v1::Message { topic: 1, blocks, log_end: u64::MAX, record_rows: vec![301], ..Default::default() };
    ConsumeResponse { event: Some(Event::Message(message)) }
}

fn responses() -> Vec<ConsumeResponse> {
    let caught_up = ConsumeResponse { event: Some(Event::CaughtUp(v1::CaughtUp::default())) };
    let empty = ConsumeResponse::default();
    vec![message(&[]), message(&[0, 300]), empty, message(&[9, 33_000, 0, 40_000, 7]), caught_up]
}

#[test]
fn the_encoder_writes_the_bytes_of_tonic() {
    let plain = tonic_prost::ProstEncoder::new(BufferSettings::default());
    assert!(encoded(Encoder::default()) == encoded(plain));
}

#[test]
fn prost_reads_what_the_framer_writes() {
    let mut framer = Framer::default();
    responses().into_iter().for_each(|response| framer.push(response).unwrap());
    let mut bytes = Bytes::from(std::iter::from_fn(|| framer.next_chunk()).collect::<Vec<_>>().concat());
    for response in responses() {
        assert_eq!(bytes.get_u8(), 0);
        let len = bytes.get_u32() as usize;
        assert!(ConsumeResponse::decode(bytes.split_to(len)).unwrap() == response);
    }
    assert!(bytes.is_empty() && !framer.has_full_chunk());
}

#[test]
fn messages_survive_any_chunk_size() {
    let bytes = encoded(Encoder::default());
    for size in [1, 2, 3, 5, 7, 301, 16_384, bytes.len()] {
        let (mut deframer, mut read) = (Deframer::default(), Vec::<ConsumeResponse>::new());
        for chunk in bytes.chunks(size) {
            deframer.push(bytes.slice_ref(chunk));
            deframer.push(Bytes::new());
            while let Some(message) = deframer.message().unwrap() {
                read.push(message);
            }
        }
        assert!(read == responses() && deframer.is_empty(), "size={size}");
    }
}

#[test]
fn a_large_frame_is_copied_on_neither_side() {
    let address = |response: &ConsumeResponse| match &response.event {
        Some(Event::Message(message)) => message.blocks[0].frame.as_ptr(),
        other => panic!("{other:?}"),
    };
    let (sent, mut framer, mut deframer) = (message(&[40_000]), Framer::default(), Deframer::default());
    framer.push(sent.clone()).unwrap();
    assert!(framer.has_full_chunk());
    std::iter::from_fn(|| framer.next_chunk()).for_each(|chunk| deframer.push(chunk));
    let received: ConsumeResponse = deframer.message().unwrap().unwrap();
    assert_eq!(address(&received), address(&sent));
}

#[test]
fn invalid_messages_are_errors() {
    let read = |bytes: &'static [u8]| {
        let mut deframer = Deframer::default();
        deframer.push(Bytes::from_static(bytes));
        let message = deframer.message::<RowBlock>().map_err(|status| status.code());
        (message, deframer.is_empty())
    };
    assert_eq!(read(&[1, 0, 0, 0, 0]).0, Err(tonic::Code::Internal));
    assert_eq!(read(&[0, 0x10, 0, 0, 1]).0, Err(tonic::Code::OutOfRange));
    assert_eq!(read(&[0, 0, 0, 0, 1, 0xFF]).0, Err(tonic::Code::Internal));
    assert_eq!(
        read(&[0, 0, 0, 0, 2, 0x2A, 1, 0]).0,
        Err(tonic::Code::Internal),
        "a field ends in the next one"
    );
    assert_eq!(read(&[0, 0, 0, 0, 2, 8]), (Ok(None), false));
}
