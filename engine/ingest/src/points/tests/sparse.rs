//! Cost follows what the points hold, not the width of their super table.

use super::*;

fn one_field_each(count: usize) -> String {
    (0..count).map(|n| format!("m f{n}=1 {}\n", n + 1)).collect()
}

#[test]
fn a_row_has_cells_only_for_its_fields() {
    let mut database = Database::new();
    let written = database.write(one_field_each(4_000));
    assert_eq!(written.blocks.iter().map(|block| block.columns.len() * block.rows()).sum::<usize>(), 8_000);
    let mut chunk = database.chunk();
    LINE.decoder(one_field_each(4_000).into()).read(Cursor::default(), &mut chunk).unwrap();
    let arrays = written.blocks.iter().flat_map(|block| &block.columns);
    let array_bytes: usize = arrays.map(|(_, values)| values.get_array_memory_size()).sum();
    assert!((array_bytes..4 << 20).contains(&chunk.bytes()), "{array_bytes} {}", chunk.bytes());
}

#[test]
fn fields_past_the_limit_are_rejected_and_fill_the_chunk() {
    let mut database = Database::new();
    database.write(one_field_each(4_095));
    database.bytes_max = 1 << 20;
    let written = database.write("m other=1\n".repeat(5_000));
    assert!(written.errors.iter().all(|error| error.message().contains("columns_max=4096")));
    assert_eq!((written.errors.len(), written.chunks > 1), (5_000, true));
}

#[test]
fn a_new_series_carries_only_its_tags() {
    let text: String = (0..512).map(|n| format!("m,a{n}=x,b{n}=y v=1\n")).collect();
    let written = write(text);
    assert_eq!(written.stables[0].schema.tags.len(), 1_024);
    let tables = written.blocks.iter().flat_map(|block| &block.runs).map(|run| &run.table);
    assert_eq!(tables.map(|table| table.create_tags.as_ref().unwrap().len()).sum::<usize>(), 1_024);
    assert_eq!(written.rows()[511], "m|a511:x|b511:y|_ts:99|v:1.0");
}

#[test]
fn wide_rows_get_larger_chunks() {
    let fields: Vec<_> = (0..500).map(|n| format!("f{n}=1")).collect();
    let text: String = (1..=300).map(|time| format!("m {} {time}\n", fields.join(","))).collect();
    assert_eq!(write_as(LINE, text.as_bytes(), 1 << 20).unwrap().chunks, 1);
}

#[test]
fn merged_points_do_not_exceed_the_limit_of_a_row() {
    let text: String = (0..20).map(|n| format!("m s{n}=\"{}\" 1\n", "x".repeat(60_000))).collect();
    let written = write(text);
    assert_eq!(written.blocks.iter().map(|block| block.columns.len() - 1).collect::<Vec<_>>(), [17, 3]);
}
