use arrow::array::ArrayRef;
use arrow::util::display::array_value_to_string;
use model::{Code, DataType};
use query::binding::{ParameterInfo, Role};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

type Format = fn(&[u8], &mut Budget) -> Result<Vec<ArrayRef>>;
type Record<'a> = (usize, &'a [u8], &'a [usize], &'a [u8]);

fn hex(text: &str) -> Vec<u8> {
    hex::decode(String::from_iter(text.split_whitespace())).unwrap()
}

fn flatten(rows: Vec<Rows>) -> Vec<ArrayRef> {
    rows.into_iter().flat_map(|rows| [rows.names, rows.tags, rows.columns]).flatten().collect()
}

fn json(body: &[u8], budget: &mut Budget) -> Result<Vec<ArrayRef>> {
    let binary =
        ParameterInfo { data_type: Some(DataType::Varbinary(8)), ..ParameterInfo::untyped(Role::Column) };
    json_values(body, &[binary], budget)
}

/// A message of each format, and its values column by column.
fn samples() -> [(Format, Vec<u8>, &'static str); 5] {
    let block = hex(include_str!("../../../../../../tests/clients/frames/raw_block.hex"));
    let values = r#"a涛𝄞, 01ff, {"k":1}, -123.45, 10000000000.0000000000, 0101000000000000000000f03f0000000000000040, dead,"#;
    [
        (raw_block, block.clone(), values),
        (
            |body, budget| table_block(body, true, budget).map(|block| block.arrays),
            [hex("02000000 0100 74"), block, vec![0; 7 * 72]].concat(),
            values,
        ),
        (
            |body, budget| by_table(body, budget).map(flatten),
            hex(include_str!("../../../../../../tests/clients/frames/node_stmt2_bind.hex")),
            "d1,d1 1,1 bj,bj 1700000000000,1700000000001 1, 1.5,2.5 a,",
        ),
        (
            |body, budget| by_parameter(body, budget).map(flatten),
            hex(include_str!("../../../../../../tests/clients/frames/java_stmt2_bind_exec.hex")),
            "d0,d1 1,1 bj,bj 1700000000000,1700000000001 7,7 1.5,1.5 abc,abc",
        ),
        (
            json,
            br#"{"args":{"columns":[["0aFF","[1, 2]"],[1.5,null],["x",{}]]}}"#.to_vec(),
            "0aff,0102 1.5, x,{}",
        ),
    ]
}

fn decode(format: Format, bytes: &[u8]) -> Result<String> {
    let arrays = format(bytes, &mut Budget { used: 0, bytes_max: 1 << 20 })?;
    let column = |array: &ArrayRef| {
        Vec::from_iter((0..array.len()).map(|row| array_value_to_string(array, row).unwrap())).join(",")
    };
    Ok(Vec::from_iter(arrays.iter().map(column)).join(" "))
}

#[test]
fn connector_messages_are_decoded() {
    for (format, bytes, expected) in samples() {
        assert_eq!(decode(format, &bytes).unwrap(), expected);
    }
}

/// `stmt2_bind` for the table `c`. Each record is a type, the NULL flags, the lengths and the values.
fn bind_one_table(tags: &[Record<'_>], columns: &[Record<'_>]) -> Result<String> {
    let number = |n: usize| u32::try_from(n).unwrap().to_le_bytes().to_vec();
    let section = |records: &[Record<'_>]| {
        let record = |&(kind, nulls, lengths, values): &Record<'_>| {
            let mut body = [number(kind), number(nulls.len()), nulls.to_vec()].concat();
            body.push(u8::from(!lengths.is_empty()));
            body.extend(lengths.iter().copied().flat_map(number));
            body.extend([number(values.len()), values.to_vec()].concat());
            [number(4 + body.len()), body].concat()
        };
        let data = Vec::from_iter(records.iter().flat_map(record));
        [number(data.len()), data].concat()
    };
    let (names, tag_data, column_data) = (b"\x02\0c\0".to_vec(), section(tags), section(columns));
    let columns_at = 32 + tag_data.len();
    let head = [columns_at + column_data.len(), 1, tags.len(), columns.len(), 28, 32, columns_at];
    let message = [vec![0xff; 4], head.map(number).concat(), names, tag_data, column_data].concat();
    decode(|body, budget| by_table(body, budget).map(flatten), &message)
}

#[test]
fn tags_may_be_repeated_for_each_row() {
    let tags: [Record<'_>; 4] = [
        (2, &[0, 0], &[], &[7, 8]),
        (8, &[0, 0], &[2, 3], b"abcde"),
        (2, &[1, 0], &[], &[0, 8]),
        (8, &[0], &[1], b"x"),
    ];
    assert_eq!(bind_one_table(&tags, &[(2, &[0, 0], &[], &[1, 2])]).unwrap(), "c,c 7,7 ab,ab , x,x 1,2");
    let error = bind_one_table(&tags, &[(2, &[0], &[], &[1])]).unwrap_err();
    assert_eq!(error.message(), "bind data length error: a column has 2 values instead of 1");
}

#[test]
fn repeated_offsets_count_against_the_budget() {
    // 256 rows that all point at one value of 32 KiB.
    let head = hex("01000000 00000000 00010000 01000000 00000000 0000000000000000 08 00000000 02800000");
    let block = [head, vec![0; 256 * 4], hex("0080"), vec![b'x'; 32 << 10]].concat();
    assert_eq!(decode(raw_block, &block).unwrap_err().code(), Code::RequestTooLarge);
}

#[test]
fn fuzz_bind_data() {
    let samples = samples();
    let mut rng = StdRng::seed_from_u64(1);
    for case in 0..std::env::var("FUZZ_CASES").map_or(10_000, |cases| cases.parse().unwrap()) {
        let (format, mut bytes, _) = samples.choose(&mut rng).unwrap().clone();
        for _ in 0..rng.random_range(1..4) {
            let at = rng.random_range(0..bytes.len());
            match rng.random_range(0..8) {
                0 => bytes.truncate(at + 1),
                1..4 => bytes[at] = rng.random(),
                _ => bytes[at] = rng.random_range(0..22),
            }
        }
        assert_ne!(decode(format, &bytes).map_err(|error| error.code()), Err(Code::Internal), "case={case}");
    }
}
