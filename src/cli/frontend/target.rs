//! Selects the front end that a command works on, from a file or from flags alone.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use etcdha_model::{
    Diagnostic, Forward, Frontend, PlaneChoice, RealServer, Scheduler, ServiceKey, Settings,
    VirtualService,
};
use etcdha_workflow::frontend::local::{DEFAULT_PATHS, load};

use crate::cli::cluster_source::file_error;
use crate::cli::error::CliError;
use crate::cli::session::Session;

/// kubeadm's default port for kube-apiserver.
const PORT: u16 = 6443;

/// A front end from flags.
#[derive(Args, Debug)]
#[command(next_help_heading = "Target")]
pub(super) struct TargetArgs {
    /// Virtual address, such as 169.254.247.1 or 169.254.247.1:6443, in place of a file
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    vip: Option<SocketAddr>,

    /// Apiserver behind it, such as 10.0.0.11 or 10.0.0.11:6443; once for each
    #[arg(long, value_name = "ADDRESS", value_parser = address, value_delimiter = ',', requires = "vip")]
    server: Vec<SocketAddr>,

    /// Kernel load balancer: ipvs, nft or auto [default: the file's, else auto]
    #[arg(long, value_name = "PLANE", value_parser = plane)]
    plane: Option<PlaneChoice>,

    /// How connections are distributed, such as rr or lc [default: the file's, else rr]
    #[arg(long, value_name = "NAME", value_parser = scheduler)]
    scheduler: Option<Scheduler>,
}

/// A front end and the warnings about its file.
pub(super) struct Target {
    pub(super) frontend: Frontend,
    pub(super) warnings: Vec<Diagnostic>,
    /// The file it came from.
    pub(super) path: Option<PathBuf>,
}

impl TargetArgs {
    /// Reads the file, or uses the flags instead.
    pub(super) fn resolve(&self, session: &Session) -> Result<Target, CliError> {
        let (mut frontend, warnings, path) = match self.vip {
            Some(vip) => (self.frontend_from_flags(vip), Vec::new(), None),
            None => match load(session.config.as_deref()).map_err(file_error)? {
                Some(file) => (file.frontend, file.warnings, Some(file.path)),
                None => return Err(nothing_declared()),
            },
        };
        frontend.plane = self.plane.unwrap_or(frontend.plane);
        if let Some(scheduler) = self.scheduler {
            for service in frontend.services.values_mut() {
                service.settings.scheduler = scheduler;
            }
        }
        if self.vip.is_some() {
            // Validate flags as strictly as a file.
            let checked = Frontend::parse(&frontend.render());
            if let (Err(error), false) = (&checked, self.server.is_empty()) {
                let first = error.mistakes.first();
                let mut usage =
                    CliError::usage(first.map_or_else(String::new, |it| it.message.clone()));
                if let Some(fix) = first.and_then(|it| it.fix.clone()) {
                    usage = usage.fix(fix);
                }
                return Err(usage);
            }
        }
        Ok(Target {
            frontend,
            warnings,
            path,
        })
    }

    /// Like [`Self::resolve`], but returns an empty front end if none is declared.
    pub(super) fn resolve_or_empty(&self, session: &Session) -> Result<Frontend, CliError> {
        if self.vip.is_none() && session.config.is_none() {
            let file = load(None).map_err(file_error)?;
            return Ok(file.map(|file| file.frontend).unwrap_or_default());
        }
        Ok(self.resolve(session)?.frontend)
    }

    /// True if the front end comes from a file.
    pub(super) fn uses_file(&self) -> bool {
        self.vip.is_none()
    }

    /// True if any of these flags is given. They describe this machine's front end.
    pub(super) fn has_flags(&self) -> bool {
        self.vip.is_some() || self.plane.is_some() || self.scheduler.is_some()
    }

    /// True if `--vip` is given without `--server`.
    pub(super) fn lacks_servers(&self) -> bool {
        self.vip.is_some() && self.server.is_empty()
    }

    fn frontend_from_flags(&self, vip: SocketAddr) -> Frontend {
        let key = ServiceKey {
            vip: vip.ip(),
            port: vip.port(),
        };
        let server = RealServer {
            weight: 1,
            forward: Forward::Masquerade,
        };
        let service = VirtualService {
            key,
            settings: Settings::default(),
            servers: self
                .server
                .iter()
                .map(|address| (*address, server))
                .collect(),
        };
        Frontend {
            services: [(key, service)].into(),
            ..Frontend::default()
        }
    }
}

/// The error for when there is neither a file nor flags.
fn nothing_declared() -> CliError {
    CliError::usage("there is no front end to work on")
        .detail(format!("looked for {}", DEFAULT_PATHS.join(", ")))
        .fix("name one: --vip 169.254.247.1 --server 10.0.0.11 --server …, or --config FILE")
}

fn address(text: &str) -> Result<SocketAddr, String> {
    let (ip, port) = parse_optional_port(text)?;
    Ok(SocketAddr::new(ip, port.unwrap_or(PORT)))
}

/// Parses an address with an optional port.
pub(super) fn parse_optional_port(text: &str) -> Result<(IpAddr, Option<u16>), String> {
    let ip = text
        .trim_start_matches('[')
        .trim_end_matches(']')
        .parse::<IpAddr>();
    let address = text.parse::<SocketAddr>();
    let address = address.map(|it| (it.ip(), Some(it.port())));
    match address.or_else(|_| ip.map(|ip| (ip, None))) {
        Ok((ip, port)) if port != Some(0) => Ok((ip, port)),
        _ => Err(
            "expected an address, such as 10.0.0.11, 10.0.0.11:6443 or [fd00::11]:6443".to_owned(),
        ),
    }
}

fn plane(text: &str) -> Result<PlaneChoice, String> {
    let known = PlaneChoice::ALL.into_iter().find(|it| it.as_str() == text);
    known.ok_or_else(|| "expected auto, ipvs or nft".to_owned())
}

fn scheduler(text: &str) -> Result<Scheduler, String> {
    let known = Scheduler::ALL.into_iter().find(|it| it.as_str() == text);
    known.ok_or_else(|| {
        let names = Scheduler::ALL.map(Scheduler::as_str);
        format!("expected one of {}", names.join(" "))
    })
}
