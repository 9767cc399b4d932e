//! The parameter `pretty`.

const INDENT_SPACES: usize = 4;

/// Indents compact JSON that arrives in parts.
#[derive(Default)]
pub(super) struct Indenter {
    depth: usize,
    in_string: bool,
    is_escaped: bool,
    /// Whether the last byte opened an array or object. An empty one stays on its line.
    has_opened: bool,
}

impl Indenter {
    pub fn indent(&mut self, compact: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(compact.len() * 2);
        for &byte in compact {
            if self.in_string {
                self.in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                out.push(byte);
            } else {
                self.outside_string(byte, &mut out);
            }
        }
        out
    }

    fn outside_string(&mut self, byte: u8, out: &mut Vec<u8>) {
        let closes = matches!(byte, b']' | b'}');
        self.depth = self.depth.saturating_sub(usize::from(closes));
        if std::mem::take(&mut self.has_opened) != closes {
            self.break_line(out);
        }
        out.push(byte);
        match byte {
            b'[' | b'{' => (self.depth, self.has_opened) = (self.depth + 1, true),
            b',' => self.break_line(out),
            b':' => out.push(b' '),
            b'"' => self.in_string = true,
            _ => {}
        }
    }

    fn break_line(&self, out: &mut Vec<u8>) {
        out.push(b'\n');
        out.resize(out.len() + self.depth * INDENT_SPACES, b' ');
    }
}
