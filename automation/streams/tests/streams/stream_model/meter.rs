//! A model of the rule of CONSUMPTION, for whole numbers.

const MEMORY: usize = 64;

/// Successive readings with one value.
#[derive(Clone, Copy)]
struct Value {
    minute: i64,
    value: i64,
    last_minute: i64,
}

/// A value that no return has discarded, what was counted up to it, and its event.
type Kept = (Value, i64, &'static str);

pub(super) struct Meter {
    limit: i64,
    memory: Vec<Value>,
}

fn rate(from: Value, to: Value) -> f64 {
    (to.value - from.value) as f64 / ((to.minute - from.minute) as f64 / 60.0).max(1.0)
}

fn pace(values: &[Value]) -> f64 {
    let mut rates = Vec::from_iter(values.windows(2).map(|pair| rate(pair[0], pair[1])));
    rates.sort_by(f64::total_cmp);
    if rates.len() >= 2 && rates[rates.len() / 4] > 0.0 { rates[(rates.len() - 1) / 2] } else { 0.0 }
}

fn is_break(kept: Kept) -> bool {
    matches!(kept.2, "jump" | "reset")
}

impl Meter {
    pub(super) const fn new(limit: i64) -> Self {
        Self { limit, memory: Vec::new() }
    }

    /// The step and the event of the next reading. The first one has none.
    pub(super) fn step(&mut self, minute: i64, value: i64) -> Option<(i64, &'static str)> {
        let x = Value { minute, value, last_minute: minute };
        let step = match self.memory.last_mut() {
            None => None,
            Some(b) if b.value == value => {
                b.last_minute = minute;
                return Some((0, ""));
            }
            Some(_) if value == 0 => return Some((0, "zero")),
            Some(_) => Some(self.replay(x)),
        };
        self.memory.push(x);
        self.memory.drain(..self.memory.len().saturating_sub(MEMORY));
        step
    }

    fn allows(&self, amount: i64, minutes: i64) -> bool {
        amount * 60 <= self.limit * minutes.max(60)
    }

    fn fits(&self, from: Value, to: Value) -> bool {
        let fall = from.value - to.value;
        fall <= self.limit && 10 * fall <= from.value.abs() && self.allows(-fall, to.minute - from.minute)
    }

    /// It takes no shortcut for readings that fit.
    fn replay(&self, x: Value) -> (i64, &'static str) {
        let (all, is_full) = ([&self.memory[..], &[x]].concat(), self.memory.len() == MEMORY);
        let fitting = self.memory.windows(2).position(|pair| self.fits(pair[0], pair[1]));
        let start = fitting.filter(|_| is_full).unwrap_or(0);
        let (mut kept, mut step) = (vec![(all[start], 0, "")], (0, ""));
        for (index, next) in all.iter().enumerate().skip(start + 1) {
            let total = kept[kept.len() - 1].1;
            step = self.advance(&mut kept, *next, &all[..if is_full { MEMORY } else { index }]);
            kept.push((*next, total + step.0, step.1));
        }
        step
    }

    fn advance(&self, kept: &mut Vec<Kept>, x: Value, known: &[Value]) -> (i64, &'static str) {
        let is_fast = |from: Value, to: Value| {
            let rise = to.value - from.value;
            !self.allows(rise, to.minute - from.minute)
                && rate(from, to) <= 100.0 * pace(known)
                && (10 * rise <= to.value || known.len() >= 8)
        };
        let mut last = kept.len() - 1;
        let (b, total, _) = kept[last];
        if let Some(index) = self.trusted(kept, x) {
            kept.truncate(index + 1);
            (x.value - kept[index].0.value - (total - kept[index].1), "return")
        } else if self.fits(b, x) {
            (x.value - b.value, if x.value < b.value { "dip" } else { "" })
        } else if x.value >= 0 && 2 * x.value <= b.value && self.allows(x.value, x.minute - b.last_minute) {
            (x.value, "reset")
        } else if last > 0 && is_fast(kept[last - 1].0, b) && is_fast(b, x) {
            while kept[last].2 == "jump" && is_fast(kept[last - 1].0, kept[last].0) {
                last -= 1;
            }
            (x.value - kept[last].0.value, "fast")
        } else {
            (0, "jump")
        }
    }

    fn trusted(&self, kept: &[Kept], x: Value) -> Option<usize> {
        let before = kept.len().checked_sub(2)?;
        let (a, b) = (kept[before].0, kept[before + 1]);
        if self.fits(b.0, x) {
            let turns_back = x.value < b.0.value || (x.value - a.value).abs() < x.value - b.0.value;
            return (is_break(b) && self.fits(a, x) && turns_back).then_some(before);
        }
        if b.2 == "fast" && (a.value..b.0.value).contains(&x.value) {
            return Some(before);
        }
        let mut steady = 0;
        for index in (0..=before).rev() {
            steady = if is_break(kept[index + 1]) { 0 } else { steady + 1 };
            if steady == 8 {
                break;
            }
            if (index == before || steady == 0) && self.fits(kept[index].0, x) {
                return Some(index);
            }
        }
        None
    }
}
