//! The `--expiring` flag, shared by the commands that issue certificates.

use clap::Args;
use etcdha_workflow::certs::on_host::ExpiryThreshold;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct ExpiringArgs {
    /// Treat certificates as expired this many days before they expire [default: 30, at most a
    /// third of its lifetime]
    #[arg(long, value_name = "DAYS", help_heading = "Behaviour")]
    expiring: Option<i64>,
}

impl ExpiringArgs {
    pub(super) fn near_end(self) -> ExpiryThreshold {
        self.expiring
            .map_or(ExpiryThreshold::LastThird, ExpiryThreshold::Days)
    }
}
