//! The width of text on a terminal.

/// Columns that `text` takes on a terminal.
pub(super) fn width(text: &str) -> usize {
    text.chars().map(char_width).sum()
}

/// The columns of the terminal that stdout is. `None` if it is a pipe or a file.
#[must_use]
pub fn terminal_width() -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    (size.ws_col > 0).then(|| size.ws_col.into())
}

/// Cuts `text` into lines of at most `width_max` columns, after a space where it can. Each has a character at least.
pub(super) fn wrap(mut text: &str, width_max: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    while !text.is_empty() {
        let mut used = 0;
        let overflow = text.char_indices().find(|&(at, c)| {
            used += char_width(c);
            used > width_max && at > 0
        });
        let after_space = |end: usize| text.get(..end)?.rfind(' ').map(|space| space + 1);
        let end = overflow.map_or(text.len(), |(end, _)| after_space(end).unwrap_or(end));
        let (line, rest) = text.split_at(end);
        lines.push(line);
        text = rest;
    }
    lines
}

/// Combining marks take none, East Asian wide characters and emoji two.
fn char_width(c: char) -> usize {
    match u32::from(c) {
        0x0300..=0x036F | 0x200B..=0x200F | 0xFE00..=0xFE0F => 0,
        0x1100..=0x115F
        | 0x2E80..=0xA4CF
        | 0xAC00..=0xD7A3
        | 0xF900..=0xFAFF
        | 0xFE30..=0xFE6F
        | 0xFF00..=0xFF60
        | 0xFFE0..=0xFFE6
        | 0x1F300..=0x1FAFF
        | 0x20000..=0x3FFFD => 2,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapping_loses_nothing() {
        assert_eq!(wrap("ab cd efghijk", 6), ["ab cd ", "efghij", "k"]);
        assert_eq!(wrap("中文字", 5), ["中文", "字"]);
        assert_eq!(wrap("中 a", 0), ["中", " ", "a"]);
    }

    #[test]
    fn wide_characters_take_two_columns() {
        assert_eq!((width("abc"), width("中文"), width("é"), width("e\u{301}")), (3, 4, 1, 1));
    }
}
