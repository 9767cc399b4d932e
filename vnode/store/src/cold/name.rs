//! The names of objects, of their parts and of stubs.

use std::fmt;
use std::ops::Range;

/// A file is stored in parts of this size, so that one request writes each.
pub const PART_BYTES: u64 = 32 << 20;

/// Names the content of one remote file. It is never reused. Displayed as `<store>-<number>`, in 16 and 32 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    /// Identifies the cluster or data directory that uploaded it.
    pub store: u64,
    /// Random.
    pub number: u128,
}

/// Where the content of a data file is, if it is not local.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteFile {
    /// The object with the whole file.
    pub object: ObjectName,
    /// The size of the local stub.
    pub stub_bytes: u64,
}

impl ObjectName {
    /// Parses what `Display` writes.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (store, number) = name.split_once('-')?;
        Self::from_digits(store, number)
    }

    /// The object that the file `X.<object name>.stub` stands for, also if it was set aside as `*.stub.discarded`.
    #[must_use]
    pub fn from_stub_name(file_name: &str) -> Option<Self> {
        let stub = file_name.strip_suffix(".discarded").unwrap_or(file_name);
        Self::parse(stub.strip_suffix(".stub")?.rsplit_once('.')?.1)
    }

    /// The object that the key `<store>/<number>.<part>` is a part of.
    #[must_use]
    pub fn from_key(key: &str) -> Option<Self> {
        let (store, rest) = key.split_once('/')?;
        let (number, part) = rest.split_once('.')?;
        let (name, part) = (Self::from_digits(store, number)?, part.parse().ok()?);
        (name.key(part) == key).then_some(name)
    }

    fn from_digits(store: &str, number: &str) -> Option<Self> {
        let is_hex = |text: &str, digits: usize| {
            text.len() == digits && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
        };
        if !is_hex(store, 16) || !is_hex(number, 32) {
            return None;
        }
        Some(Self {
            store: u64::from_str_radix(store, 16).ok()?,
            number: u128::from_str_radix(number, 16).ok()?,
        })
    }

    /// What the keys of all objects of `store` begin with. It ends with a slash.
    #[must_use]
    pub fn key_prefix(store: u64) -> String {
        format!("{store:016x}/")
    }

    /// The key of a part. Parts are numbered from 0.
    #[must_use]
    pub fn key(&self, part: u64) -> String {
        format!("{}{:032x}.{part}", Self::key_prefix(self.store), self.number)
    }

    /// The name of the stub that replaces the data file `file_name`.
    #[must_use]
    pub fn stub_name(&self, file_name: &str) -> String {
        format!("{}.{self}.stub", file_name.strip_suffix(".parquet").unwrap_or(file_name))
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:032x}", self.store, self.number)
    }
}

impl fmt::Debug for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Cuts `range` at each multiple of `step`.
pub(super) fn split(range: Range<u64>, step: u64) -> impl Iterator<Item = Range<u64>> + Send + use<> {
    let Range { start, end } = range;
    let steps = if start < end { start / step..end.div_ceil(step) } else { 0..0 };
    steps.map(move |at| (at * step).max(start)..(at * step).saturating_add(step).min(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_pinned_and_only_exact_ones_are_parsed() {
        let name = ObjectName { store: 0xab, number: 0xc1 };
        let (store, number) = ("00000000000000ab", "000000000000000000000000000000c1");
        let stub = format!("7_-3_9.{store}-{number}.stub");
        assert_eq!(name.stub_name("7_-3_9.parquet"), stub);
        assert_eq!(name.key(12), format!("{store}/{number}.12"));
        assert_eq!(ObjectName::from_stub_name(&stub), Some(name));
        assert_eq!(ObjectName::from_stub_name(&format!("{stub}.discarded")), Some(name));
        assert_eq!(ObjectName::from_key(&name.key(12)), Some(name));
        for other in ["7_-3_9.parquet", "7.ab-c1.stub", &format!("{stub}.tmp")] {
            assert_eq!(ObjectName::from_stub_name(other), None, "{other}");
        }
        let key = name.key(1);
        for other in
            [format!("{store}/marker"), format!("{key}.tmp"), key.to_uppercase(), key.replace('.', ".0")]
        {
            assert_eq!(ObjectName::from_key(&other), None, "{other}");
        }
    }

    #[test]
    fn ranges_are_cut_at_multiples() {
        assert_eq!(split(3..21, 10).collect::<Vec<_>>(), [3..10, 10..20, 20..21]);
        assert_eq!(split(10..30, 10).collect::<Vec<_>>(), [10..20, 20..30]);
        assert_eq!(split(3..3, 10).count(), 0);
    }
}
