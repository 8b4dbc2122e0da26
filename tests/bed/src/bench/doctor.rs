//! The benchmark behind `benches/doctor`: how the time and memory of `doctor` grow with the hosts.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::by_ssh::{Access, Fixture};
use super::hosts::CommonOptions;
use super::ratios::Times;

const MOST_HOSTS: usize = 100;
const SIZES: [usize; 3] = [5, 10, MOST_HOSTS];

/// The longest time for the smallest cluster.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Ten times the hosts may take ten times the time and memory, and a fifth more for noise.
const GROWTH_LIMIT: u32 = 12;

/// The round trip to an operator on another continent.
const DELAY: Duration = Duration::from_millis(100);

const ROUND_TRIP_LIMIT: f64 = 30.0;

/// The exit code of `doctor` if it has found problems.
const PROBLEMS_FOUND: i32 = 5;

#[derive(Clone, Copy)]
struct Cost {
    time: Duration,
    kibibytes: u32,
}

/// Measures `doctor` on each size of cluster.
///
/// # Errors
/// `doctor` fails, or a limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let fixture = runtime.block_on(Fixture::new::<MOST_HOSTS>(options, SIZES))?;
    let [small, medium, large] = SIZES.map(|hosts| measure(&fixture, hosts, options.rounds));
    let (small, medium, large) = (small?, medium?, large?);
    let delay = fixture.use_link(options.link, DELAY)?;
    println!("with a round trip of {delay:?}:");
    let far = measure(&fixture, SIZES[0], options.rounds)?;
    let round_trips = far.time.saturating_sub(small.time).div_duration_f64(delay);
    println!("That makes {round_trips:.0} round trips in turn.");
    ensure!(
        small.time <= TIME_LIMIT,
        "five hosts take more than {TIME_LIMIT:?}"
    );
    ensure!(
        large.time <= medium.time * GROWTH_LIMIT,
        "the time grows faster than the number of hosts"
    );
    ensure!(
        large.kibibytes <= medium.kibibytes * GROWTH_LIMIT,
        "the memory grows faster than the number of hosts"
    );
    ensure!(
        round_trips <= ROUND_TRIP_LIMIT,
        "doctor waits for more than {ROUND_TRIP_LIMIT} round trips"
    );
    Ok(())
}

/// Prints and returns the median time and the highest memory of all rounds.
fn measure(fixture: &Fixture, hosts: usize, rounds: u8) -> Result<Cost> {
    let file = fixture.dir.join(Access::Ssh.file(hosts));
    let mut text = fs::read_to_string(&file)?;
    for number in 2..=hosts {
        let name = format!("name: m{number},");
        let as_worker = format!("{name} roles: [worker],");
        if !text.contains(&as_worker) {
            text = text.replace(&name, &as_worker);
        }
    }
    fs::write(&file, text)?;
    // The first run copies etcdha to the hosts.
    examine(fixture, hosts)?;
    let costs = (0..rounds).map(|_| examine(fixture, hosts));
    let costs = costs.collect::<Result<Vec<_>>>()?;
    let times = Times(costs.iter().map(|cost| cost.time).collect());
    let kibibytes = costs.iter().map(|cost| cost.kibibytes).max().unwrap_or(0);
    println!("{hosts:>3} hosts  {times}  {:>4} MiB", kibibytes / 1024);
    Ok(Cost {
        time: times.median(),
        kibibytes,
    })
}

fn examine(fixture: &Fixture, hosts: usize) -> Result<Cost> {
    let mut command = Command::new("/usr/bin/time");
    command
        .args(["--quiet", "--format=%M", "--output=memory"])
        .arg(&fixture.etcdha)
        .args([
            "--config",
            &Access::Ssh.file(hosts),
            "doctor",
            "--save",
            "saved",
        ]);
    fixture.as_operator(&mut command);
    let begin = Instant::now();
    let output = command.output().context("run doctor under GNU time")?;
    let time = begin.elapsed();
    ensure!(
        matches!(output.status.code(), Some(0 | PROBLEMS_FOUND)),
        "doctor failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    // A run that skips hosts would be fast for the wrong reason.
    let saved: serde_json::Value = serde_json::from_slice(&fs::read(fixture.dir.join("saved"))?)?;
    let seen = saved["inventory"]["hosts"].as_array().into_iter().flatten();
    let reached = seen.filter(|host| host["access"]["known"] == "ssh").count();
    ensure!(
        reached == hosts,
        "doctor reached {reached} of {hosts} hosts"
    );
    fs::remove_file(fixture.dir.join("saved"))?;
    let kibibytes = fs::read_to_string(fixture.dir.join("memory"))?
        .trim()
        .parse()?;
    Ok(Cost { time, kibibytes })
}
