//! `multipart/form-data`, as `curl -F q=@FILE` sends it (RFC 7578).

use memchr::memmem;
use model::{Code, Error, Result};

const FIELDS_MAX: usize = 100;

/// The boundary, if this is the content type of a multipart form.
pub(super) fn boundary(content_type: &str) -> Option<&str> {
    let (media_type, _) = content_type.split_once(';')?;
    attribute(content_type, "boundary")
        .filter(|_| media_type.trim().eq_ignore_ascii_case("multipart/form-data"))
}

/// The names and contents of the parts. A file is a field like any other.
pub(super) fn fields(body: &[u8], boundary: &str) -> Result<Vec<(String, String)>> {
    split(body, boundary).ok_or_else(|| {
        Error::with(Code::BadRequest, "the multipart form is malformed or incomplete").hint(format!(
            "send at most {FIELDS_MAX} parts, each with a name, and end with the closing boundary"
        ))
    })
}

fn split(body: &[u8], boundary: &str) -> Option<Vec<(String, String)>> {
    let (_preamble, mut rest) = split_once(body, format!("--{boundary}").as_bytes())?;
    let delimiter = format!("\r\n--{boundary}");
    let mut fields = Vec::new();
    while !rest.starts_with(b"--") {
        let part;
        (part, rest) = split_once(rest, delimiter.as_bytes()).filter(|_| fields.len() < FIELDS_MAX)?;
        let (head, content) = split_once(part, b"\r\n\r\n")?;
        let head = String::from_utf8_lossy(head);
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        let (_, disposition) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))?;
        fields.push((
            attribute(disposition, "name")?.to_owned(),
            String::from_utf8_lossy(content).into_owned(),
        ));
    }
    Some(fields)
}

fn split_once<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (before, rest) = bytes.split_at_checked(memmem::find(bytes, separator)?)?;
    Some((before, rest.get(separator.len()..)?))
}

/// The value of `; name=value` or `; name="value"` in a header.
fn attribute<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = header.split(';').filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = "--b1\r\nContent-Disposition: form-data; name=\"q\"; filename=\"q.txt\"\r\n\
        Content-Type: text/plain\r\n\r\nSHOW DATABASES;\r\n\r\n-- b1\n\r\n\
        --b1\r\ncontent-disposition: form-data; name=db\r\n\r\nd\r\n--b1--\r\n";

    #[test]
    fn files_and_fields_are_read() {
        assert_eq!(boundary("multipart/form-data; charset=utf-8; boundary=\"b1\""), Some("b1"));
        assert_eq!(boundary("text/plain; boundary=b1"), None);
        let expected = [("q", "SHOW DATABASES;\r\n\r\n-- b1\n"), ("db", "d")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(fields(BODY.as_bytes(), "b1").unwrap(), expected);
    }

    /// The start of `DELETE FROM m WHERE ..` is a statement too.
    #[test]
    fn a_form_that_is_cut_off_is_refused() {
        for length in 0..BODY.trim_end().len() {
            assert!(fields(&BODY.as_bytes()[..length], "b1").is_err(), "{length}");
        }
    }
}
