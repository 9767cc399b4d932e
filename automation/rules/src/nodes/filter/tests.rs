use std::sync::Arc;

use model::rules::{EntityType, Message, Originator};
use serde_json::{Value, json};

use crate::nodes::common::testing::{node, refusal, with_metadata};
use crate::testing::{TestNode, TestServices, message};

const GEOFENCE: &str = "gps geofencing filter";

fn of_type(kind: &str) -> Message {
    Message { kind: kind.into(), ..message("{}") }
}

fn about(entity: EntityType) -> Message {
    let originator = Originator { entity, database: "db".into(), name: "x".into(), stable: String::new() };
    message("{}").with_originator(Arc::new(originator))
}

fn position(latitude: f64, longitude: f64, metadata: &[(&str, &str)]) -> Message {
    with_metadata(&json!({"latitude": latitude, "longitude": longitude}).to_string(), metadata)
}

fn polygons(definition: &str) -> Value {
    json!({"fetchPerimeterInfoFromMessageMetadata": false, "perimeterType": "POLYGON", "polygonsDefinition": definition})
}

#[tokio::test]
async fn message_types() {
    let default = node("message type filter", json!({}));
    assert_eq!(default.relation(message("{}")).await, "True");
    assert_eq!(default.relation(of_type("ALARM")).await, "False");
    assert_eq!(
        node("message type filter", json!({"messageTypes": ["x"]})).relation(of_type("x")).await,
        "True"
    );

    let switch = node("message type switch", json!({"version": 0}));
    assert_eq!(switch.relation(message("{}")).await, "Post telemetry");
    for (kind, relation) in [("ALARM_ACK", "Alarm Acknowledged"), ("SEND_EMAIL", "Other"), ("alarm", "Other")]
    {
        assert_eq!(switch.relation(of_type(kind)).await, relation);
    }
}

#[tokio::test]
async fn fields_presence() {
    let config = |all| json!({"messageNames": ["a"], "metadataNames": ["m"], "checkAllKeys": all});
    let (all, any) =
        (node("check fields presence", config(true)), node("check fields presence", config(false)));
    for (input, has_all, has_any) in [
        (with_metadata(r#"{"a":null}"#, &[("m", "")]), "True", "True"),
        (message(r#"{"a":1,"m":1}"#), "False", "True"),
        (with_metadata("{}", &[("a", "1")]), "False", "False"),
    ] {
        assert_eq!(all.relation(input.clone()).await, has_all);
        assert_eq!(any.relation(input).await, has_any);
    }
    all.assert_fails(message("[]"), &TestServices::default(), "not a JSON object").await;
    assert_eq!(node("check fields presence", json!({})).relation(message("text")).await, "True");
}

#[tokio::test]
async fn originator_types() {
    let filter =
        TestNode::build("entity type filter", json!({"originatorTypes": ["TENANT", "ASSET"]})).unwrap();
    assert_eq!(filter.warnings, ["configuration.originatorTypes lists ASSET, which no originator has"]);
    assert_eq!(filter.relation(about(EntityType::Tenant)).await, "True");
    assert_eq!(filter.relation(message("{}")).await, "False");
    assert_eq!(
        node("entity type switch", json!({})).relation(about(EntityType::EntityView)).await,
        "Entity View"
    );

    let profile = node("device profile switch", json!({}));
    assert_eq!(profile.relation(message("{}")).await, "sensors");
    assert_eq!(profile.relation(about(EntityType::Device)).await, "default");
    profile.assert_fails(about(EntityType::Tenant), &TestServices::default(), "not a device").await;
}

#[tokio::test]
async fn polygons_may_be_concave_overlap_and_have_holes() {
    let concave = "[[0,0],[0,9],[9,9],[9,6],[3,6],[3,3],[9,3],[9,0]]";
    let with_hole = "[[[0,0],[9,9]],[[3,3],[6,6]]]";
    let overlapping = "[[[0,0],[5,5]],[[[3,3],[9,9]]]]";
    // The second polygon has its corners in the first one, and spans its gap.
    let bridged = format!("[{concave},[[7,1],[8,8]]]");
    for (definition, (latitude, longitude), relation) in [
        (concave, (1.0, 3.0), "True"),
        (concave, (5.0, 4.0), "False"),
        (concave, (0.0, 4.0), "False"),
        (concave, (-1.0, 6.0), "False"),
        (with_hole, (1.0, 1.0), "True"),
        (with_hole, (4.0, 4.0), "False"),
        (overlapping, (4.0, 4.0), "True"),
        (overlapping, (1.0, 8.0), "False"),
        (&bridged, (7.5, 2.0), "True"),
    ] {
        let found = node(GEOFENCE, polygons(definition)).relation(position(latitude, longitude, &[])).await;
        assert_eq!(found, relation, "{definition} {latitude} {longitude}");
    }
    for definition in
        ["", "x", "[]", "[[1,2]]", "[1,2]", "[[1],[2]]", &format!("[{}[0,0]]", "[1,1],".repeat(5_000))]
    {
        assert!(refusal(GEOFENCE, polygons(definition)).contains("polygonsDefinition"), "{definition}");
    }
}

#[tokio::test]
async fn a_circle_is_measured_on_the_globe() {
    let config = json!({
        "fetchPerimeterInfoFromMessageMetadata": false, "perimeterType": "CIRCLE",
        "centerLatitude": 60, "centerLongitude": 179.5, "range": 56, "rangeUnit": "KILOMETER",
    });
    let circle = node(GEOFENCE, config);
    // A degree of longitude is 55.6 km there.
    assert_eq!(circle.relation(position(60.0, -179.5, &[])).await, "True");
    assert_eq!(circle.relation(position(60.0, -179.48, &[])).await, "False");
    assert_eq!(
        circle.relation(with_metadata("{}", &[("latitude", "60"), ("longitude", "179")])).await,
        "True"
    );
    let services = TestServices::default();
    circle.assert_fails(message(r#"{"latitude":1}"#), &services, "missing: key=longitude").await;
    circle.assert_fails(position(91.0, 0.0, &[]), &services, "from -90 to 90").await;
}

#[tokio::test]
async fn the_perimeter_may_come_from_the_metadata() {
    let circle = [("ss_perimeter", r#"{"latitude":1,"longitude":1,"radius":100}"#)];
    let named = node(GEOFENCE, json!({"perimeterType": "CIRCLE", "perimeterKeyName": "ss_perimeter"}));
    assert_eq!(named.relation(position(1.0008, 1.0, &circle)).await, "True");
    assert_eq!(named.relation(position(1.001, 1.0, &circle)).await, "False");
    named.assert_fails(position(1.0, 1.0, &[]), &TestServices::default(), "perimeter is missing").await;

    let old_circle =
        [("centerLatitude", "1"), ("centerLongitude", "1"), ("range", "1"), ("rangeUnit", "MILE")];
    for metadata in [&old_circle[..], &[("perimeter", "[[0,0],[2,2]]")], &[("ss_perimeter", "[[0,0],[2,2]]")]]
    {
        assert_eq!(node(GEOFENCE, json!({})).relation(position(1.01, 1.0, metadata)).await, "True");
    }
}
