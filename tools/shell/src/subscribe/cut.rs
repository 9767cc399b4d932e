//! Where `--limit` ends inside a message.

/// The first write of a message that was not fully printed. The group resumes there.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cut {
    pub(super) version: i64,
    /// Its printed rows.
    shown: u64,
    /// All its rows.
    rows: u64,
}

impl Cut {
    /// `versions` has one item for each row of the message, in ascending order. `None` if all rows are within `printed`.
    pub(super) fn after(printed: u64, versions: impl Iterator<Item = i64>) -> Option<Self> {
        let mut write: Option<Self> = None;
        for (version, row) in versions.zip(0_u64..) {
            let is_printed = row < printed;
            match &mut write {
                Some(last) if last.version == version => {
                    last.shown += u64::from(is_printed);
                    last.rows += 1;
                }
                Some(last) if last.shown < last.rows => break,
                _ => write = Some(Self { version, shown: u64::from(is_printed), rows: 1 }),
            }
        }
        write.filter(|last| last.shown < last.rows)
    }

    /// Says which printed rows come again, if any. `unit` names what the rows belong to.
    pub(super) fn note(&self, unit: &str, limit: u64) -> Option<String> {
        let Self { shown, rows, .. } = *self;
        let remedy = if rows > limit {
            format!("; the group receives the same rows again until you use a limit of at least {rows}")
        } else {
            String::new()
        };
        (shown > 0).then(|| {
            format!("--limit printed {shown} of the {rows} rows of the last {unit}, so it is not committed{remedy}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cut_is_the_write_of_the_first_row_that_was_not_printed() {
        // Each bit says whether a row starts a new write.
        for starts in 0..64_i64 {
            let versions: Vec<i64> =
                (0..7_u32).map(|row| i64::from((starts & ((1_i64 << row) - 1)).count_ones())).collect();
            for printed in 0..9_usize {
                let expected = versions.get(printed).map(|&version| {
                    let count = |end: usize| versions.iter().take(end).filter(|it| **it == version).count();
                    Cut { version, shown: count(printed) as u64, rows: count(versions.len()) as u64 }
                });
                assert_eq!(Cut::after(printed as u64, versions.iter().copied()), expected, "{versions:?}");
            }
        }
    }
}
