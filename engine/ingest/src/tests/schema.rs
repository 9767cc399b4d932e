use model::Code;
use model::DataType::{BigInt, Double, Int, NChar, Varchar};
use model::limits::{COLUMNS_MAX, ROW_BYTES_MAX, TAGS_MAX};

use super::*;

fn add(needed: &mut NeededSchema, role: Role, name: &str, value: &str) -> Result<Option<usize>> {
    needed.admit_scalar(role, name, &mut scalar(value), 0)
}

fn text(length: usize) -> String {
    format!("\"{}\"", "x".repeat(length))
}

#[test]
fn a_point_that_is_rolled_back_leaves_nothing() {
    let table = Table::with_column(Style::Points, Int);
    let mut needed = table.needed();
    add(&mut needed, Role::Field, "v", "9007199254740993i").unwrap();
    add(&mut needed, Role::Field, "w", "1").unwrap();
    add(&mut needed, Role::Tag, "t", "\"a\"").unwrap();
    needed.roll_back();
    assert!(!needed.is_changed() && needed.schema() == table.schema());
    assert_eq!(needed.position(Role::Field, "w"), None);
    add(&mut needed, Role::Field, "v", "1.5").unwrap();
    let widened = NeededColumn { replaces: Some(Int), ..NeededColumn::new("v", Double) };
    assert_eq!(table.changes(&needed).unwrap().columns, [widened]);
}

#[test]
fn columns_and_tags_are_counted_and_come_in_one_change() {
    let mut table = Table::with_column(Style::Points, Int);
    let codes = table.request(|needed| {
        [(Role::Field, COLUMNS_MAX - 2), (Role::Tag, TAGS_MAX - 1)].map(|(role, room)| {
            for number in 0..room {
                add(needed, role, &format!("{role:?}{number}"), "1").unwrap();
                needed.commit();
            }
            add(needed, role, "more", "1").unwrap_err().code()
        })
    });
    assert_eq!((codes, table.schema_changes), ([Code::TooManyColumns, Code::TagCount], 1));
}

#[test]
fn limits_count_what_a_point_holds() {
    let mut needed = Table::new(Style::Points).needed();
    for (role, length, fitting, code) in
        [(Role::Field, 60_000, 17, Code::RowTooLong), (Role::Tag, 16_000, 4, Code::TagsTooLong)]
    {
        let (name, long) = (|number: usize| format!("{role:?}{number}"), text(length));
        for number in 0..=fitting {
            add(&mut needed, role, &name(number), &long).unwrap();
            needed.commit();
        }
        // With the right guess, which takes the fast path.
        let mut add = |number: usize| {
            let guess = number + usize::from(role == Role::Field);
            needed.admit_scalar(role, &name(number), &mut scalar(&long), guess)
        };
        assert!((0..fitting).all(|number| add(number).is_ok()));
        assert_eq!(add(fitting).unwrap_err().code(), code);
        needed.roll_back();
    }
    // As in the vnode, the timestamp counts too.
    (0..16).for_each(|number| drop(add(&mut needed, Role::Field, &format!("Field{number}"), &text(65_000))));
    let room = ROW_BYTES_MAX - 8 - 16 * 65_000;
    add(&mut needed, Role::Field, "last", &text(room + 1)).unwrap_err();
    add(&mut needed, Role::Field, "last", &text(room)).unwrap();
    needed.roll_back();
    assert_eq!(add(&mut needed, Role::Field, "v", &text(65_518)).unwrap_err().code(), Code::ValueTooLong);
    assert_eq!(
        add(&mut needed, Role::Field, &"n".repeat(513), "1").unwrap_err().code(),
        Code::InvalidIdentifier
    );
}

#[test]
fn growing_text_needs_few_changes() {
    for (style, data_type, longest) in
        [(Style::Points, Varchar(1), 65_517), (Style::Messages, NChar(1), 16_379)]
    {
        let mut table = Table::with_column(style, data_type);
        for length in (1_000..3_000).step_by(50).chain([longest]) {
            table.write_typed(&[scalar(&text(length))]).remove(0).unwrap();
        }
        assert_eq!((table.schema_changes, usize::from(table.type_of("v").unwrap().length())), (6, longest));
    }
}

#[test]
fn keys_and_tags_keep_their_types() {
    let mut table = Table::with_column(Style::Messages, Int);
    let mut schema = table.schema().clone();
    schema.columns[1].is_key = true;
    table.set_schema(schema);
    let mut needed = table.needed();
    for (role, name, value) in
        [(Role::Field, "v", "1.5"), (Role::Field, "v", "\"nan\""), (Role::Tag, "k", "1.5")]
    {
        needed.admit(role, name, &datum(value), 0, &table.reading).unwrap_err();
    }
    assert!(!needed.is_changed());
}

#[test]
fn a_refused_widening_asks_for_no_change_until_it_is_forgotten() {
    let mut table = Table::with_column(Style::Points, BigInt);
    table.write_typed(&[scalar("9007199254740993i")]).remove(0).unwrap();
    // First the row may still be on its way. Later the engine finds it.
    for is_stored in [false, true] {
        if is_stored {
            table.write_typed(&[scalar("1.5")]).remove(0).unwrap_err();
        }
        let mut needed = table.needed();
        let error = add(&mut needed, Role::Field, "v", "1.5").unwrap_err();
        assert!(
            error.message().contains("2^53") && error.help().contains("MODIFY COLUMN `v` VARCHAR"),
            "{error}"
        );
        assert!(!needed.is_changed());
    }
    table.cells.clear();
    table.write_typed(&[scalar("1.5")]).remove(0).unwrap();
    assert_eq!(table.type_of("v"), Some(Double));
}

#[test]
fn changes_leave_out_what_another_writer_has_done() {
    let changes_after = |role, name: &str, value: &str| {
        let mut table = Table::with_column(Style::Points, Int);
        let mut needed = table.needed();
        for (name, value) in [("v", "1.5"), ("a", "1"), ("b", "\"four\"")] {
            add(&mut needed, Role::Field, name, value).unwrap();
        }
        table.request(|other| add(other, role, name, value)).unwrap();
        let names = table.changes(&needed)?.columns.into_iter().map(|column| column.name);
        Some(Vec::from_iter(names).join(" "))
    };
    assert_eq!(changes_after(Role::Field, "c", "1").unwrap(), "v a b");
    assert_eq!(changes_after(Role::Field, "v", "2.5").unwrap(), "a b");
    assert_eq!(changes_after(Role::Field, "b", "\"x\"").unwrap(), "v a b");
    assert_eq!(changes_after(Role::Field, "b", "\"longer\"").unwrap(), "v a");
    for (role, name, value) in
        [(Role::Field, "a", "1i"), (Role::Tag, "a", "1"), (Role::Field, "v", "5000000000i")]
    {
        assert_eq!(changes_after(role, name, value), None, "{name}={value}");
    }
}
