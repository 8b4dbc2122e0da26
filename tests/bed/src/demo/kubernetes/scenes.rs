//! The order of the scenes.

use std::time::Instant;

use anyhow::Result;

use super::cluster_file::cluster_file;
use super::grow::grow;
use super::history::{Fixture, History};
use super::power_loss::power_loss;
use super::single_master::single_master;
use super::verify::verify;
use super::without_m1::without_m1;
use crate::demo::options::Options;

/// Runs all scenes.
///
/// # Errors
/// A scene fails.
pub(in crate::demo) async fn run(options: &Options, start: Instant) -> Result<()> {
    // Before any host is created, so that a missing program is reported immediately.
    let history = History::new()?;
    let mut fixture = Fixture::with_systemd(&options.etcdha, history)?;
    fixture.show.is_verbose = options.verbose;
    let fixture = &mut fixture;
    single_master(fixture).await?;
    cluster_file(fixture).await?;
    grow(fixture).await?;
    power_loss(fixture).await?;
    verify(fixture, start).await?;
    without_m1(fixture).await
}
