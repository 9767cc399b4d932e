//! A short range of clock times at the end of a cell, such as `00 - 01` or `2026-01-25 08:00-08:15`.

const DAY_MINUTES: u32 = 24 * 60;
/// An hour that spans a clock change is two hours on the clock.
const MINUTES_MAX: u32 = 120;

/// One cell cannot tell `04:00-05:00` from a time with an offset. Only its column can.
pub struct ClockRange<'a> {
    /// The cell without the end of the range.
    pub start: &'a str,
    /// What makes `start` end in hours and minutes.
    pub minutes: &'static str,
    /// Minutes since midnight.
    pub end: u32,
}

impl<'a> ClockRange<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let (start, last) = text.rsplit_once(['-', '\u{2013}'])?;
        let (start, last) = (start.trim_end(), last.trim_start());
        let first = start.rsplit(char::is_whitespace).next()?;
        let (begin, end) = (minute_of_day(first)?, minute_of_day(last)?);
        let is_short = (1..=MINUTES_MAX).contains(&((DAY_MINUTES + end - begin) % DAY_MINUTES));
        let minutes = if first.contains(':') { "" } else { ":00" };
        (is_short && first.contains(':') == last.contains(':')).then_some(Self { start, minutes, end })
    }
}

fn minute_of_day(clock: &str) -> Option<u32> {
    let (hour, minute) = clock.split_once(':').unwrap_or((clock, "00"));
    let field = |text: &str| text.parse::<u32>().ok().filter(|_| text.len() <= 2);
    Some(field(hour)? * 60 + field(minute).filter(|minute| *minute < 60)?).filter(|of| *of <= DAY_MINUTES)
}
