//! Generates Rust from `.proto` files for the build script of etcd-client.
//!
//! That script uses the crate tonic-prost-build, which needs `protoc`, and few machines have it.
//! `Cargo.toml` patches in this crate instead: a library parses the files, and tonic and prost
//! generate the code, as in the original.

use std::io;
use std::path::Path;

use prost_build::{Config, Service, ServiceGenerator};
use tonic_build::{CodeGenBuilder, manual};

/// Code generation options.
#[derive(Clone, Copy, Debug)]
pub struct Builder {
    build_server: bool,
}

/// Returns the same defaults as the original crate: generate clients and servers.
#[must_use]
pub fn configure() -> Builder {
    Builder { build_server: true }
}

impl Builder {
    /// Sets whether to generate server code.
    #[must_use]
    pub fn build_server(self, build_server: bool) -> Self {
        Self { build_server }
    }

    /// Writes the code to `OUT_DIR`, a file for each package.
    ///
    /// # Errors
    /// A file is missing or invalid, or the directory is not writable.
    pub fn compile_protos(
        self,
        protos: &[impl AsRef<Path>],
        includes: &[impl AsRef<Path>],
    ) -> io::Result<()> {
        let files = protox::compile(protos, includes).map_err(io::Error::other)?;
        let mut config = Config::new();
        config.service_generator(Box::new(self));
        config.compile_fds(files)
    }
}

impl ServiceGenerator for Builder {
    fn generate(&mut self, service: Service, code: &mut String) {
        let mut made = manual::Service::builder()
            .name(&service.name)
            .package(&service.package);
        for method in service.methods {
            // The generated code is in its own module.
            let within = |name: &str| format!("super::{name}");
            let mut builder = manual::Method::builder()
                .name(&method.name)
                .route_name(&method.proto_name)
                .input_type(within(&method.input_type))
                .output_type(within(&method.output_type))
                .codec_path("tonic_prost::ProstCodec");
            if method.client_streaming {
                builder = builder.client_streaming();
            }
            if method.server_streaming {
                builder = builder.server_streaming();
            }
            made = made.method(builder.build());
        }
        let made = Named {
            service: made.build(),
            proto_name: service.proto_name,
        };
        let generator = CodeGenBuilder::new();
        code.push_str(&generator.generate_client(&made, "super").to_string());
        if self.build_server {
            code.push_str(&generator.generate_server(&made, "super").to_string());
        }
    }
}

/// A service whose Rust name (`Kv`) differs from its `.proto` name (`KV`), which requests use.
struct Named {
    service: manual::Service,
    proto_name: String,
}

impl tonic_build::Service for Named {
    type Comment = <manual::Service as tonic_build::Service>::Comment;
    type Method = <manual::Service as tonic_build::Service>::Method;

    fn name(&self) -> &str {
        self.service.name()
    }

    fn package(&self) -> &str {
        self.service.package()
    }

    fn identifier(&self) -> &str {
        &self.proto_name
    }

    fn methods(&self) -> &[Self::Method] {
        self.service.methods()
    }

    fn comment(&self) -> &[Self::Comment] {
        self.service.comment()
    }
}
