//! Renders the units with which `apply` runs the distribution's haproxy, nginx and keepalived.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::MARK;
use crate::proxy_pod::ProxyProgram;

pub fn proxy_unit_name(program: ProxyProgram) -> String {
    format!("etcdha-{}.service", program.as_str())
}

pub fn proxy_config_name(program: ProxyProgram) -> &'static str {
    match program {
        ProxyProgram::Haproxy => "haproxy.cfg",
        ProxyProgram::Keepalived => "keepalived.conf",
        ProxyProgram::Nginx => "nginx.conf",
    }
}

/// Returns the configuration that the program's unit names.
pub fn proxy_config_path(program: ProxyProgram) -> PathBuf {
    Path::new("/etc/etcdha/proxy").join(proxy_config_name(program))
}

/// Renders the unit of a program with its configuration in `file`, whose path needs no quoting.
/// `lvs` is the address that keepalived balances itself.
pub fn render_proxy_unit(program: ProxyProgram, file: &Path, lvs: Option<SocketAddr>) -> String {
    let (name, file) = (program.as_str(), file.display());
    let service = match program {
        ProxyProgram::Haproxy => format!(
            "Type=notify\n\
             ExecStart=/usr/sbin/haproxy -Ws -f {file}\n\
             ExecReload=/usr/sbin/haproxy -c -q -f {file}\n\
             ExecReload=/bin/sh -c 'kill -USR2 $MAINPID'\n\
             SuccessExitStatus=143\n"
        ),
        ProxyProgram::Nginx => format!(
            "# Keeps its pid file apart from that of the distribution's service.\n\
             TemporaryFileSystem=/run\n\
             ExecStart=/usr/sbin/nginx -c {file} -g 'daemon off;'\n\
             ExecReload=/usr/sbin/nginx -t -q -c {file}\n\
             ExecReload=/bin/sh -c 'kill -HUP $MAINPID'\n"
        ),
        // Red Hat's SELinux policy lets keepalived write only to paths that begin /run/keepalived.
        ProxyProgram::Keepalived => format!(
            "RuntimeDirectory=keepalived-etcdha\n\
             {}\
             ExecStart=/usr/sbin/keepalived --dont-fork -f {file} --pid /run/keepalived-etcdha/main.pid \
             --vrrp_pid /run/keepalived-etcdha/vrrp.pid --checkers_pid /run/keepalived-etcdha/check.pid\n\
             ExecReload=/bin/sh -c 'kill -HUP $MAINPID'\n",
            lvs.map(kernel_setup).unwrap_or_default()
        ),
    };
    format!(
        "{MARK}[Unit]\n\
         Description={name} in front of the Kubernetes apiservers\n\
         Wants=network-online.target\n\
         After=network-online.target\n\
         \n\
         [Service]\n\
         {service}\
         KillMode=mixed\n\
         Restart=always\n\
         RestartSec=2\n\
         \n\
         [Install]\n\
         WantedBy=multi-user.target\n"
    )
}

/// An apiserver would answer a client directly, past the translation, unless its connection is
/// masqueraded. Netfilter sees the connections of IPVS only with `vs.conntrack`.
fn kernel_setup(address: SocketAddr) -> String {
    let iptables = if address.is_ipv4() {
        "iptables"
    } else {
        "ip6tables"
    };
    let rule = format!(
        "POSTROUTING -p tcp -m conntrack --ctorigdst {} --ctorigdstport {} -j MASQUERADE",
        address.ip(),
        address.port()
    );
    format!(
        "ExecStartPre=modprobe ip_vs\n\
         ExecStartPre=sysctl -w net.ipv4.vs.conntrack=1 net.ipv4.vs.expire_nodest_conn=1\n\
         ExecStartPre={iptables} -w -t nat -A {rule}\n\
         ExecStopPost=-{iptables} -w -t nat -D {rule}\n"
    )
}
