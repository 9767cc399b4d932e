//! Detects the text encoding.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use model::Result;

use crate::message::excerpt;
use crate::read::lines::Lines;
use crate::read::source::Source;

const SAMPLE_BYTES: usize = 256 << 10;

/// The encoding named by a byte order mark, else by `flag`, else UTF-16 if every other byte tends to be zero.
pub fn of_head(head: &[u8], flag: Option<&'static Encoding>) -> Option<&'static Encoding> {
    let has_zeros =
        |start| head.iter().skip(start).step_by(2).filter(|byte| **byte == 0).count() > head.len() / 4;
    Encoding::for_bom(head).map(|(encoding, _)| encoding).or(flag).or(match (has_zeros(0), has_zeros(1)) {
        (true, false) => Some(UTF_16BE),
        (false, true) => Some(UTF_16LE),
        _ => None,
    })
}

/// Reads the whole source and guesses its encoding if it is not UTF-8.
///
/// A file that mixes UTF-8 with other bytes stays UTF-8, so that those lines are reported and none is garbled.
pub fn guess_legacy(source: &Source, notes: &mut Vec<String>) -> Result<Option<&'static Encoding>> {
    let mut lines = Lines::open(source, UTF_8);
    let (mut valid, mut invalid, mut first_line, mut sample) = (0_u64, 0_u64, None, Vec::new());
    while lines.advance()? {
        if Encoding::ascii_valid_up_to(lines.bytes()) == lines.bytes().len() {
            lines.skip_ascii();
            continue;
        }
        if lines.text().is_some() {
            valid += 1;
            continue;
        }
        invalid += 1;
        first_line.get_or_insert(lines.number());
        if sample.len() < SAMPLE_BYTES {
            sample.extend(lines.bytes().iter().chain(b"\n"));
        }
    }
    let Some(line) = first_line else { return Ok(None) };
    let encoding = guess(&sample);
    // Short words in a double-byte encoding are sometimes valid UTF-8 by chance.
    if valid >= invalid || (valid > 0 && encoding.is_single_byte()) {
        return Ok(None);
    }
    let text = encoding.decode(&sample).0;
    let example = text.split([',', ';', '\t', '\n']).find(|cell| !cell.is_ascii()).unwrap_or_default();
    notes.push(format!(
        "not UTF-8: read as {}, which gives \"{}\" on line {line}; --encoding selects another encoding",
        encoding.name(),
        excerpt(example)
    ));
    Ok(Some(encoding))
}

fn guess(sample: &[u8]) -> &'static Encoding {
    // The detector is trained on prose. Isolated signs (€ £ ° ± ² ³ µ, no-break space) give it nothing to go by.
    const SIGNS: &[u8] = b"\x80\xa0\xa3\xb0\xb1\xb2\xb3\xb5";
    let is_sign = |run: &[u8]| run.len() <= 1 && run.iter().all(|byte| SIGNS.contains(byte));
    if sample.split(u8::is_ascii).all(is_sign) {
        return WINDOWS_1252;
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    // Units such as `°C` and `µg/m³` next to real words would be taken for letters of another alphabet.
    let is_unit = |word: &[u8]| {
        matches!(word, [0xb0 | 0xb5, ..] | [b'm', 0xb2 | 0xb3]) && word.split(u8::is_ascii).all(is_sign)
    };
    for word in sample
        .split(|byte| byte.is_ascii_whitespace() || b",;(/)\"".contains(byte))
        .filter(|word| !is_unit(word))
    {
        detector.feed(word, false);
        detector.feed(b" ", false);
    }
    detector.guess(None, Utf8Detection::Deny)
}
