//! The order of the scenes.

use std::time::Instant;

use anyhow::Result;

use super::all_lost::all_lost;
use super::cluster_file::cluster_file;
use super::failure::failure;
use super::front_end::front_end;
use super::grow::grow;
use super::history::{Fixture, History};
use super::plan::plan;
use super::single_member::single_member;
use super::status::status;
use super::summary::summary;
use super::verify::verify;
use crate::demo::options::Options;

/// Runs all scenes.
///
/// # Errors
/// A scene fails.
pub(in crate::demo) async fn run(options: &Options, start: Instant) -> Result<()> {
    // Before any host is created, so that a missing program is reported immediately.
    let history = History::new(options)?;
    let mut fixture = Fixture::new(&options.etcdha, history)?;
    fixture.show.is_verbose = options.verbose;
    let fixture = &mut fixture;
    single_member(fixture).await?;
    cluster_file(fixture).await?;
    plan(fixture).await?;
    grow(fixture).await?;
    verify(fixture).await?;
    status(fixture).await?;
    failure(fixture).await?;
    summary(fixture, start).await?;
    all_lost(fixture).await?;
    front_end(fixture).await
}
