use model::parse_timestamp;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::value_axis::ValueAxis;
use super::*;

const ZONES: [&str; 5] =
    ["UTC", "Europe/Berlin", "Asia/Kathmandu", "America/Sao_Paulo", "Australia/Lord_Howe"];

fn time_labels_of(first: &str, last: &str, zone: &str, parts: u8) -> String {
    let (precision, zone) = (Precision::Ns, Zone::parse(zone).unwrap());
    let [first, last] = [first, last].map(|text| parse_timestamp(text, precision, zone).unwrap());
    let labels = TimeAxis { first, last, precision, zone }.labels(parts).into_iter();
    let texts =
        labels.map(|label| label.text + &label.context.map_or(String::new(), |text| format!(" ({text})")));
    texts.collect::<Vec<_>>().join(", ")
}

fn line(name: &str, points: &[(i64, f64)]) -> Series {
    Series { name: name.to_owned(), points: points.to_vec() }
}

#[test]
fn time_labels_are_round_from_nanoseconds_to_years() {
    let start = "2025-12-31 23:59:58";
    for (last, expected) in [
        ("2025-12-31 23:59:58.000000002", "000 ns (23:59:58.000000), 001 ns, 002 ns"),
        ("2025-12-31 23:59:58.00013", ".000000 (23:59:58), .000050, .000100"),
        ("2025-12-31 23:59:59.2", ".000 (23:59:58), .500, .000 (23:59:59)"),
        ("2026-01-01 00:00:03", "23:59:58, 00:00:00 (2026-01-01), 00:00:02"),
        ("2026-01-01 00:40", "00:00 (2026-01-01), 00:15, 00:30"),
        ("2026-01-21", "Jan 5 (2026), Jan 12, Jan 19"),
        ("2026-11-01", "Jan (2026), Apr, Jul, Oct"),
        ("2041-01-01", "2030, 2035, 2040"),
    ] {
        assert_eq!(time_labels_of(start, last, "Asia/Kathmandu", 4), expected);
    }
}

#[test]
fn time_labels_follow_clock_changes() {
    let berlin = |first, last| time_labels_of(first, last, "Europe/Berlin", 4);
    assert_eq!(berlin("2026-03-29 00:00", "2026-03-29 04:00"), "00:00 (2026-03-29), 01:00, 03:00, 04:00");
    assert_eq!(berlin("2026-10-25 01:00", "2026-10-25 03:00"), "01:00 (2026-10-25), 02:00, 02:00, 03:00");
    assert_eq!(berlin("2026-10-25 00:00", "2026-10-25 19:00"), "00:00 (2026-10-25), 06:00, 12:00, 18:00");
    // This day had no midnight.
    assert_eq!(
        time_labels_of("2018-11-03", "2018-11-06", "America/Sao_Paulo", 4),
        "Nov 3 (2018), Nov 4, Nov 5, Nov 6"
    );
}

#[test]
fn value_labels_are_round_and_compact() {
    let labels = |values: &[f64], unit, from_zero| {
        ValueAxis::new(values, unit, from_zero, Size::Half).labels().join(" | ")
    };
    assert_eq!(labels(&[0.0], Unit::Plain, true), "1 | 0");
    assert_eq!(labels(&[2.0], Unit::Plain, true), "2 | 1 | 0");
    assert_eq!(labels(&[-0.25, 0.3], Unit::Plain, false), "0.4 | 0.2 | 0 | -0.2 | -0.4");
    assert_eq!(labels(&[1_400.0], Unit::PerSecond, true), "1.5k/s | 1.0k/s | 0.5k/s | 0");
    assert_eq!(labels(&[1_000_001.0, 1_000_002.0], Unit::Plain, false), "1,000,002 | 1,000,001");
    assert_eq!(labels(&[1.4e9], Unit::Bytes, true), "1.5 GiB | 1.0 GiB | 0.5 GiB | 0");
    assert_eq!(labels(&[1.2e20], Unit::Plain, true), "1.5e20 | 1.0e20 | 5e19 | 0");
}

#[test]
fn tooltips_have_every_digit_of_plain_numbers() {
    let exact = |value, unit| ValueAxis::new(&[], unit, true, Size::Half).exact(value);
    assert_eq!(exact(-123_456.789_012, Unit::Plain), "-123,456.789012");
    assert_eq!(exact(f64::from(10.3_f32), Unit::Plain), "10.3");
    assert_eq!(exact(1_234_567.125, Unit::Plain), "1,234,567.125");
    assert_eq!(exact(1e308, Unit::Plain), "1e308");
    assert_eq!(exact(1_000.0 / 3.0, Unit::PerSecond), "333.33/s");
    assert_eq!(exact(1_536.0, Unit::Bytes), "1.5 KiB");
}

#[test]
fn a_gap_splits_the_line_and_a_lone_point_is_a_dot() {
    let value = |ticks| if ticks == 20 || ticks == 22 { f64::NAN } else { 1.0 };
    let series = [line("a", &(0..40).map(|ticks| (ticks, value(ticks))).collect::<Vec<_>>())];
    let markup = Chart::new("", &series, Zone::UTC).to_html().into_string();
    assert_eq!((markup.matches("<polygon").count(), markup.matches("<circle").count()), (2, 1));
}

#[test]
fn names_stay_text_and_surplus_series_are_counted() {
    let series = vec![line("\"><img src=x>", &[(0, 1.0)]); SERIES_MAX + 1];
    let markup = Chart::new("<img>", &series, Zone::UTC).to_html().into_string();
    assert!(!markup.contains("<img"));
    assert_eq!(markup.matches("chart-series").count(), SERIES_MAX);
    assert!(markup.contains("Showing 12 of 13 series"));
}

#[test]
fn downsampling_keeps_a_spike_and_a_wide_gap() {
    let value = |ticks| match ticks {
        77_777 => 9.0,
        _ if ticks % 3 == 0 || (20_000..30_000).contains(&ticks) => f64::NAN,
        _ => 1.0,
    };
    let series = [line("a", &(0..100_000).map(|ticks| (ticks, value(ticks))).collect::<Vec<_>>())];
    let plot = Plot::new(&Chart::new("", &series, Zone::UTC));
    assert!(plot.times().contains(&77_777) && plot.times().len() <= 4 * Size::Half.buckets());
    assert_eq!(plot.runs(&plot.traces[0]).len(), 2);
}

fn any_ticks() -> impl Strategy<Value = i64> {
    let scaled = (any::<i64>(), 0..64).prop_map(|(ticks, shift)| ticks >> shift);
    prop_oneof![4 => scaled, 1 => Just(i64::MIN), 1 => Just(i64::MAX)]
}

fn any_value() -> impl Strategy<Value = f64> {
    let special = [0.0, 1.0, 1.0 + f64::EPSILON, 5e-324, f64::MAX, f64::MIN, f64::INFINITY, f64::NAN];
    prop_oneof![any::<f64>(), -1e4..1e4, prop::sample::select(special.to_vec())]
}

fn any_clock() -> impl Strategy<Value = (Precision, Zone)> {
    let precisions = prop::sample::select(vec![Precision::Ms, Precision::Us, Precision::Ns]);
    (precisions, prop::sample::select(ZONES.map(|name| Zone::parse(name).unwrap()).to_vec()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, rng_seed: RngSeed::Fixed(22), ..ProptestConfig::default() })]

    #[test]
    fn any_data_is_drawn_inside_the_chart(
        mut points in prop::collection::vec((any_ticks(), any_value()), 0..5),
        range in prop::option::of((any_ticks(), any_ticks())),
        (precision, zone) in any_clock(),
        unit in prop::sample::select(vec![Unit::Plain, Unit::Bytes, Unit::PerSecond]),
        from_zero: bool,
        size in prop::sample::select(vec![Size::Half, Size::Large]),
    ) {
        points.sort_by_key(|point| point.0);
        let series = [line("a", &points)];
        let chart = Chart { precision, range, unit, from_zero, size, ..Chart::new("", &series, zone) };
        let plot = Plot::new(&chart);
        for (x, y) in plot.runs(&plot.traces[0]).concat() {
            prop_assert!((0.0..=1.0).contains(&x) && (0.0..=1.0).contains(&y));
        }
        let labels = plot.value.labels();
        prop_assert!(labels.is_sorted_by(|a, b| a != b) && labels.iter().all(|text| text.len() < 28), "{labels:?}");
        let markup = chart.to_html().into_string() + &sparklines([points]).remove(0).into_string();
        prop_assert!(["NaN", "inf", "style"].iter().all(|word| !markup.contains(word)), "{markup}");
    }

    #[test]
    fn time_labels_exist_and_keep_their_distance(
        first in any_ticks(),
        span in any_ticks(),
        (precision, zone) in any_clock(),
    ) {
        let last = first.saturating_add(span.saturating_abs());
        prop_assume!(first < last);
        let axis = TimeAxis { first, last, precision, zone };
        for (_, parts) in DENSITIES {
            let places: Vec<f64> = axis.labels(parts).iter().map(|label| axis.position(label.ticks)).collect();
            prop_assert!(!places.is_empty() && places.iter().all(|place| *place <= 1.0));
            prop_assert!(places.is_sorted_by(|a, b| b - a > 0.74 / f64::from(parts)), "{places:?}");
        }
    }

    #[test]
    fn downsampling_keeps_the_extremes_in_any_order(
        points in prop::collection::vec((-99..99_i64, -1e3..1e3_f64), 1..200),
        buckets in 0..9_usize,
    ) {
        let downsample = |points: &mut dyn Iterator<Item = &(i64, f64)>| {
            let mut downsampler = Downsampler::new(-99, 99, buckets);
            points.for_each(|&(ticks, value)| downsampler.push(ticks, value));
            downsampler.finish()
        };
        let kept = downsample(&mut points.iter());
        prop_assert_eq!(&kept, &downsample(&mut points.iter().rev()));
        prop_assert!(kept.is_sorted() && kept.len() <= 4 * buckets.max(1));
        for pick in [f64::min, f64::max] {
            let extreme = |points: &[(i64, f64)]| points.iter().map(|point| point.1).reduce(pick);
            prop_assert_eq!(extreme(&kept), extreme(&points));
        }
    }
}

#[test]
fn sparklines_share_a_scale() {
    let peak = |value| vec![(0, 0.0), (1_000, value)];
    let lines = Vec::from_iter(sparklines([peak(10.0), peak(1_000.0)]).into_iter().map(String::from));
    assert!(lines[0].contains(r#"cy="99.00%""#));
    assert!(lines[1].contains(r#"cy="0.00%""#));
    assert!(sparklines([peak(10.0)]).remove(0).into_string().contains(r#"cy="90.00%""#));
}

#[test]
fn fixed_decimals_round_a_half_up_and_have_no_negative_zero() {
    let texts = [(1.005, 2), (-2.5, 0), (-0.004, 2), (1_234.5, 3), (1e300, 2)]
        .map(|(value, decimals)| fixed(value, decimals));
    assert_eq!(texts, ["1.01", "-3", "0.00", "1,234.500", "1e300"]);
}
