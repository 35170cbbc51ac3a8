//! Compiles the protos with a pure Rust compiler and keeps the descriptor set for reflection.

use prost::Message as _;
use protox::prost_reflect::prost_types::FileDescriptorSet;
use protox::prost_reflect::prost_types::field_descriptor_proto::Type;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let names = [
        "types",
        "access",
        "kv",
        "edit",
        "route",
        "admin",
        "definition",
        "backup",
        "control",
        "masters",
        "meta_raft",
        "metadata",
        "replication",
        "bootstrap",
        "lost",
        "split",
        "upgrade",
        "verify",
        "heat",
        "room",
        "room_peer",
        "series",
        "watch",
        "log",
        "debug",
        "fragment",
        "query",
        "change",
        "feed",
        "search",
        "file",
    ];
    let files = names.map(|name| format!("ebla/v1/{name}.proto"));
    let mut descriptors = protox::compile(files, ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("ebla_descriptor.bin"), descriptors.encode_to_vec())?;
    leave_pages_encoded(&mut descriptors);
    tonic_prost_build::configure().bytes(".").codec_path("crate::codec::Whole").compile_fds(descriptors)?;
    Ok(())
}

/// Lets the generated code take the answer to a scan in a frame as its bytes, which are the same on the wire.
/// `src/page.rs` writes and reads them. Reflection still tells what they are.
fn leave_pages_encoded(descriptors: &mut FileDescriptorSet) {
    let messages = descriptors.file.iter_mut().flat_map(|file| &mut file.message_type);
    let answers = messages.filter(|message| message.name() == "PipeAnswer");
    let pages = answers.flat_map(|answer| &mut answer.field).filter(|field| field.name() == "scan");
    for page in pages {
        page.r#type = Some(Type::Bytes as i32);
        page.type_name = None;
    }
}
