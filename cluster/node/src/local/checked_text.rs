//! Small text files whose last line is the checksum of the others.

/// `text`, which ends with a line break, followed by its checksum.
pub(super) fn seal(text: &str) -> String {
    format!("{text}crc32 {:08x}\n", crc32fast::hash(text.as_bytes()))
}

/// The text that was sealed, or `None` if it is damaged.
pub(super) fn open(bytes: &[u8]) -> Option<&str> {
    let (text, sum) = std::str::from_utf8(bytes).ok()?.rsplit_once("crc32 ")?;
    (u32::from_str_radix(sum.trim_end(), 16) == Ok(crc32fast::hash(text.as_bytes()))).then_some(text)
}
