//! Compares the loops with per-row references.

use std::hint::black_box;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, Float64Array, Int64Array, StringArray};
use arrow::datatypes::Int64Type;
use arrow_schema::DataType as Arrow;
use datafusion::logical_expr::Operator;
use model::{Precision, Zone};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::like::{Like, LikeOptions};
use super::time::{Runs, floor_to_step, map_elapsed, map_shifted};
use super::{Operand, bits, compare, floats, integers, text};
use crate::calendar::{Calendar, WallClock, local};

const SPECIAL: [f64; 16] = [
    0.0,
    0.5,
    0.499_999_999_999_999_94,
    1.0,
    1.5,
    2.5,
    1e-20,
    1e20,
    4_503_599_627_370_495.5,
    4_503_599_627_370_496.0,
    4_503_599_627_370_497.0,
    9_007_199_254_740_993.0,
    5e-324,
    f64::MAX,
    f64::INFINITY,
    f64::NAN,
];

fn doubles(rng: &mut StdRng, count: usize) -> Vec<f64> {
    let random = (0..count).map(|index| match index % 4 {
        0 => f64::from_bits(rng.random()),
        1 => f64::from(rng.random_range(-100_000..100_000)) / 100.0,
        2 => rng.random_range(-1.0..1.0) * 2_f64.powi(rng.random_range(-70..70)),
        _ => f64::from(rng.random_range(-99..99)) / 2.0,
    });
    random.chain(SPECIAL).chain(SPECIAL.map(|value| -value)).collect()
}

#[track_caller]
fn assert_same(actual: f64, expected: f64, context: impl std::fmt::Debug) {
    let is_same = actual.to_bits() == expected.to_bits() || (actual.is_nan() && expected.is_nan());
    assert!(is_same, "{context:?}: {actual:e} instead of {expected:e}");
}

#[test]
fn rounding_is_exact() {
    for value in doubles(&mut StdRng::seed_from_u64(1), 40_000) {
        assert_same(floats::floor(value), value.floor(), value);
        assert_same(floats::ceil(value), value.ceil(), value);
        assert_same(floats::trunc(value), value.trunc(), value);
        assert_same(floats::round(value), value.round(), value);
        assert_same(floats::round_ties_even(value), value.round_ties_even(), value);
    }
}

#[test]
fn remainders_and_powers_are_those_of_the_c_library() {
    let all = doubles(&mut StdRng::seed_from_u64(2), 200_000);
    for exponent in [2.0, 3.0, 0.5, -1.5] {
        for (base, power) in all.iter().zip(floats::powers(&all, &[exponent])) {
            assert_same(power, base.powf(black_box(exponent)), (base, exponent));
        }
    }
    let multiples = (1..2_000).map(|n| f64::from(n * 21).next_down());
    let small: Vec<f64> =
        all.iter().copied().filter(|v| v.abs() < 4.5e15).take(9_000).chain(multiples).collect();
    for divisor in [1.0, -3.0, 7.0, 3_600.0, 4_503_599_627_370_495.0, 0.1] {
        for (value, rest) in small.iter().zip(floats::remainders(&small, &[divisor])) {
            assert_same(rest, value % divisor, (value, divisor));
        }
    }
}

#[test]
fn integer_arithmetic_declines_exactly_on_overflow() {
    let mut rng = StdRng::seed_from_u64(3);
    let mut values: Vec<i64> = (0..120).map(|shift| rng.random::<i64>() >> (shift % 64)).collect();
    values.extend([0, 1, -1, i64::MIN, i64::MAX]);
    for &a in &values {
        for &b in &values {
            let (one, by_positive) = (|value| vec![value], |value: Option<i64>| value.filter(|_| b > 0));
            assert_eq!(integers::sums(&[a], &[b]), a.checked_add(b).map(one));
            assert_eq!(integers::differences(&[a], &[b]), a.checked_sub(b).map(one));
            assert_eq!(integers::products(&[a], &[b]), a.checked_mul(b).map(one));
            assert_eq!(integers::quotients(&[a], &[b]), by_positive(a.checked_div(b)).map(one));
            assert_eq!(integers::remainders(&[a], &[b]), by_positive(a.checked_rem(b)).map(one));
        }
    }
}

#[test]
fn bitmaps_have_one_bit_for_each_value() {
    let mut rng = StdRng::seed_from_u64(4);
    for rows in [0, 1, 63, 64, 65, 200] {
        let flags: Vec<bool> = (0..rows).map(|_| rng.random()).collect();
        let wide: Vec<u64> = flags.iter().map(|flag| u64::from(*flag)).collect();
        assert!(bits::pack(&flags, |flag| flag).iter().eq(flags.iter().copied()));
        assert!(bits::pack(&wide, |value| value == 1).iter().eq(flags.iter().copied()));
    }
}

#[test]
fn comparisons_decline_only_nan() {
    let operand = |values: &[f64]| Operand::column(Arc::new(Float64Array::from(values.to_vec())) as ArrayRef);
    let equal = compare::compare(&operand(&[0.0, 1.0]), Operator::Eq, &operand(&[-0.0, 2.0])).unwrap();
    assert!(equal.values().iter().eq([true, false]));
    assert!(compare::compare(&operand(&[0.0, f64::NAN]), Operator::Eq, &operand(&[0.0, 2.0])).is_none());
    assert_eq!(Operand::null(&Arrow::Int8).valid(3).count_set_bits(), 0);
}

fn word(rng: &mut StdRng, pieces: &[&str], count_max: usize) -> String {
    (0..rng.random_range(0..=count_max)).map(|_| *pieces.choose(rng).unwrap()).collect()
}

/// LIKE by its definition.
fn is_like(text: &[u8], pattern: &[u8], options: LikeOptions) -> bool {
    let is_start = |at: &usize| options.counts_bytes || text.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let mut starts = (0..=text.len()).filter(is_start);
    match pattern {
        [] => text.is_empty(),
        [b'%', rest @ ..] => starts.any(|at| is_like(&text[at..], rest, options)),
        [b'_', rest @ ..] => starts.nth(1).is_some_and(|at| is_like(&text[at..], rest, options)),
        [b'\\', byte @ (b'%' | b'_' | b'\\'), rest @ ..] | [byte, rest @ ..] => {
            let is_equal = |own: &u8| own == byte || (options.ignores_case && own.eq_ignore_ascii_case(byte));
            text.first().is_some_and(is_equal) && is_like(&text[1..], rest, options)
        }
    }
}

#[test]
fn like_follows_its_definition() {
    let mut rng = StdRng::seed_from_u64(5);
    let mut matched = 0;
    for round in 0..1_500 {
        let letters = ["a", "A", "b", "abababab", "_", "%", "\\", "\n", "@", "`", "é", "É", "日"];
        let letters = &letters[..[4, 10, 13][round % 3]];
        let texts = StringArray::from_iter_values((0..60).map(|_| word(&mut rng, letters, 5))).slice(3, 55);
        let pattern = word(&mut rng, &[letters, &["%", "%", "%", "%", "_"]].concat(), 5);
        let options = LikeOptions { ignores_case: rng.random(), counts_bytes: rng.random() };
        let like = Like::new(&pattern, options);
        for (text, found) in texts.iter().flatten().zip(&like.match_all(&texts)) {
            let expected = is_like(text.as_bytes(), pattern.as_bytes(), options);
            assert_eq!(
                (found, like.is_match(text)),
                (expected, expected),
                "{text:?} {pattern:?} {options:?}"
            );
            matched += usize::from(expected);
        }
    }
    assert!(matched > 5_000, "{matched}");
}

#[test]
fn text_functions_read_sliced_arrays() {
    let mut rng = StdRng::seed_from_u64(6);
    for letters in [&["a", "B", " "][..], &["a", "B", "é", "日"]] {
        let texts: StringArray =
            (0..80).map(|row| (row % 7 != 0).then(|| word(&mut rng, letters, 6))).collect();
        let texts = texts.slice(5, 70);
        let each = |f: fn(&str) -> String| texts.iter().map(|text| text.map(f)).collect::<StringArray>();
        assert_eq!(
            text::map_bytes(&texts, |byte| byte.to_ascii_uppercase()).unwrap(),
            each(str::to_ascii_uppercase)
        );
        let heads = text::map_parts(&texts, |text| text::split(text, 3).0).unwrap();
        assert_eq!(heads, each(|text| text.chars().take(3).collect()));
        let counts = texts.iter().map(|text| i64::try_from(text?.chars().count()).ok());
        assert_eq!(text::character_counts(&texts), counts.collect::<Int64Array>());
        assert!(texts.iter().flatten().all(|text| text::find(text, "aB") == text.find("aB")));
    }
}

/// Times around the clock changes of 2024, in order or not.
pub(crate) fn times(rng: &mut StdRng, precision: Precision) -> Int64Array {
    let per_second = precision.ticks_per_second();
    let mut ticks =
        [1_711_846_800, 1_729_990_800, 1_712_415_600, 1_704_067_200].choose(rng).unwrap() * per_second;
    let step = [1, 60, 1_800, 400_000].choose(rng).unwrap() * per_second;
    let back = if rng.random() { step / 2 } else { 0 };
    ticks -= step * 60;
    let next = |_| {
        ticks += rng.random_range(-back..step);
        (!rng.random_ratio(1, 9)).then_some(if rng.random() { ticks } else { ticks - ticks % step })
    };
    let (values, valid): (Vec<i64>, Vec<bool>) =
        (0..300).map(next).map(|ticks| (ticks.unwrap_or(step), ticks.is_some())).unzip();
    Int64Array::new(values.into(), Some(valid.into())).slice(3, 290)
}

pub(crate) fn calendar(rng: &mut StdRng) -> Calendar {
    let zone = ["UTC", "-03:30", "Europe/Berlin", "Australia/Lord_Howe"].choose(rng).unwrap();
    let precision = *[Precision::Ms, Precision::Us, Precision::Ns].choose(rng).unwrap();
    Calendar { precision, zone: Zone::parse(zone).unwrap() }
}

#[test]
fn times_are_grouped_as_the_wall_clock_shows_them() {
    let mut rng = StdRng::seed_from_u64(7);
    for _ in 0..100 {
        let calendar @ Calendar { precision, zone } = calendar(&mut rng);
        let (times, hour) = (times(&mut rng, precision), 3_600 * precision.ticks_per_second());
        let (origin, step) = (rng.random_range(-hour..hour), rng.random_range(1..hour));
        let floors = times.values().iter().map(|ticks| ticks - (ticks - origin).rem_euclid(step));
        assert_eq!(floor_to_step(times.values(), origin, step), Some(floors.collect()));

        let in_hour = |ticks: &i64| {
            i64::try_from(WallClock::new(zone, precision).reading(*ticks)).unwrap().rem_euclid(hour)
        };
        let elapsed = map_elapsed(times.values(), calendar, hour, |_, elapsed| elapsed);
        assert_eq!(elapsed, Some(times.values().iter().map(in_hour).collect()));

        let day = |ticks| local(ticks, precision, zone).map(|time| time.date().to_epoch_days().into());
        let days = Runs::days(&times, calendar).map::<Int64Type, ()>(&mut |ticks| Ok(day(ticks))).unwrap();
        assert_eq!(days, times.iter().map(|ticks| day(ticks?)).collect::<Int64Array>());
    }
}

/// These zones changed their rules between 2019 and 2024.
#[test]
fn offsets_follow_changes_of_a_zones_rules_in_any_order() {
    let mut rng = StdRng::seed_from_u64(9);
    let ascending: Vec<i64> = (17_500..20_500).map(|day| day * 86_400_000).collect();
    let descending: Vec<i64> = ascending.iter().rev().copied().collect();
    let scattered: Vec<i64> = (0..3_000).map(|_| rng.random_range(0..4_000_000_000_000)).collect();
    for name in ["America/Ciudad_Juarez", "America/Nuuk", "America/Sao_Paulo", "Africa/Cairo"] {
        let calendar = Calendar { precision: Precision::Ms, zone: Zone::parse(name).unwrap() };
        let offset = |ticks: &i64| i64::from(calendar.zone.offset_at(ticks / 1_000)) * 1_000;
        for times in [&ascending, &descending, &scattered] {
            let offsets = map_shifted(times, calendar, |ticks, wall| wall - ticks);
            assert_eq!(offsets, Some(times.iter().map(offset).collect()), "{name}");
        }
    }
}

#[test]
fn one_day_is_one_run_and_unusual_times_are_declined() {
    let calendar = Calendar { precision: Precision::Ms, zone: Zone::parse("Europe/Berlin").unwrap() };
    let times = Int64Array::from_iter_values((0..1_000).map(|second| (1_704_067_200 + second) * 1_000));
    assert_eq!(Runs::days(&times, calendar).map_text(&mut |_, _| Some(())).len(), 1_000);
    assert_eq!(Runs::days(&times, calendar).count(), 1);
    for unusual in [-1, i64::MIN, i64::MAX] {
        assert_eq!(floor_to_step(&[5, unusual, 5], 0, 10), None);
        assert_eq!(map_elapsed(&[5, unusual, 5], calendar, 10, |_, elapsed| elapsed), None);
    }
}
