//! Generates the gRPC code with a pure-Rust compiler: no `protoc` to install.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = [
        "tidemark/v1/tidemark.proto",
        "tidemark/peer/v1/peer.proto",
        "tidemark/executor/v1/executor.proto",
        "tidemark/backup/v1/backup.proto",
        "tidemark/influx/v1/influx.proto",
    ];
    let descriptors = protox::compile(files, ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .extern_path(".tidemark.v1.WriteBlock", "crate::v1::WriteBlock")
        .codec_path("crate::codec::Codec")
        .compile_fds(descriptors)?;
    Ok(())
}
