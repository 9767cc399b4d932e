//! The words, strings and comments that ThingsBoard accepts in JSON. It parses with Gson's `JsonReader` in lenient mode.

use serde_json::Value as Json;

/// What `printf` and Arduino print for a number that is not finite. As text, they would give a new column the wrong type.
const NOT_FINITE: [&str; 4] = ["inf", "infinity", "nan", "ovf"];

/// Without the white space and the comments at its start. A comment that does not end stays.
pub(super) fn without_comments(mut text: &[u8]) -> &[u8] {
    loop {
        text = text.trim_ascii_start();
        let length = match text {
            [b'/', b'*', rest @ ..] => rest.windows(2).position(|pair| pair == b"*/").map(|at| at + 4),
            [b'/', b'/', ..] | [b'#', ..] => {
                Some(text.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(text.len()))
            }
            _ => None,
        };
        let Some(rest) = length.and_then(|length| text.get(length..)) else { return text };
        text = rest;
    }
}

pub(super) fn ends_word(byte: u8) -> bool {
    byte.is_ascii_whitespace() || b"{}[],:;=#/\\".contains(&byte)
}

/// The text of a word or a quoted string. `None` if it is not UTF-8, or has an unknown escape.
pub(super) fn text(token: &[u8]) -> Option<String> {
    let [b'"' | b'\'', content @ .., _] = token else {
        return str::from_utf8(token).ok().filter(|word| !word.contains(char::is_control)).map(str::to_owned);
    };
    let (mut strict, mut bytes) = (vec![b'"'], content.iter().copied());
    while let Some(byte) = bytes.next() {
        let (is_escaped, byte) = if byte == b'\\' { (true, bytes.next()?) } else { (false, byte) };
        match byte {
            b'\'' => strict.push(byte),
            ..b' ' => strict.extend(format!("\\u{byte:04x}").bytes()),
            _ if is_escaped || byte == b'"' => strict.extend([b'\\', byte]),
            _ => strict.push(byte),
        }
    }
    strict.push(b'"');
    serde_json::from_slice(&strict).ok()
}

/// The value of a token that is not strict JSON. Most words are strings.
pub(super) fn value(token: &[u8]) -> Option<Json> {
    let text = text(token)?;
    if matches!(token, [b'"' | b'\'', ..]) {
        return Some(text.into());
    }
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    if NOT_FINITE.iter().any(|word| word.eq_ignore_ascii_case(unsigned)) {
        return None;
    }
    let keyword = ["true", "false", "null"].into_iter().find(|keyword| keyword.eq_ignore_ascii_case(&text));
    let strict = keyword.map(str::to_owned).or_else(|| decimal(text.starts_with('-'), unsigned));
    Some(strict.and_then(|strict| strict.parse().ok()).unwrap_or_else(|| text.into()))
}

/// The strict spelling of a number such as `05` or `.5`.
fn decimal(is_negative: bool, unsigned: &str) -> Option<String> {
    let is_decimal = unsigned.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    (is_decimal && !unsigned.is_empty()).then(|| {
        let digits = unsigned.trim_start_matches('0');
        let zero = if digits.is_empty() || digits.starts_with('.') { "0" } else { "" };
        [if is_negative { "-" } else { "" }, zero, digits].concat()
    })
}
