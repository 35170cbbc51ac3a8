//! Compiles the protos with a pure Rust compiler.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(["data.proto", "admin.proto"], ["proto"])?;
    tonic_prost_build::configure().build_client(false).bytes(".").btree_map(".").compile_fds(descriptors)?;
    Ok(())
}
