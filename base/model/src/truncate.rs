//! Shortens error text that quotes long input.

/// Text up to this length is left alone.
pub const TEXT_BYTES_MAX: usize = 1_024;
/// In longer text, the most that is kept of a run without whitespace.
const WORD_BYTES_MAX: usize = 200;
/// Room for the marker that replaces what is cut.
const MARKER_BYTES_MAX: usize = 48;

/// Shortens `text` to at most [`TEXT_BYTES_MAX`]. Long words are cut first, which keeps everything around a quoted value.
/// If that is not enough, the middle is cut: a message has its subject at the start and its place or reason at the end.
#[must_use]
pub fn message(text: String) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let mut short = String::new();
    for word in text.split_inclusive(char::is_whitespace) {
        short.push_str(&middle(word, WORD_BYTES_MAX));
        if short.len() > TEXT_BYTES_MAX {
            return middle(&text, TEXT_BYTES_MAX * 3 / 4);
        }
    }
    short
}

/// Replaces the middle of text longer than `bytes_max` with the number of bytes left out.
pub(crate) fn middle(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let kept = bytes_max.saturating_sub(MARKER_BYTES_MAX) / 2;
    let head = text.get(..text.floor_char_boundary(kept)).unwrap_or_default();
    let tail = text.get(text.ceil_char_boundary(text.len() - kept)..).unwrap_or_default();
    format!("{head}[.. {} bytes omitted ..]{tail}", text.len() - head.len() - tail.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_around_long_values_survives() {
        let long = "ä".repeat(50_000);
        let short = message(format!("column={long} line=7 value={long} is no INT"));
        assert!(short.starts_with("column=ää") && short.ends_with("ää is no INT"), "{short}");
        assert!(short.contains(" line=7 value=ä") && short.len() < 500, "{short}");
    }

    #[test]
    fn any_text_is_bounded_and_shortened_only_once() {
        for piece in ["x", "日", "a b ", "\n", "😀 "] {
            for count in [0, 200, 341, 1_010, 1_025, 100_000] {
                let text = format!("near '{}' line=7", piece.repeat(count));
                let short = message(text.clone());
                assert!(short.len() <= TEXT_BYTES_MAX);
                assert!(short.starts_with("near '") && short.ends_with("' line=7"), "{short}");
                assert_eq!(short == text, text.len() <= TEXT_BYTES_MAX);
                assert_eq!(message(short.clone()), short);
            }
        }
    }
}
