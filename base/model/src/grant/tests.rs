use super::*;

fn compare(tag: &str, comparison: Comparison, value: Constant) -> TagCondition {
    TagCondition::Compare { operand: Operand::Tag(tag.into()), comparison, value }
}

fn schema(tag: DataType) -> TableSchema {
    TableSchema::new(vec![("ts".into(), DataType::Timestamp)], vec![("t".into(), tag)])
}

#[test]
fn null_missing_and_unreadable_tags_match_no_comparison() {
    use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let text = || Value::Text("1".into());
    for (name, data_type, tags) in [
        ("t", DataType::Varchar(8), vec![Value::Null]),
        ("t", DataType::Int, vec![]),
        ("other", DataType::Varchar(8), vec![text()]),
        ("ts", DataType::Varchar(8), vec![text()]),
        ("t", DataType::Json, vec![text()]),
        ("t", DataType::Double, vec![Value::Double(1.0)]),
        ("t", DataType::Timestamp, vec![Value::Timestamp(1)]),
    ] {
        for comparison in [Eq, NotEq, Lt, LtEq, Gt, GtEq] {
            for value in [Constant::Text("1".into()), Constant::Int(1), Constant::Bool(true)] {
                let condition = compare(name, comparison, value);
                assert!(!condition.matches(&schema(data_type), "d1", &tags), "{condition} on {tags:?}");
            }
        }
    }
}

#[test]
fn current_user_is_compared_exactly_with_the_tag_as_text() {
    let own = compare("t", Comparison::Eq, Constant::CurrentUser);
    for (user, data_type, tag, expected) in [
        ("Ann", DataType::NChar(8), Value::Text("Ann".into()), true),
        ("ann", DataType::NChar(8), Value::Text("Ann".into()), false),
        ("42", DataType::Int, Value::Int(42), true),
        ("042", DataType::Int, Value::Int(42), false),
        ("ann", DataType::Int, Value::Int(0), false),
    ] {
        let (schema, tags) = (schema(data_type), [tag]);
        assert_eq!(own.for_user(user).matches(&schema, "d1", &tags), expected, "{user} {tags:?}");
        assert!(!own.matches(&schema, "d1", &tags));
    }
}

#[test]
fn integers_are_compared_by_value_whatever_their_sign() {
    let is_above = |value, tag| {
        compare("t", Comparison::Gt, value).matches(&schema(DataType::UBigInt), "d1", &[Value::UInt(tag)])
    };
    assert!(is_above(Constant::Int(-1), u64::MAX));
    assert!(is_above(Constant::Int(9), 10));
    assert!(!is_above(Constant::UInt(u64::MAX), u64::MAX));
    assert!(!is_above(Constant::Text("1".into()), 2));
}

#[test]
fn like_follows_its_definition_for_all_short_texts() {
    fn defined(text: &[char], pattern: &[char]) -> bool {
        match pattern {
            [] => text.is_empty(),
            ['%', rest @ ..] => (0..=text.len()).any(|skipped| defined(&text[skipped..], rest)),
            ['_', rest @ ..] => !text.is_empty() && defined(&text[1..], rest),
            ['\\', c @ ('%' | '_' | '\\'), rest @ ..] | [c, rest @ ..] => {
                text.first() == Some(c) && defined(&text[1..], rest)
            }
        }
    }
    let mut words = vec![Vec::new()];
    for at in 0..156 {
        let longer = ['a', 'é', '%', '_', '\\'].map(|c| [words[at].as_slice(), &[c]].concat());
        words.extend(longer);
    }
    for pattern in &words {
        for text in &words[..156] {
            let found = is_like(&String::from_iter(text), &String::from_iter(pattern));
            assert_eq!(found, defined(text, pattern), "{text:?} LIKE {pattern:?}");
        }
    }
    assert!(!is_like("A", "a"));
}

#[test]
fn a_grant_on_all_super_tables_needs_the_tags_of_one_alternative() {
    let terms =
        vec![compare("t", Comparison::Eq, Constant::Int(1)), compare("u", Comparison::Eq, Constant::Int(1))];
    let (any, all) = (TagCondition::Or { terms: terms.clone() }, TagCondition::And { terms });
    assert!(any.can_match(&schema(DataType::Int)));
    assert!(!any.can_match(&schema(DataType::Double)));
    assert!(!all.can_match(&schema(DataType::Int)));
}
