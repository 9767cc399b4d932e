//! Generates the storage messages, and the list of their fields.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors =
        protox::compile(["calls.proto", "horizons.proto", "mnode.proto", "vnode.proto"], ["proto"])?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    fs::write(Path::new(&env::var("OUT_DIR")?).join("schema.txt"), schema(&pool))?;
    // Ordered maps make the encoding deterministic.
    prost_build::Config::new().btree_map(["."]).compile_fds(descriptors)?;
    Ok(())
}

/// One line for each field and each enum value, as `src/schema.rs` reads them.
fn schema(pool: &DescriptorPool) -> String {
    let mut lines = Vec::new();
    for message in pool.all_messages() {
        lines.extend(message.fields().map(|field| {
            format!("{} {} {} {}\n", message.full_name(), field.number(), field.name(), field_type(&field))
        }));
    }
    for enumeration in pool.all_enums() {
        let name = enumeration.full_name();
        lines.extend(
            enumeration.values().map(|value| format!("{name} {} {}\n", value.number(), value.name())),
        );
    }
    lines.sort();
    lines.concat()
}

fn field_type(field: &FieldDescriptor) -> String {
    let kind = match field.kind() {
        Kind::Message(message) => format!("message {}", message.full_name()),
        Kind::Enum(enumeration) => format!("enum {}", enumeration.full_name()),
        scalar => format!("{scalar:?}").to_lowercase(),
    };
    if field.is_list() || field.is_map() {
        format!("{kind} repeated")
    } else if field.containing_oneof().is_some() {
        // The compiler puts an optional field into a oneof of its own.
        format!("{kind} optional")
    } else {
        kind
    }
}
