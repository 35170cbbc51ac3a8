//! Compiles the protos with a pure Rust compiler and keeps the descriptor set for reflection.

use prost::Message as _;
use protox::prost_reflect::prost_types::FileDescriptorSet;
use protox::prost_reflect::prost_types::field_descriptor_proto::Type;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let mut files = Vec::new();
    for folder in ["proto/ebla/v1", "proto/ebla/internal"] {
        for entry in std::fs::read_dir(folder)? {
            files.push(entry?.path());
        }
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let mut descriptors = protox::compile(files, ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("ebla_descriptor.bin"), descriptors.encode_to_vec())?;
    // `src/page.rs` writes and reads pages.
    leave_encoded(&mut descriptors, "PipeAnswer", "scan");
    tonic_prost_build::configure()
        .bytes(".")
        // Few gets have one, and the others stay small.
        .boxed(".ebla.v1.GetResponse.position")
        // The same holds for replies.
        .boxed(".ebla.v1.PublishResponse.reply")
        .boxed(".ebla.v1.PublishAnswer.reply")
        .boxed(".ebla.v1.RoomMessage.presence.joined")
        .boxed(".ebla.v1.RoomMessage.presence.left")
        .codec_path("crate::codec::Whole")
        .compile_fds(descriptors)?;
    Ok(())
}

/// Lets the generated code take the message in a field as its bytes, which are the same on the wire. Reflection still
/// tells what they are.
fn leave_encoded(descriptors: &mut FileDescriptorSet, message: &str, field: &str) {
    let messages = descriptors.file.iter_mut().flat_map(|file| &mut file.message_type);
    let fields = messages.filter(|one| one.name() == message).flat_map(|one| &mut one.field);
    for field in fields.filter(|one| one.name() == field) {
        field.r#type = Some(Type::Bytes as i32);
        field.type_name = None;
    }
}
