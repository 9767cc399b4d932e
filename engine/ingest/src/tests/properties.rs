//! What must hold for any names and values, in any order. Each case prints its seed.

use std::collections::BTreeMap;

use model::DataType::{BigInt, Bool, Double, Int, NChar, TinyInt, UBigInt, UInt, Varchar};
use model::DecimalText;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::{stored_column, written_name};

fn seeds(count: u64) -> impl Iterator<Item = (u64, StdRng)> {
    (0..count).map(|seed| (seed, StdRng::seed_from_u64(seed)))
}

#[test]
fn no_two_names_share_a_column_and_each_reads_back() {
    const STEMS: [&str; 11] =
        ["a", "A", "a.b", "a_b", "_ts", "ts", "_value", "_rp", "tbname", "_tag_null", "_column_null"];
    for (seed, mut random) in seeds(40) {
        let mut table = Table::new(if random.random() { Style::Points } else { Style::Messages });
        let (reading, mut owners, mut columns) = (table.reading, BTreeMap::new(), BTreeMap::new());
        for _ in 0..150 {
            let mut name = (*STEMS.choose(&mut random).unwrap()).to_owned();
            while random.random_bool(0.4) {
                name.push_str(["::tag", "::field"].choose(&mut random).unwrap());
            }
            let role = if random.random() { Role::Field } else { Role::Tag };
            // The column that is called so is the most misleading guess.
            let namesake =
                table.stored.as_ref().and_then(|it| role.of(&it.schema).iter().position(|c| c.name == name));
            let admitted = table
                .request(|needed| needed.admit(role, &name, &datum("true"), namesake.unwrap_or(0), &reading));
            let Ok(Admitted::Stored { position, .. }) = admitted else {
                panic!("seed={seed} {name}: {admitted:?}")
            };
            let (column, written) = (&role.of(table.schema())[position], (role == Role::Tag, name.clone()));
            assert_eq!(written_name(role, &column.name), name, "seed={seed}");
            assert_eq!(stored_column(table.schema(), role, &name), Some(column), "seed={seed}");
            assert_eq!(*owners.entry(column.name.clone()).or_insert(written.clone()), written, "seed={seed}");
            assert_eq!(*columns.entry(written).or_insert(column.id), column.id, "seed={seed}");
            if random.random_bool(0.05) {
                let tag = table.request(|needed| needed.admit_retention_policy("week")).unwrap().unwrap();
                assert!(!owners.contains_key(&table.schema().tags[tag].name), "seed={seed}");
            }
        }
    }
}

/// An integer near a power of two, where types end.
fn edge_integer(random: &mut StdRng) -> i128 {
    let bits = *[0, 7, 8, 24, 31, 32, 53, 60, 63, 64, 70].choose(random).unwrap();
    let integer = (1_i128 << bits) + random.random_range(-2..=2);
    if random.random_bool(0.3) { -integer } else { integer }
}

/// The exact number that a stored value reads as, in thousandths.
fn thousandths(value: &Value) -> Option<i128> {
    let text = match value {
        Value::Double(float) => format!("{float:.3}"),
        _ => value.to_string(),
    };
    DecimalText::parse(&text)?.truncate(3).map(|number| number.unscaled)
}

fn random_table(random: &mut StdRng, style: Style) -> Table {
    let types = [TinyInt, Int, UInt, BigInt, UBigInt, Double, Bool, Varchar(1), NChar(4)];
    let mut table = match random.random() {
        true => Table::with_column(style, *types.choose(random).unwrap()),
        false => Table::new(style),
    };
    table.reading.integers_as_bigint = random.random();
    table
}

/// Checks that `value` is what was `sent`, and that no widening has rounded an earlier one.
fn assert_kept(table: &Table, sent: &str, value: &Value, seed: u64) {
    let is_kept = match value {
        Value::Null => ["nan", ""].contains(&sent),
        Value::Text(_) | Value::Bool(_) => value.to_string() == sent,
        _ => thousandths(value) == thousandths(&Value::Text(sent.into())),
    };
    assert!(is_kept, "seed={seed} sent={sent} stored={value:?}");
    assert!(
        table.type_of("v") != Some(Double) || !table.cells.iter().any(|(_, it)| is_large(it)),
        "seed={seed}"
    );
}

#[test]
fn no_loose_value_changes_or_vanishes_without_a_rejection() {
    for (seed, mut random) in seeds(300) {
        let mut table = random_table(&mut random, Style::Messages);
        for _ in 0..6 {
            let sent = [(); 3].map(|()| {
                let number = match random.random() {
                    true => edge_integer(&mut random).to_string(),
                    false => format!(
                        "{}.{}",
                        random.random_range(-9..300),
                        ["0", "5", "50"][random.random_range(0..3)]
                    ),
                };
                match random.random_range(0..8) {
                    0..4 => number,
                    4 => format!("~{number}"),
                    5 | 6 => format!("\"{number}\""),
                    _ => (*["\"nan\"", "\"\"", "\"007\"", "\"12e3\"", "\"off\"", "true"]
                        .choose(&mut random)
                        .unwrap())
                    .into(),
                }
            });
            for (sent, result) in sent.iter().zip(table.write(&sent.each_ref().map(|text| datum(text)))) {
                let bare = sent.trim_matches(['"', '~']);
                match result {
                    Ok(Admitted::Stored { value, .. }) => {
                        assert_kept(&table, bare, &value, seed);
                        let keeps_spelling = value.is_null()
                            || !sent.starts_with('"')
                            || !bare.contains(['.', 'e'])
                            || (bare.contains('.') && bare.ends_with('0'));
                        assert!(
                            keeps_spelling || shown(&value).trim_matches('"') == bare,
                            "seed={seed} {sent}"
                        );
                    }
                    Ok(Admitted::Respelled { value, .. }) => assert_kept(&table, bare, &value, seed),
                    Ok(Admitted::MissingMarker) => {
                        assert!(datum(sent).is_missing_marker(), "seed={seed} {sent}");
                    }
                    Ok(Admitted::Dropped) => panic!("seed={seed} dropped {sent}"),
                    Err(error) => assert!(!error.help().is_empty(), "seed={seed} {error}"),
                }
            }
        }
    }
}

#[test]
fn no_typed_value_changes_or_vanishes_without_a_rejection() {
    for (seed, mut random) in seeds(300) {
        let mut table = random_table(&mut random, Style::Points);
        for _ in 0..6 {
            let sent = [(); 3].map(|()| match (random.random_range(0..8), edge_integer(&mut random)) {
                (0..3, integer) if i64::try_from(integer).is_ok() => (integer.to_string(), "i"),
                (0..5, integer) if u64::try_from(integer).is_ok() => (integer.to_string(), "u"),
                (5, _) => (random.random::<i8>().to_string(), "i8"),
                (6, _) => ((*["\"nan\"", "\"12\"", "true"].choose(&mut random).unwrap()).to_owned(), ""),
                _ => (
                    (f64::from(random.random_range(-9..900)) / 2.0).to_string(),
                    ["", "f32"][random.random_range(0..2)],
                ),
            });
            let tokens = sent.each_ref().map(|(text, suffix)| format!("{text}{suffix}"));
            for ((sent, _), result) in
                sent.iter().zip(table.write_typed(&tokens.each_ref().map(|text| scalar(text))))
            {
                match result {
                    Ok(Some(value)) => assert_kept(&table, sent.trim_matches('"'), &value, seed),
                    Ok(None) => assert_eq!(sent, "\"nan\"", "seed={seed}"),
                    Err(error) => assert!(!error.help().is_empty(), "seed={seed} {error}"),
                }
            }
        }
    }
}

#[test]
fn the_order_of_arrival_loses_no_number() {
    let mut loose =
        ["\"nan\"", "~unavailable", "\"\"", "3", "-300", "5000000000", "\"26\"", "~21.50", "0.25"];
    let mut typed = ["\"nan\"", "\"unknown\"", "3i8", "-300i", "5000000000i", "26", "21.5", "0.25"];
    let expected = [-300_000, 250, 3_000, 21_500, 26_000, 5_000_000_000_000];
    for (seed, mut random) in seeds(200) {
        let (mut messages, mut points) = (Table::new(Style::Messages), Table::new(Style::Points));
        messages.reading.integers_as_bigint = random.random();
        loose.shuffle(&mut random);
        typed.shuffle(&mut random);
        let size = random.random_range(1..=loose.len());
        for request in loose.map(datum).chunks(size) {
            messages.write(request);
        }
        for request in typed.map(scalar).chunks(size) {
            points.write_typed(request);
        }
        for table in [messages, points] {
            let mut stored = Vec::from_iter(table.cells.iter().filter_map(|(_, value)| thousandths(value)));
            stored.sort_unstable();
            assert_eq!((table.type_of("v"), &stored[..]), (Some(Double), &expected[..]), "seed={seed}");
        }
    }
}
