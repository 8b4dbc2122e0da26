//! Renders the units with which `apply` runs the distribution's haproxy, nginx and keepalived.

use std::path::Path;

use super::MARK;
use crate::proxy_pod::ProxyProgram;

/// Renders the unit of a program with its configuration in `file`, whose path needs no quoting.
pub fn render_proxy_unit(program: ProxyProgram, file: &Path) -> String {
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
        ProxyProgram::Keepalived => format!(
            "RuntimeDirectory=etcdha-keepalived\n\
             ExecStart=/usr/sbin/keepalived --dont-fork --vrrp -f {file} \
             --pid /run/etcdha-keepalived/main.pid --vrrp_pid /run/etcdha-keepalived/vrrp.pid\n\
             ExecReload=/bin/sh -c 'kill -HUP $MAINPID'\n"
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
