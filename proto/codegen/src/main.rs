//! Writes the Rust code of the `.proto` files: `cargo run --bin holdfast-codegen` after a change of a definition.
//!
//! The generated files are committed, so a build of Holdfast needs neither `protoc` nor the crates that generate code. A test
//! checks that they match the definitions.

mod methods;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use prost::Message as _;

/// Writes the generated files of one package into a directory.
type GeneratorFn = fn(&Path) -> Result<(), Box<dyn Error>>;

/// Output directory of each package, relative to the top of the repository.
const PACKAGES: [(&str, GeneratorFn); 3] = [
    ("proto/src/generated", generate_holdfast),
    ("gateway/src/envoy/generated", generate_envoy),
    ("client/examples/tonic_service/generated", generate_example),
];

/// All files of package `holdfast.v1`. A file that is missing here is not compiled.
const HOLDFAST: [&str; 20] = [
    "common",
    "ledger",
    "fast",
    "quotas",
    "usage",
    "plans",
    "limits",
    "operations",
    "members",
    "upgrades",
    "emergency",
    "backup",
    "history",
    "record",
    "search",
    "people",
    "tunnel",
    "raft",
    "storage",
    "snapshot",
];

fn main() -> Result<(), Box<dyn Error>> {
    for (directory, generate) in PACKAGES {
        let directory = repository_root().join(directory);
        fs::create_dir_all(&directory)?;
        generate(&directory)?;
        println!("written: {}", directory.display());
    }
    Ok(())
}

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn generate_holdfast(out: &Path) -> Result<(), Box<dyn Error>> {
    let files = HOLDFAST.map(|name| format!("holdfast/v1/{name}.proto"));
    let descriptors = protox::compile(files, [repository_root().join("proto/proto")])?;
    // For gRPC reflection, without comments and source positions.
    let mut bare = descriptors.clone();
    for file in &mut bare.file {
        file.source_code_info = None;
    }
    fs::write(out.join("descriptors.bin"), bare.encode_to_vec())?;
    // `Bytes` fields share the buffer of the received message instead of copying it.
    // Messages with a secret get no derived `Debug`: see people.rs, convert/shards.rs and convert/webhooks.rs in proto/src/.
    tonic_prost_build::configure()
        .generate_default_stubs(true)
        .bytes(".")
        .skip_debug(
            [
                "Webhook",
                "SignInRequest",
                "SignInResponse",
                "SignOutRequest",
                "RegisterGatewayRequest",
                "IssueShardsRequest",
                "CloseShardRequest",
            ]
            .map(|name| format!("holdfast.v1.{name}")),
        )
        .type_attribute("holdfast.v1.Label", "#[derive(PartialOrd, Ord)]")
        // prost leaves these out for a message with a list of messages.
        .type_attribute("holdfast.v1.LimitSubject", "#[derive(Eq, Hash)]")
        .type_attribute("holdfast.v1.QuotaLine", "#[derive(Eq)]")
        .out_dir(out)
        .compile_fds(descriptors)?;
    let code = out.join("holdfast.v1.rs");
    fs::write(&code, fs::read_to_string(&code)? + &methods::generate_module(&bare))?;
    Ok(())
}

/// Envoy's rate limit service.
fn generate_envoy(out: &Path) -> Result<(), Box<dyn Error>> {
    let descriptors =
        protox::compile(["envoy/service/ratelimit/v3/rls.proto"], [repository_root().join("gateway/proto")])?;
    // The packages refer to each other, so one file includes them as a module tree.
    tonic_prost_build::configure().include_file("mod.rs").out_dir(out).compile_fds(descriptors)?;
    Ok(())
}

/// The service of the client crate's example.
fn generate_example(out: &Path) -> Result<(), Box<dyn Error>> {
    let descriptors =
        protox::compile(["words.proto"], [repository_root().join("client/examples/tonic_service")])?;
    Ok(tonic_prost_build::configure().out_dir(out).compile_fds(descriptors)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;

    use super::*;

    fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
        entries
            .map(|entry| (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap()))
            .collect()
    }

    #[test]
    fn the_committed_code_is_what_the_definitions_say() {
        for (directory, generate) in PACKAGES {
            let fresh = tempfile::tempdir().unwrap();
            generate(fresh.path()).unwrap();
            let committed = files(&repository_root().join(directory));
            let fresh = files(fresh.path());
            assert!(committed.keys().eq(fresh.keys()), "{directory} has {:?}", committed.keys());
            for (name, content) in fresh {
                let same = committed[&name] == content;
                assert!(
                    same,
                    "{directory}/{name} is out of date: run cargo run --bin holdfast-codegen, and commit it"
                );
            }
        }
    }
}
