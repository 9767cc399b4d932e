use model::DataType::Double;

use super::*;
use crate::{FoundStable, find_stable};

#[test]
fn taken_and_reserved_names_get_the_suffix_of_their_role() {
    let mut table = Table::new(Style::Points);
    for (role, written, stored) in [
        (Role::Tag, "status", "status"),
        (Role::Field, "status", "status::field"),
        (Role::Field, "status::field", "status::field::field"),
        (Role::Field, "a::tag", "a::tag::field"),
        (Role::Field, "io.read`", "io.read`"),
        (Role::Field, "_ts", "_ts::field"),
        (Role::Tag, "_ts", "_ts::tag"),
        (Role::Tag, "_value", "_value::tag"),
        (Role::Field, "_value", "_value"),
        (Role::Tag, "tbname", "tbname::tag"),
        (Role::Tag, "_rp", "_rp::tag"),
    ] {
        let position = table.request(|needed| needed.admit_scalar(role, written, &mut scalar("1"), 0));
        assert_eq!(role.of(table.schema())[position.unwrap().unwrap()].name, stored);
    }
}

#[test]
fn a_retention_policy_gets_a_tag_that_no_point_can_write() {
    let mut table = Table::with_column(Style::Points, Double);
    for (policy, position) in [("", None), ("week", Some(1)), ("month", Some(1))] {
        assert_eq!(table.request(|needed| needed.admit_retention_policy(policy)).unwrap(), position);
    }
    assert_eq!(table.schema().tags[1].name, "_rp");
    assert_eq!(table.needed().position(Role::Tag, "_rp"), None);
}

#[test]
fn only_an_old_table_takes_the_names_that_fold_to_it() {
    let template = Table::with_column(Style::Points, Double).stored.unwrap();
    let lookup = |name: &str| {
        let (_, folds_names) = [("old_x", true), ("new_x", false), ("both_x", true), ("both.x", false)]
            .into_iter()
            .find(|(known, _)| *known == name)?;
        let info = Arc::new(StableInfo { name: name.into(), ..StableInfo::clone(&template) });
        Some(FoundStable { info, folds_names })
    };
    let found =
        ["old.x", "new.x", "both.x"].map(|name| find_stable(name, &lookup).map(|it| it.info.name.clone()));
    assert_eq!(found, [Some("old_x".to_owned()), None, Some("both.x".to_owned())]);
}
