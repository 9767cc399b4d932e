//! Reads the headers of a record. The `rdkafka` crate panics on a name that is not UTF-8, which any producer can send.
#![expect(unsafe_code, reason = "rdkafka has no other way to read such a header")]

use std::ffi::CStr;
use std::ptr;

use rdkafka::bindings::{rd_kafka_header_get_all, rd_kafka_message_headers};
use rdkafka::message::BorrowedMessage;
use rdkafka::types::RDKafkaRespErr;

use crate::source::writer::Header;

const OK: RDKafkaRespErr = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR;

/// Headers without a value are left out.
pub(super) fn headers<'a>(record: &'a BorrowedMessage<'_>) -> Vec<Header<'a>> {
    let (mut all, mut list) = (Vec::new(), ptr::null_mut());
    // SAFETY: the pointer is valid while `record` is borrowed, and the record owns the list.
    if unsafe { rd_kafka_message_headers(record.ptr(), &raw mut list) } != OK {
        return all;
    }
    for index in 0.. {
        let (mut name, mut value, mut length) = (ptr::null(), ptr::null(), 0);
        // SAFETY: `list` is valid, and an index past its end gives an error.
        if unsafe { rd_kafka_header_get_all(list, index, &raw mut name, &raw mut value, &raw mut length) }
            != OK
        {
            break;
        }
        if !value.is_null() {
            // SAFETY: the name ends with NUL and the value has `length` bytes. Both live as long as the record.
            let (name, value) =
                unsafe { (CStr::from_ptr(name), std::slice::from_raw_parts(value.cast(), length)) };
            all.push((name.to_string_lossy(), value));
        }
    }
    all
}
