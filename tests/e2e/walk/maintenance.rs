//! Maintenance between the moves, from whatever state they have left.

use std::fs;

use anyhow::{Result, ensure};
use etcdha_testbed::EtcdRelease;

use super::driver::Walk;
use super::follow::End;
use super::hosts::NAMES;

impl Walk<'_> {
    pub(super) fn maintain(&mut self, number: usize) -> Result<()> {
        self.maybe_change_operator();
        let steps = 4 * self.view.voters().len();
        let mut lines = vec![
            "member restart".to_owned(),
            "etcd defrag --force".to_owned(),
            format!("certs renew-ca --validity {}y", 11 + number),
            "certs rotate etcd-ca --allow-other-clients".to_owned(),
        ];
        if self.hosts.release == EtcdRelease::V3_4 {
            lines.extend(vec![
                format!(
                    "etcd upgrade --to {}",
                    EtcdRelease::V3_5.version()
                );
                3
            ]);
        }
        let line = self.random.pick(&lines).unwrap();
        let (rotates, upgrades) = (line.contains("rotate"), line.contains("upgrade"));
        let old_ca = fs::read(&self.hosts.cluster.tls.ca)?;
        if rotates {
            // A spare host that is not declared would keep the old CA.
            self.write_file(&self.correct_file(&NAMES));
        }
        for name in NAMES.into_iter().filter(|_| upgrades) {
            let flag = "--container-runtime-endpoint=unix:///run/testbed-kubelet/runtime.sock";
            let flags = format!("KUBELET_KUBEADM_ARGS={flag}\n");
            let host = self.hosts.get(name);
            host.write("/var/lib/kubelet/kubeadm-flags.env", &flags)?;
        }
        self.hosts.is_rotating = rotates;
        // `maintenance::worst_day` loses members during a rotation and an upgrade.
        let may_last = !rotates && !upgrades && self.tolerates_a_loss();
        let fault = self.choose_fault(&[], steps, may_last);
        let end = self.carry_out(&line, fault)?;
        // The later moves know only one release and one CA.
        if (rotates || upgrades) && !matches!(end, End::Over) {
            self.carry_out(&line, None)?;
        } else if matches!(end, End::Left) {
            return Ok(());
        }
        if upgrades {
            self.hosts.release = EtcdRelease::V3_5;
        }
        self.repair(None)?;
        self.hosts.is_rotating = false;
        ensure!(
            !rotates || fs::read(&self.hosts.cluster.tls.ca)? != old_ca,
            "the CA is still the old one"
        );
        Ok(())
    }
}
