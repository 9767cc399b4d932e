//! `--since`: starts each vgroup at a write time.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Consumer;
use model::{Code, Error, Precision, Result, Zone, parse_timestamp};
use tool_common::{note, parse_duration, unix_time_ns};

/// The value of `--since`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SinceTime {
    /// A time literal, whose zone is not known yet.
    At(String),
    /// This long before the command started.
    Ago(Duration),
}

impl SinceTime {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if parse_timestamp(text, Precision::Ns, Zone::UTC).is_some() {
            return Ok(Self::At(text.to_owned()));
        }
        if parse_timestamp(text, Precision::Ms, Zone::UTC).is_some() {
            return Err(format!("`{text}` is out of range: use a year from 1678 to 2261"));
        }
        // A bare number could be meant as a timestamp.
        let has_unit = text.ends_with(|last: char| last.is_ascii_alphabetic());
        parse_duration(text).ok().filter(|_| has_unit).map(Self::Ago).ok_or_else(|| {
            format!("`{text}` is neither a time such as '2026-01-31 12:00:00' nor a duration such as 15m")
        })
    }

    fn time_ns(&self, zone: Zone, now_ns: i64) -> Option<i64> {
        match self {
            Self::At(text) => parse_timestamp(text, Precision::Ns, zone),
            Self::Ago(ago) => now_ns.checked_sub(i64::try_from(ago.as_nanos()).ok()?),
        }
    }
}

/// Seeks once in each vgroup, when it is first assigned.
#[derive(Debug)]
pub(super) struct Since {
    time_ns: i64,
    sought: BTreeSet<u32>,
    /// Vgroups that were moved back before their committed offset, until they are read to their end. The group can lose
    /// the parent of a split meanwhile, because its committed offset says that it is drained.
    rereading: BTreeSet<u32>,
}

impl Since {
    pub(super) fn new(time: &SinceTime, zone: Zone) -> Result<Self> {
        let time_ns = time.time_ns(zone, unix_time_ns()).ok_or_else(|| {
            Error::text(Code::InvalidParameters, "--since is out of range")
                .hint("use a year from 1678 to 2261")
        })?;
        Ok(Self { time_ns, sought: BTreeSet::new(), rereading: BTreeSet::new() })
    }

    pub(super) fn has_sought(&self, vgroup: u32) -> bool {
        self.sought.contains(&vgroup)
    }

    /// Reports vgroups that left the assignment before they were read again. Call it after each poll.
    pub(super) fn tell_unassigned(&mut self, consumer: &Consumer, topic: &str) {
        let assigned: BTreeSet<u32> =
            consumer.membership().vgroups.iter().map(|(_, vgroup)| *vgroup).collect();
        for vgroup in self.rereading.difference(&assigned) {
            note(&format!(
                "vgroup {vgroup} left the assignment, so writes after --since may be missing; if it was split, use a new group"
            ));
        }
        self.rereading
            .retain(|vgroup| assigned.contains(vgroup) && consumer.read_end(topic, *vgroup).is_none());
    }

    /// Seeks in the vgroups that were assigned since the last call.
    pub(super) async fn seek_new(&mut self, consumer: &Consumer, topic: &str) -> Result<()> {
        if consumer.membership().vgroups.iter().all(|(_, vgroup)| self.has_sought(*vgroup)) {
            return Ok(());
        }
        for at in consumer.offsets_for_time(topic, self.time_ns).await? {
            if self.has_sought(at.vgroup) {
                continue;
            }
            match consumer.seek(topic, at.vgroup, at.offset) {
                Err(error) if error.code() == Code::VgroupNotAssigned => continue,
                sought => sought?,
            }
            self.sought.insert(at.vgroup);
            if consumer.committed(topic, at.vgroup).await.is_ok_and(|committed| committed > at.offset) {
                self.rereading.insert(at.vgroup);
            }
            if at.is_trimmed {
                note(&format!(
                    "vgroup {}: the WAL no longer reaches back to --since, so writes may be missing; starting at {}",
                    at.vgroup, at.offset
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_absolute_or_a_duration_ago() {
        const SECOND: i64 = 1_000_000_000;
        let zone = Zone::parse("+01:00").unwrap();
        let time_ns = |text| SinceTime::parse(text).unwrap().time_ns(zone, 1_000 * SECOND).unwrap();
        assert_eq!(time_ns("1970-01-01 01:00:05"), 5 * SECOND);
        assert_eq!(time_ns("1970-01-01T00:00:05.000000001Z"), 5 * SECOND + 1);
        assert_eq!(time_ns("10m"), 400 * SECOND);
        assert!(SinceTime::parse("9999-01-01 00:00:00").unwrap_err().contains("out of range"));
        for wrong in ["", "yesterday", "1700000000000", "2026-02-30", "1n"] {
            assert!(SinceTime::parse(wrong).is_err(), "{wrong}");
        }
    }
}
