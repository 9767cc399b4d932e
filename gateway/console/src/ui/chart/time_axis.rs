//! The horizontal axis: labels at round times of the user's zone.

use model::{Precision, Zone, format_timestamp, parse_timestamp};

const SECOND_NS: i128 = 1_000_000_000;
const MINUTE_NS: i128 = 60 * SECOND_NS;
const HOUR_NS: i128 = 60 * MINUTE_NS;
const DAY_NS: i128 = 24 * HOUR_NS;
const MONTH_NS: i128 = 30 * DAY_NS;
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// The ticks from `first` to `last`, inclusive. `first` is less than `last`.
pub(super) struct TimeAxis {
    pub first: i64,
    pub last: i64,
    pub precision: Precision,
    pub zone: Zone,
}

pub(super) struct Label {
    pub ticks: i64,
    pub text: String,
    /// The larger units, such as the date of a time, where they differ from those of the previous label.
    pub context: Option<String>,
}

/// The distance between labels. Days and months vary in length.
#[derive(Clone, Copy)]
enum Step {
    Nanoseconds(i128),
    Days(i128),
    Months(i128),
}

impl Step {
    /// From the shortest.
    fn all() -> impl Iterator<Item = Self> {
        let decimal =
            |powers| (0..powers).flat_map(|power| [1, 2, 5].map(|factor| factor * 10_i128.pow(power)));
        let sexagesimal =
            [SECOND_NS, MINUTE_NS].into_iter().flat_map(|unit| [1, 2, 5, 10, 15, 30].map(|n| n * unit));
        let clock = decimal(9).chain(sexagesimal).chain([1, 2, 3, 6, 12].map(|hours| hours * HOUR_NS));
        let months = [1, 2, 3, 6].into_iter().chain(decimal(4).map(|years| years * 12));
        clock.map(Self::Nanoseconds).chain([1, 2, 4, 7, 14].map(Self::Days)).chain(months.map(Self::Months))
    }

    const fn nominal_ns(self) -> i128 {
        match self {
            Self::Nanoseconds(ns) => ns,
            Self::Days(days) => days * DAY_NS,
            Self::Months(months) => months * MONTH_NS,
        }
    }
}

impl TimeAxis {
    /// From 0 at the left to 1 at the right.
    pub fn position(&self, ticks: i64) -> f64 {
        ticks.abs_diff(self.first) as f64 / self.last.abs_diff(self.first) as f64
    }

    /// A time for the tooltip, with every digit and the offset.
    pub fn exact(&self, ticks: i64) -> String {
        format_timestamp(ticks, self.precision, self.zone).replace('T', " ").replace('Z', " UTC")
    }

    /// Labels that divide the axis into at most `parts`. Outside the years 0 to 9999, only the middle has one.
    pub fn labels(&self, parts: u8) -> Vec<Label> {
        self.round_labels(parts).unwrap_or_else(|| {
            let ticks = self.first.midpoint(self.last);
            vec![Label { ticks, text: self.exact(ticks), context: None }]
        })
    }

    fn round_labels(&self, parts: u8) -> Option<Vec<Label>> {
        let span_ns = self.ns(self.last) - self.ns(self.first);
        let fits = |ns: i128| ns >= self.ns(1) && ns * i128::from(parts) >= span_ns;
        let step = Step::all().find(|step| fits(step.nominal_ns()))?;
        let months = (self.local(self.first)?.month_index(), self.local(self.last)?.month_index());
        let mut times = match step {
            Step::Nanoseconds(ns) => self.clock_times(ns),
            Step::Days(days) => self.midnights(days),
            Step::Months(step) => multiples(months.0, months.1, step)
                .filter_map(|month| self.start_of(&format!("{:04}-{}-1", month / 12, month % 12 + 1)))
                .collect(),
        };
        times.retain(|ticks| (self.first..=self.last).contains(ticks));
        times.sort_unstable();
        // A clock change can bring two round times close together.
        times.dedup_by(|later, earlier| (self.ns(*later) - self.ns(*earlier)) * 4 < step.nominal_ns() * 3);

        let mut labels: Vec<Label> = Vec::new();
        let mut previous = None;
        for ticks in times {
            let (text, context) = self.local(ticks)?.label(step);
            let changed = context.clone().filter(|_| context != previous);
            // Two in a row could overlap, and the second implies the first.
            if let ([first], Some(_)) = (labels.as_mut_slice(), &changed) {
                first.context = None;
            }
            labels.push(Label { ticks, text, context: changed });
            previous = context;
        }
        Some(labels)
    }

    /// The instants at which the local clock shows a multiple of `step_ns`. The axis spans days at most.
    fn clock_times(&self, step_ns: i128) -> Vec<i64> {
        let with_offset = |offset: i128| {
            multiples(self.ns(self.first) + offset, self.ns(self.last) + offset, step_ns)
                .filter_map(move |local| i64::try_from((local - offset) / self.ns(1)).ok())
                .filter(move |&ticks| self.offset_ns(ticks) == offset)
        };
        [self.first, self.last].into_iter().flat_map(|end| with_offset(self.offset_ns(end))).collect()
    }

    /// The start of every `step`th local day. Weeks start on Monday.
    fn midnights(&self, step: i128) -> Vec<i64> {
        const FIRST_MONDAY: i128 = 4;
        let day = |ticks| (self.ns(ticks) + self.offset_ns(ticks)).div_euclid(DAY_NS) - FIRST_MONDAY;
        let start = |day: i128| {
            let ms = i64::try_from((day + FIRST_MONDAY) * 86_400_000).ok()?;
            self.start_of(format_timestamp(ms, Precision::Ms, Zone::UTC).get(..10)?)
        };
        multiples(day(self.first), day(self.last), step).filter_map(start).collect()
    }

    fn start_of(&self, date: &str) -> Option<i64> {
        parse_timestamp(date, self.precision, self.zone)
    }

    fn local(&self, ticks: i64) -> Option<LocalTime> {
        LocalTime::parse(model::format_wall_clock(ticks, self.precision, self.zone))
    }

    fn ns(&self, ticks: i64) -> i128 {
        i128::from(ticks) * i128::from(self.precision.ns_per_tick())
    }

    fn offset_ns(&self, ticks: i64) -> i128 {
        i128::from(self.zone.offset_at(ticks.div_euclid(self.precision.ticks_per_second()))) * SECOND_NS
    }
}

/// The multiples of `step` from `first` to `last`, inclusive.
fn multiples(first: i128, last: i128, step: i128) -> impl Iterator<Item = i128> {
    ((first + step - 1).div_euclid(step)..=last.div_euclid(step)).map(move |index| index * step)
}

/// A time in RFC 3339 with a year of four digits.
struct LocalTime {
    text: String,
    year: u16,
    /// From 0.
    month: u8,
    day: u8,
}

impl LocalTime {
    fn parse(text: String) -> Option<Self> {
        text.get(10..)?.strip_prefix('T')?;
        let month = text.get(5..7)?.parse::<u8>().ok()?.checked_sub(1)?;
        Some(Self { year: text.get(..4)?.parse().ok()?, month, day: text.get(8..10)?.parse().ok()?, text })
    }

    fn month_index(&self) -> i128 {
        i128::from(self.year) * 12 + i128::from(self.month)
    }

    /// The units that change with each `step`, and the larger ones.
    fn label(&self, step: Step) -> (String, Option<String>) {
        let Self { year, day, .. } = self;
        let month = MONTHS.get(usize::from(self.month)).unwrap_or(&"");
        let part = |first, next| self.text.get(first..next).unwrap_or_default().to_owned();
        match step {
            Step::Months(12..) => (year.to_string(), None),
            Step::Months(_) => ((*month).to_owned(), Some(year.to_string())),
            Step::Days(_) => (format!("{month} {day}"), Some(year.to_string())),
            Step::Nanoseconds(MINUTE_NS..) => (part(11, 16), Some(part(0, 10))),
            Step::Nanoseconds(SECOND_NS..) => (part(11, 19), Some(part(0, 10))),
            Step::Nanoseconds(1_000_000..) => (part(19, 23), Some(part(11, 19))),
            Step::Nanoseconds(1_000..) => (part(19, 26), Some(part(11, 19))),
            Step::Nanoseconds(_) => (format!("{} ns", part(26, 29)), Some(part(11, 26))),
        }
    }
}
