//! Durations such as `1h30m`, in nanoseconds.

use std::fmt;

const SECOND_NS: i64 = 1_000_000_000;
/// Longest first. Of two spellings, the first is written.
const UNITS: [(&str, i64); 9] = [
    ("w", 604_800 * SECOND_NS),
    ("d", 86_400 * SECOND_NS),
    ("h", 3_600 * SECOND_NS),
    ("m", 60 * SECOND_NS),
    ("s", SECOND_NS),
    ("ms", 1_000_000),
    ("u", 1_000),
    ("µ", 1_000),
    ("ns", 1),
];

pub(super) const HINT: &str = "write whole numbers with ns, u, ms, s, m, h, d or w, up to 292 years";

/// The error says what is wrong.
pub(super) fn parse(text: &str) -> Result<i64, String> {
    let (sign, mut rest) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let mut sum = 0_i64;
    loop {
        let (digits, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let known = UNITS.into_iter().find(|(name, _)| *name == unit);
        let (Ok(count), Some((_, unit_ns))) = (digits.parse::<i64>(), known) else {
            return Err("invalid duration".to_owned());
        };
        let next = count.checked_mul(unit_ns).and_then(|part| part.checked_add(sum));
        sum = next.ok_or_else(|| format!("overflowed duration {text}: choose a smaller duration or INF"))?;
        if after.is_empty() {
            return Ok(sign * sum);
        }
        rest = after;
    }
}

/// Writes a duration in the longest unit that divides it.
pub(super) fn write(f: &mut fmt::Formatter<'_>, duration_ns: i64) -> fmt::Result {
    match UNITS.into_iter().find(|(_, unit_ns)| duration_ns % unit_ns == 0) {
        Some((name, unit_ns)) if duration_ns != 0 => write!(f, "{}{name}", duration_ns / unit_ns),
        _ => f.write_str("0s"),
    }
}
