#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wal::fuzz::compressed_segment(data));
