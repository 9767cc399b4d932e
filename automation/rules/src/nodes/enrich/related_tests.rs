//! The nodes that follow a relation.

use model::rules::{Call, Reply, Scope};
use serde_json::{Value, json};

use crate::nodes::common::testing::{node, point, table};
use crate::testing::{TestServices, device, message};

/// `d1` is in `hall` and belongs to `acme`. It has set a client attribute that looks like a relation.
fn plant() -> TestServices {
    TestServices::answering(|call| {
        Ok(match call {
            Call::Device { name, .. } if name == "d1" => table(
                "d1",
                &[
                    (Scope::Client, "from_Manages", "\"hall\""),
                    (Scope::Server, "to_Contains", "\"hall\""),
                    (Scope::Server, "from_Uses", "\"gone\""),
                    (Scope::Server, "customer", "\"acme\""),
                ],
            ),
            Call::Device { name, .. } if name == "hall" => table("hall", &[(Scope::Server, "max", "25")]),
            Call::Device { name, .. } if name == "acme" => {
                table("acme", &[(Scope::Server, "email", "\"a@b\"")])
            }
            Call::Latest { originator, .. } if originator.name == "hall" => {
                Reply::Points(vec![point("t", 7, "21.5")])
            }
            _ => Reply::Device(None),
        })
    })
}

fn query(direction: &str, kind: &str) -> Value {
    json!({"direction": direction, "maxLevel": 1, "filters": [{"relationType": kind, "entityTypes": ["ASSET"]}]})
}

#[tokio::test]
async fn a_relation_is_a_server_attribute_for_each_direction_and_type() {
    let change = |query: Value| {
        node("change originator", json!({"originatorSource": "RELATED", "relationsQuery": query}))
    };
    for query in [query("TO", "Contains"), query("TO", ""), json!({"direction": "TO", "filters": []})] {
        assert_eq!(change(query).next(message("{}"), &plant()).await.1.originator, device("hall"));
    }
    for (direction, kind, error) in [
        ("FROM", "Contains", "tag=ss_from_Contains"),
        ("FROM", "Manages", "no related"),
        ("FROM", "Uses", "table=gone"),
    ] {
        change(query(direction, kind)).assert_fails(message("{}"), &plant(), error).await;
    }
    let customer = node("change originator", json!({"originatorSource": "CUSTOMER"}));
    assert_eq!(customer.next(message("{}"), &plant()).await.1.originator, device("acme"));
    assert!(customer.node.caveat().unwrap().contains("ss_customer"));
}

#[tokio::test]
async fn values_of_the_related_table_are_added() {
    let hall = query("TO", "Contains");
    let device_query = json!({"direction": "TO", "relationType": "Contains", "deviceTypes": ["default"]});
    let related = "related entity data";
    for (kind, config, key, value) in [
        (related, json!({"relationsQuery": hall, "attrMapping": {"max": "limit", "no": "x"}}), "limit", "25"),
        (
            related,
            json!({"relationsQuery": hall, "attrMapping": {"t": "air"}, "telemetry": true}),
            "air",
            "21.5",
        ),
        (
            related,
            json!({"relationsQuery": hall, "dataMapping": {"name": "in"}, "dataToFetch": "FIELDS"}),
            "in",
            "hall",
        ),
        (
            "customer attributes",
            json!({"dataMapping": {"email": "to"}, "dataToFetch": "ATTRIBUTES"}),
            "to",
            "a@b",
        ),
        (
            "related device attributes",
            json!({"deviceRelationsQuery": device_query, "serverAttributeNames": ["max"]}),
            "ss_max",
            "25",
        ),
        ("tenant details", json!({"detailsList": ["TITLE"], "addToMetadata": true}), "tenant_title", "db"),
    ] {
        let (relation, output) = node(kind, config).next(message("{}"), &plant()).await;
        assert_eq!((&*relation, Vec::from_iter(output.metadata.iter())), ("Success", vec![(key, value)]));
        assert_eq!(output.originator, device("d1"));
    }
}
