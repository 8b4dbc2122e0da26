//! Assembles a node's bundle. Certificates come from `certs gen`: if they were issued here, they
//! would differ each time.

use std::path::Path;

use etcdha_formats::bundle::{Bundle, BundleFile};
use etcdha_formats::snapshot::packing::{PackOptions, pack};
use etcdha_host::files;
use etcdha_inventory::node_setup::BINARY_ON_HOST;
use etcdha_manifest::ClusterState;
use etcdha_model::request::{
    AddRequest, FrontEndRequest, Query, RepointRequest, Request, SetupRequest,
};
use etcdha_model::{ClusterSpec, MemberSpec, RefusalId, SshSpec, advice, hex};
use etcdha_pki::kinds_of;
use etcdha_planner::frontend_files::FrontendKind;
use etcdha_planner::member_files::{MANIFEST_MODE, UNIT_MODE, ca_in, etcd_manifest, pair_in};

use super::{BundlingError, ensure_valid};
use crate::Refusal;
use crate::config::file::DEFAULT_PATHS;
use crate::frontend::write::{WriteError, WriteKind, WriteRequest, rendered};
use crate::manifest::render::{MemberRequest, UnitRequest, render_pod, render_service};

/// The operator's options.
#[derive(Clone, Debug)]
pub struct CreateRequest<'a> {
    /// The cluster file.
    pub spec: &'a ClusterSpec,
    /// The front end, if the nodes are to get one.
    pub frontend: Option<FrontendOptions<'a>>,
}

/// Options for a node's front end.
#[derive(Clone, Copy, Debug)]
pub struct FrontendOptions<'a> {
    /// How it runs.
    pub kind: FrontendKind,
    /// The apiservers' CA.
    pub ca: &'a Path,
    /// An image to use instead of the default.
    pub image: Option<&'a str>,
}

/// Collects the files for one node.
pub fn make(request: &CreateRequest<'_>, member: &MemberSpec) -> Result<Bundle, BundlingError> {
    let spec = request.spec;
    let mut bundle = Bundle {
        cluster: spec.name.clone(),
        node: member.name.clone(),
        files: vec![BundleFile::new(
            DEFAULT_PATHS[1],
            0o644,
            spec_for_node(spec).render(),
        )],
        next: Vec::new(),
    };
    certificates(spec, member, &mut bundle)?;
    ensure_valid(&bundle, spec, member)?;
    if let Some(options) = request.frontend {
        frontend(spec, member, options, &mut bundle)?;
    }
    etcd(spec, member, &mut bundle).map_err(|why| {
        Refusal::new(
            RefusalId::ManifestImpossible,
            why,
            advice!("correct the cluster file: {}", Query::Lint),
        )
    })?;
    if spec.control_planes().any(|it| it.name == member.name) {
        bundle.next.push(format!(
            "{}  # once all members vote",
            RepointRequest {
                names: vec![member.name.clone()],
                ..RepointRequest::default()
            }
        ));
    }
    // A CA's certificate and its key are sometimes kept in one file.
    let holds_key =
        |file: &&BundleFile| memchr::memmem::find(&file.contents, b"PRIVATE KEY").is_some();
    if let Some(file) = bundle
        .files
        .iter()
        .filter(|file| file.mode != 0o600)
        .find(holds_key)
    {
        let what = format!(
            "what would become {} holds a private key",
            file.path.display()
        );
        return Err(Refusal::new(
            RefusalId::CertificateInvalid,
            what,
            "keep the key in a file of its own",
        )
        .into());
    }
    Ok(bundle)
}

/// Returns the spec without the paths and ssh settings that apply only to this machine.
fn spec_for_node(spec: &ClusterSpec) -> ClusterSpec {
    let mut spec = spec.clone();
    for member in &mut spec.members {
        (member.root, member.ssh) = (None, None);
    }
    (spec.pki.ca, spec.pki.templates, spec.ssh) = (None, None, SshSpec::default());
    spec.pki.profile = None;
    // These files stay on the operator's machine.
    (spec.kubeadm.config, spec.addons) = (None, Vec::new());
    spec.pki.dir.clone_from(&spec.pki.host_dir);
    spec
}

fn certificates(
    spec: &ClusterSpec,
    member: &MemberSpec,
    bundle: &mut Bundle,
) -> Result<(), BundlingError> {
    let (here, name) = (Path::new(""), &member.name);
    let ca = (!member.is_worker()).then(|| (ca_in(here, spec), 0o644));
    let pairs = kinds_of(spec, member)
        .into_iter()
        .map(|kind| pair_in(here, spec, member, kind));
    for (path, mode) in ca
        .into_iter()
        .chain(pairs.flat_map(|pair| [(pair.cert, 0o644), (pair.key, 0o600)]))
    {
        let source = spec.pki.dir.join("nodes").join(name.as_str()).join(&path);
        let contents = files::read_optional(&source)?.ok_or_else(|| {
            let what = format!("{} does not exist", source.display());
            Refusal::new(
                RefusalId::CertificatesMissing,
                what,
                SetupRequest::Issue {
                    name: Some(name.clone()),
                    force: false,
                },
            )
        })?;
        bundle.files.push(BundleFile::new(
            spec.pki.host_dir.join(path),
            mode,
            contents,
        ));
    }
    Ok(())
}

fn frontend(
    spec: &ClusterSpec,
    member: &MemberSpec,
    options: FrontendOptions<'_>,
    bundle: &mut Bundle,
) -> Result<(), BundlingError> {
    let files = rendered(&WriteRequest {
        spec: &spec_for_node(spec).into(),
        member: &MemberSpec {
            root: None,
            ssh: None,
            ..member.clone()
        },
        kind: WriteKind::Kernel(options.kind),
        image: options.image,
        binary: Path::new(BINARY_ON_HOST),
        ca: Some(options.ca),
        directory: None,
    });
    let files = files.map_err(|error| match error {
        WriteError::Refused(refusal) => refusal.into(),
        error => BundlingError::Frontend(error),
    })?;
    let files = files.into_iter();
    bundle.files.extend(
        files.map(|file| BundleFile::new(file.path, file.mode, file.contents.into_bytes())),
    );

    bundle.next.push(
        FrontEndRequest::Install {
            names: vec![member.name.clone()],
            kind: Some(options.kind.flag_value().to_owned()),
            image: options.image.map(str::to_owned),
        }
        .to_string(),
    );
    Ok(())
}

/// Adds a preview of the member's manifest or unit, assuming that the nodes join the first one in
/// file order.
fn etcd(spec: &ClusterSpec, member: &MemberSpec, bundle: &mut Bundle) -> Result<(), String> {
    let mut listed: Vec<_> = spec.etcd_members().map(|it| it.name.clone()).collect();
    let Some(index @ 1..) = listed.iter().position(|name| *name == member.name) else {
        return Ok(());
    };
    let allow_two = index == 1;
    bundle.next.push(format!(
        "{}  # once {} votes",
        Request::Add(AddRequest {
            allow_two,
            ..AddRequest::new(vec![member.name.clone()])
        }),
        listed[index - 1]
    ));
    listed.truncate(index + 1);
    let (state, service) = (ClusterState::Existing, &spec.etcd.service);
    let request = MemberRequest {
        spec,
        member,
        state,
        listed,
    };
    let files = if spec.is_static_pod(member) {
        let pod = render_pod(&request, None).map_err(|error| error.to_string())?;
        vec![BundleFile::new(etcd_manifest(), MANIFEST_MODE, pod)]
    } else {
        let files = render_service(&UnitRequest {
            member: request,
            service,
        })
        .map_err(|error| error.to_string())?;
        vec![
            BundleFile::new(&service.unit, UNIT_MODE, files.unit),
            BundleFile::new(&service.environment_file, UNIT_MODE, files.environment),
        ]
    };
    bundle
        .files
        .extend(files.into_iter().map(|file| BundleFile {
            is_preview: true,
            ..file
        }));
    Ok(())
}

/// Returns the bundle's file name.
pub fn file_name(bundle: &Bundle, packing: &PackOptions) -> String {
    format!(
        "{}-{}.tar.gz{}",
        bundle.cluster,
        bundle.node,
        packing.extension()
    )
}

/// Writes the bundle with mode 0600, and returns the file's SHA-256.
///
/// # Errors
/// It can't be written.
pub fn store(
    bundle: &Bundle,
    packing: &PackOptions,
    directory: &Path,
) -> Result<String, BundlingError> {
    let (plain, mut bytes) = (bundle.encode()?, zeroize::Zeroizing::new(Vec::new()));
    let packed = pack(
        plain.as_slice(),
        plain.len() as u64,
        &mut *bytes,
        packing,
        || true,
    )?;
    files::ensure_dir(directory, 0o700)?;
    files::write_atomic(directory.join(file_name(bundle, packing)), &bytes, 0o600)?;
    Ok(hex(&packed.sha256))
}
