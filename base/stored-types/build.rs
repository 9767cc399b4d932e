//! Generates the storage messages.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(["mnode.proto", "vnode.proto"], ["proto"])?;
    // Ordered maps make the encoding deterministic.
    prost_build::Config::new().btree_map(["."]).compile_fds(descriptors)?;
    Ok(())
}
