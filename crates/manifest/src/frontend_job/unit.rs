//! The controller's systemd unit (systemd.service(5), systemd.exec(5)).

use std::path::PathBuf;

use etcdha_model::systemd::{Service, Specifiers, Unit};

use super::{FrontendJob, FrontendJobError, MARK, command, is_ours, path};
use crate::systemd::quoted_word;

/// Renders the unit.
///
/// # Errors
/// systemd does not accept one of the paths.
pub fn render_unit(job: &FrontendJob) -> Result<String, FrontendJobError> {
    let command = command(job)?.map(quoted_word).join(" ");
    let state = match job.state.strip_prefix("/var/lib") {
        // systemd creates it.
        Ok(below) => {
            path(&job.state)?;
            let below = quoted_word(&below.to_string_lossy());
            format!("StateDirectory={below}\nStateDirectoryMode=0700")
        }
        Err(_) => format!("ReadWritePaths=-{}", quoted_word(path(&job.state)?)),
    };
    // Network sysctls are set through /proc/sys, so ProtectKernelTunables stays off. The kernel's
    // rules stay in place on exit, so a restart or an update interrupts no client.
    Ok(format!(
        "{MARK}[Unit]\n\
         Description=Front end of the apiservers by etcdha\n\
         Wants=network-online.target\n\
         After=network-online.target systemd-modules-load.service systemd-sysctl.service\n\
         Before=kubelet.service\n\
         StartLimitIntervalSec=0\n\
         \n\
         [Service]\n\
         Type=exec\n\
         ExecStart={command}\n\
         ExecReload=/bin/kill -HUP $MAINPID\n\
         Restart=always\n\
         RestartSec=1s\n\
         OOMScoreAdjust=-997\n\
         MemoryMax=128M\n\
         UMask=0077\n\
         CapabilityBoundingSet=CAP_NET_ADMIN\n\
         NoNewPrivileges=yes\n\
         LockPersonality=yes\n\
         MemoryDenyWriteExecute=yes\n\
         PrivateDevices=yes\n\
         PrivateTmp=yes\n\
         ProtectClock=yes\n\
         ProtectControlGroups=yes\n\
         ProtectHome=yes\n\
         ProtectHostname=yes\n\
         ProtectKernelLogs=yes\n\
         ProtectKernelModules=yes\n\
         ProtectSystem=strict\n\
         {state}\n\
         RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX\n\
         RestrictNamespaces=yes\n\
         RestrictRealtime=yes\n\
         RestrictSUIDSGID=yes\n\
         SystemCallArchitectures=native\n\
         SystemCallFilter=@system-service\n\
         \n\
         [Install]\n\
         WantedBy=multi-user.target\n"
    ))
}

/// Returns the program of a unit that was rendered here.
pub fn program_in(unit: &[u8]) -> Option<PathBuf> {
    let text = std::str::from_utf8(unit).ok().filter(|_| is_ours(unit))?;
    let service = Service::of(&Unit::parse([text]), &Specifiers::default());
    service.command().first().map(PathBuf::from)
}
