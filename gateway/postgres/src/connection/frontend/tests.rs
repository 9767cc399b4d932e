use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &u32::try_from(body.len() + 4).unwrap().to_be_bytes(), body].concat()
}

fn untyped(body: &[u8]) -> Vec<u8> {
    message(0, body).split_off(1)
}

fn conversation() -> Vec<u8> {
    let messages: [(u8, &[u8]); 14] = [
        (b'Q', b"SELECT 1\0"),
        (b'P', b"s\0SELECT $1, $2\0\0\x01\0\0\0\x17"),
        (b'B', b"\0s\0\0\x01\0\x01\0\x02\0\0\0\x02ab\xff\xff\xff\xff\0\0"),
        (b'D', b"P\0"),
        (b'E', b"\0\0\0\0\x05"),
        (b'C', b"Ss\0"),
        (b'H', b""),
        (b'd', b"1\t2"),
        (b'd', b""),
        (b'd', b"\n"),
        (b'c', b""),
        (b'f', b"no\0"),
        (b'F', b"\0\0\0\x01\0\0\0\0\0\0"),
        (b'S', b""),
    ];
    messages.iter().flat_map(|(kind, body)| message(*kind, body)).collect()
}

/// The requests other than CopyData, the bytes of those, and whether the input was refused.
fn decode_in_chunks(bytes: &[u8], chunk_bytes: usize) -> (Vec<Request>, Vec<u8>, bool) {
    let (mut decoder, mut input) = (Decoder::default(), BytesMut::new());
    let (mut requests, mut copied) = (Vec::new(), Vec::new());
    for chunk in bytes.chunks(chunk_bytes) {
        input.extend_from_slice(chunk);
        loop {
            match decoder.next(&mut input) {
                Ok(Decoded::Request(Request::CopyData(data))) => copied.extend(data),
                Ok(Decoded::Request(request)) => requests.push(request),
                Ok(Decoded::Partial(_)) => break,
                Err(_) => return (requests, Vec::new(), true),
            }
        }
    }
    (requests, copied, false)
}

fn mutated(bytes: &[u8], random: &mut StdRng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..random.random_range(1..4) {
        let at = random.random_range(0..bytes.len());
        match random.random_range(0..4) {
            0 => drop(bytes.drain(at..=at)),
            1 => bytes.insert(at, random.random()),
            2 => bytes[at] = [0, 1, 4, 0x7f, 0x80, 0xff][random.random_range(0..6)],
            _ => bytes[at] = random.random(),
        }
    }
    bytes
}

#[test]
fn requests_do_not_depend_on_how_the_input_is_cut() {
    let whole = decode_in_chunks(&conversation(), usize::MAX);
    assert_eq!((whole.0.len(), whole.1.as_slice(), whole.2), (11, &b"1\t2\n"[..], false));
    for chunk_bytes in 1..20 {
        assert_eq!(decode_in_chunks(&conversation(), chunk_bytes), whole);
    }
}

#[test]
fn what_pgwire_would_misread_is_refused() {
    let malformed: [(u8, &[u8]); 8] = [
        (b'Q', b"DELETE FROM t"),
        (b'Q', b"DELETE FROM t\0 WHERE ts < 5\0"),
        (b'P', b"\0SELECT 1\0\xff\xff"),
        (b'B', b"\0\0\0\0\0\x01\xff\xff\xff\xfe\0\0"),
        (b'B', b"\0\0\0\0\xff\xff\0\0"),
        (b'D', b"X\0"),
        (b'S', b"x"),
        (b'?', b""),
    ];
    for (kind, body) in malformed {
        assert!(decode_in_chunks(&message(kind, body), 100).2, "{body:?}");
    }
    for header in [b"Q\x7f\xff\xff\xff", b"Q\0\0\0\x03", b"E\0\x01\0\0", b"d\xff\xff\xff\xff"] {
        assert!(decode_in_chunks(header, 100).2, "{header:?}");
    }
    let latin1 = message(b'Q', b"INSERT INTO t VALUES (1, '\xe9')\0");
    assert_eq!(decode_in_chunks(&latin1, 100).0, [Request::NotUtf8 { is_query: true }]);
}

#[test]
fn an_empty_value_does_not_end_the_startup_parameters() {
    let mut input = BytesMut::from(&untyped(b"\0\x03\0\x02options\0\0user\0ann\0\0")[..]);
    let parameters = vec![("options".into(), String::new()), ("user".into(), "ann".into())];
    assert_eq!(opening(&mut input).unwrap(), Some(Opening::Startup { minor_version: 2, parameters }));
}

#[test]
fn mutated_requests_decode_alike_in_any_chunks() {
    let (mut random, mut refused) = (StdRng::seed_from_u64(1), 0);
    for _ in 0..5_000 {
        let bytes = mutated(&conversation(), &mut random);
        let whole = decode_in_chunks(&bytes, usize::MAX);
        assert_eq!(decode_in_chunks(&bytes, random.random_range(1..30)), whole, "{bytes:?}");
        refused += usize::from(whole.2);
    }
    assert!((1_000..4_900).contains(&refused), "{refused}");
}

#[test]
fn mutated_logins_take_one_whole_message_or_nothing() {
    let openings =
        [&b"\0\x03\0\0user\0ann\0\0"[..], b"\x04\xd2\x16\x2f", b"\x04\xd2\x16\x2e12345678"].map(untyped);
    let mut random = StdRng::seed_from_u64(2);
    for original in openings.iter().cycle().take(10_000) {
        let bytes = mutated(original, &mut random);
        let mut input = BytesMut::from(&bytes[..]);
        if let Ok(opening) = opening(&mut input) {
            let length = opening.map_or(0, |_| bytes.as_slice().get_u32() as usize);
            assert_eq!(input, bytes[length..], "{bytes:?}");
        }
        let bytes = mutated(&message(b'p', b"secret\0"), &mut random);
        let mut input = BytesMut::from(&bytes[..]);
        if let Ok(password) = password(&mut input) {
            assert_eq!(input, bytes[password.map_or(0, |password| password.len() + 6)..], "{bytes:?}");
        }
    }
}
