//! `etcdha undo`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;

use super::args::{ChangeArgs, EtcdArgs, GlobalArgs};
use super::change::{self, ChangeResult, Interruption, Scope, StateArgs, StepEvents, list};
use super::cluster_args::ClusterArgs;
use super::cluster_source;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::json::v1;
use super::output::{Consent, Output, Page, Report, Table, Tone, clean, wrapped};
use super::runtime::block_on;
use crate::model::{ClusterSpec, shell_word};
use crate::ops::node_files::{OPERATOR, local_node, operator_node};
use crate::ops::receipt_owner::{Owner, is_of_another, owner};
use crate::ops::receipts::{FoundReceipt, Listing, read_all};
use crate::ops::way_back::{
    Fate, WayBack, concerned, expired, fates, undo_text, vote_here, votes, way_back,
};
use crate::ops::{host_identity, machine_name};
use crate::plan::{ClusterRecord, Receipt, ReceiptError, RolledBack, World, roll_back};

/// Undo the latest change, as far as possible
///
/// Example:
///   $ etcdha undo --dry-run
///   $ etcdha undo
///
/// Takes back its steps in reverse order, up to the first one that can't be undone. Earlier steps
/// stay in effect. A voting member keeps its certificates, manifest and data; remove it with
/// `etcdha member remove` first. Replaced files get their old mode and owner back.
///
/// Exit codes: 0 all was taken back, 3 refused, 4 some steps remain
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct UndoArgs {
    /// Receipt of the change [default: this cluster's latest that is still in effect]
    #[arg(value_name = "RECEIPT")]
    receipt: Option<PathBuf>,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A receipt and the cluster that it is about.
struct Target {
    found: FoundReceipt,
    spec: Option<ClusterSpec>,
}

/// The steps that would be taken back.
struct UndoPlan<'a> {
    found: &'a FoundReceipt,
    way: WayBack,
}

impl Report for UndoPlan<'_> {
    const KIND: &'static str = "UndoPlan";

    fn document(&self) -> impl Serialize {
        v1::UndoPlan {
            receipt: self.found.path.display().to_string(),
            command: &self.found.receipt.plan.command,
            steps: self.way.steps.iter().map(|index| index + 1).collect(),
            ends_at: self.way.why.as_deref(),
            half_done: self.numbers(Fate::HalfDone),
            open: self.numbers(Fate::Open),
            staying: self.numbers(Fate::Stays),
            never_begun: self.numbers(Fate::NeverBegun),
        }
    }

    fn page(&self, page: &mut Page) {
        let plan = &self.found.receipt.plan;
        let count = steps(self.way.steps.len());
        page.line(format!(
            "Plan: take back {count} of {}{}",
            plan.command,
            self.ended()
        ));
        page.blank();
        let mut table = Table::new(["STEP", "ON", "DONE", "UNDO"]).hanging(4);
        for &index in &self.way.steps {
            let step = &plan.steps[index];
            let record = &self.found.receipt.steps[index];
            let what = format!("{:>2}  {}", index + 1, clean(&step.action.to_string()));
            let done = match record.state.is_done() {
                true => "yes".to_owned(),
                false => Tone::Warn.paint("in part"),
            };
            table.row([what, step.on.clone(), done, undo_text(step, record)]);
        }
        page.table(&table);
        self.draw_others(page);
    }
}

impl UndoPlan<'_> {
    fn numbers(&self, fate: Fate) -> Vec<usize> {
        let fates = fates(&self.found.receipt, &self.way)
            .into_iter()
            .enumerate();
        let wanted = fates.filter(|(_, found)| *found == fate);
        wanted.map(|(index, _)| index + 1).collect()
    }

    /// Where the run was ended, if it was.
    fn ended(&self) -> String {
        let receipt = &self.found.receipt;
        let last = receipt.steps.iter().rposition(|it| it.state.has_begun());
        match last.filter(|_| receipt.is_unfinished()) {
            Some(last) => format!(
                ", which ended at step {} of {}",
                last + 1,
                receipt.steps.len()
            ),
            None => String::new(),
        }
    }

    /// The steps that are not in the table.
    fn draw_others(&self, page: &mut Page) {
        let mut lines = Vec::new();
        let mut tell = |fate, mark: &str, what: &str| {
            let numbers = self.numbers(fate);
            if !numbers.is_empty() {
                lines.push(format!("{mark}{} {what}", named(&numbers)));
            }
        };
        tell(
            Fate::Open,
            "! ",
            "may have taken effect, and has no way back: if it has, what came before stays.",
        );
        tell(Fate::NeverBegun, "", "never begun.");
        tell(Fate::Idle, "", "only looked or waited.");
        tell(Fate::Undone, "", "taken back before.");
        tell(Fate::Stays, "", "still in effect afterwards.");
        if let Some(why) = &self.way.why {
            lines.push(format!("! The way back ends at {}", clean(why)));
        }
        if !lines.is_empty() {
            page.blank();
        }
        for line in lines {
            page.line(wrapped(&line));
        }
    }
}

fn steps(count: usize) -> String {
    match count {
        1 => "1 step".to_owned(),
        _ => format!("{count} steps"),
    }
}

/// `Step 3:`, `Steps 3, 5 to 9:`.
fn named(numbers: &[usize]) -> String {
    let mut runs: Vec<(usize, usize)> = Vec::new();
    for &number in numbers {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => runs.push((number, number)),
        }
    }
    let runs = runs.iter().map(|(first, last)| match last - first {
        0 => first.to_string(),
        1 => format!("{first}, {last}"),
        _ => format!("{first} to {last}"),
    });
    let noun = if numbers.len() == 1 { "Step" } else { "Steps" };
    format!("{noun} {}:", runs.collect::<Vec<_>>().join(", "))
}

pub(super) fn run(args: &UndoArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let state = args.state.dir();
    let Some(target) = find(args, global, output)? else {
        return change::nothing_to_do("no plan is in effect", output);
    };
    let found = &target.found;
    let scope = Scope::of_receipt(&found.receipt, target.spec.as_ref());
    if !args.change.dry_run {
        // Nobody is asked about what can't be done now.
        drop(scope.lock(&state, "undo")?);
    }
    let way = observe(args, &target, &found.receipt)?;
    if way.steps.is_empty() {
        return Err(no_way_back(found, way));
    }
    let plan = UndoPlan { found, way };
    if output.propose(&plan, args.change, "Take this back?")? == Consent::DryRun {
        return Ok(ExitCode::Done);
    }
    let _lock = scope.lock(&state, "undo")?;
    change::demand_none(&state, &scope)?;
    let receipt = load(&found.path)?;
    if receipt != found.receipt || observe(args, &target, &receipt)? != plan.way {
        return Err(change::changed(&found.path));
    }
    let back = take_back(args, &target, plan.way.end, output)?;
    output.note(match back.undone.len() {
        1 => "1 step was taken back.".to_owned(),
        count => format!("{count} steps were taken back."),
    });
    if let Some(error) = &back.unrecorded {
        output.warn(format!(
            "the receipt does not say so, since it can't be written: {error}"
        ));
    }
    if !back.remaining.is_empty() {
        return Err(partly(&found.path, &back, plan.way.why));
    }
    output.emit(&ChangeResult::Undone(&found.path))?;
    Ok(ExitCode::Done)
}

fn no_way_back(found: &FoundReceipt, way: WayBack) -> CliError {
    CliError::refused("no-way-back", "none of its steps can be taken back")
        .detail(way.why.unwrap_or_default())
        .detail(format!("receipt: {}", found.path.display()))
        .fix("the receipt says what was done; undo it by hand")
}

fn partly(path: &Path, back: &RolledBack, why: Option<String>) -> CliError {
    let error = CliError::partial("some steps are still in effect", path)
        .detail(format!("still in effect: step {}", list(&back.remaining)));
    match why {
        Some(why) => error.detail(format!("the way back ends at {why}")),
        None => error.fix("correct the cause, then: etcdha undo"),
    }
}

fn take_back(
    args: &UndoArgs,
    target: &Target,
    end: usize,
    output: &Output,
) -> Result<RolledBack, CliError> {
    let FoundReceipt { path, receipt } = target.found.clone();
    let mut world = world(args, target.spec.as_ref(), &receipt)?;
    let events = StepEvents::new(output, &target.found.receipt.plan);
    let guard = Interruption {
        output,
        receipt: Some(path.clone()),
        next: "Go on: etcdha undo".to_owned(),
    };
    block_on(async {
        let back = roll_back(receipt, path, end, &mut world, &events).await;
        guard.averted();
        back
    })
}

/// Finds the receipt that was named, or the latest in effect of this cluster.
fn find(args: &UndoArgs, global: &GlobalArgs, output: &Output) -> Result<Option<Target>, CliError> {
    let Declared { spec, mistakes } = declared(args, global)?;
    let cluster = spec.as_ref().map(ClusterRecord::of);
    let found = match &args.receipt {
        Some(path) => {
            let receipt = load(path)?;
            let whose = cluster.as_ref().map(|cluster| owner(&receipt, cluster));
            if let Some(Owner::Other(other)) = whose {
                return Err(of_another(path, &other));
            }
            Some(FoundReceipt {
                path: path.clone(),
                receipt,
            })
        }
        None => {
            let mut newest = listed(&args.state, output)?.receipts.into_iter().rev();
            newest.find(|found| {
                let receipt = &found.receipt;
                !receipt.in_effect().is_empty() && !is_of_another(receipt, cluster.as_ref())
            })
        }
    };
    let Some(found) = found else { return Ok(None) };
    if let Some(mistakes) = mistakes.filter(|_| needs_file(&found.receipt)) {
        return Err(mistakes);
    }
    if spec.is_none() && !is_all_here(&found.receipt) {
        return Err(unknown_hosts(&found.receipt));
    }
    Ok(Some(Target { found, spec }))
}

/// Nobody says where the hosts are that the plan changed.
fn unknown_hosts(receipt: &Receipt) -> CliError {
    match member_flags(receipt) {
        Some(flags) => CliError::usage("the plan was made for hosts that were named in flags")
            .fix(format!("name them again: etcdha undo {flags}")),
        None => cluster_source::no_file(),
    }
}

/// The flags of a receipt's command that say who the members are and where, ready to be copied; none where no member
/// was named in flags.
fn member_flags(receipt: &Receipt) -> Option<String> {
    let mut flags = Vec::new();
    let mut words = receipt.arguments.iter();
    while let Some(word) = words.next() {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) if name.starts_with("--") => (name, Some(value)),
            _ => (word.as_str(), None),
        };
        if matches!(name, "--member" | "--member-root") {
            let value = value.or_else(|| words.next().map(String::as_str));
            flags.extend(value.map(|value| format!("{name} {}", shell_word(value))));
        }
    }
    let names_member = flags.iter().any(|flag| flag.starts_with("--member "));
    names_member.then(|| flags.join(" "))
}

/// True where only the operator's own directories were changed.
fn is_all_here(receipt: &Receipt) -> bool {
    let nodes = receipt.plan.nodes();
    nodes.iter().all(|node| *node == OPERATOR)
}

/// True where a plan can't be taken back without the cluster file: it says where the hosts are, and whose a receipt
/// is that was written in another directory. A plan from flags needs neither.
fn needs_file(receipt: &Receipt) -> bool {
    if member_flags(receipt).is_some() {
        return false;
    }
    let is_from_here = std::env::current_dir().is_ok_and(|here| here == receipt.directory);
    !is_all_here(receipt) || (receipt.cluster.is_some() && !is_from_here)
}

fn of_another(path: &Path, other: &str) -> CliError {
    CliError::refused("other-cluster", "the receipt is about another cluster")
        .detail(path.display().to_string())
        .found(other)
        .fix("name that cluster's file: etcdha --config FILE undo RECEIPT")
}

/// The receipts of the state directory, with a word about those that can't be read.
pub(super) fn listed(state: &StateArgs, output: &Output) -> Result<Listing, CliError> {
    let state = state.dir();
    change::believe(&state)?;
    change::learn(&state).map_err(receipt_error)?;
    let listing = read_all(&change::receipts(&state)).map_err(receipt_error)?;
    for error in &listing.damaged {
        output.warn(format!("passed over: {error}"));
    }
    Ok(listing)
}

pub(super) fn load(path: &Path) -> Result<Receipt, CliError> {
    Receipt::load_trusted(path).map_err(receipt_error)
}

pub(super) fn receipt_error(error: ReceiptError) -> CliError {
    match &error {
        ReceiptError::Distrusted(why) => change::distrusted(why),
        _ => error.into(),
    }
}

/// The cluster of the file or the flags.
#[derive(Default)]
struct Declared {
    /// None where there is neither, as for plans that changed only the operator's own directories.
    spec: Option<ClusterSpec>,
    /// Why the file is of no use. Not every plan needs it.
    mistakes: Option<CliError>,
}

fn declared(args: &UndoArgs, global: &GlobalArgs) -> Result<Declared, CliError> {
    let by_flags = !args.cluster.member.is_empty();
    let spec = match cluster_source::load_if_there(global) {
        Ok(Some(spec)) => cluster_source::with_flags(spec, &args.cluster)?,
        Ok(None) if by_flags => cluster_source::from_flags(&args.cluster)?,
        Ok(None) => return Ok(Declared::default()),
        Err(mistakes) => {
            let spec = by_flags.then(|| cluster_source::from_flags(&args.cluster));
            return Ok(Declared {
                spec: spec.transpose()?,
                mistakes: Some(mistakes),
            });
        }
    };
    Ok(Declared {
        spec: Some(spec),
        mistakes: None,
    })
}

/// Looks at what is there today, and how far back that leaves the way.
fn observe(args: &UndoArgs, target: &Target, receipt: &Receipt) -> Result<WayBack, CliError> {
    if let Some(spec) = &target.spec {
        let changed = receipt.plan.nodes();
        let members = spec.members.iter();
        let members = members.filter(|it| changed.contains(it.name.as_str()));
        host_identity::demand(spec, members)?;
    }
    let mut nodes = concerned(receipt);
    let is_here = nodes.remove(OPERATOR);
    let mut found = BTreeMap::new();
    if let Some(spec) = target.spec.as_ref().filter(|_| !nodes.is_empty()) {
        let access = super::etcd::access(&args.etcd, Some(spec)).map_err(|error| error.one_line());
        found = block_on(votes(spec, access, &nodes))?;
    }
    if is_here {
        found.insert(OPERATOR.to_owned(), vote_here(receipt));
    }
    let expired = expired(receipt, target.spec.as_ref(), Timestamp::now());
    Ok(way_back(receipt, &found, &expired))
}

/// Nodes from the cluster file or flags, etcd where the plan has touched it.
fn world(
    args: &UndoArgs,
    spec: Option<&ClusterSpec>,
    receipt: &Receipt,
) -> Result<World, CliError> {
    let members = spec.iter().flat_map(|spec| &spec.members);
    // What was done on another machine's own files can't be taken back here.
    let own = receipt.is_from(&machine_name()).then(operator_node);
    let nodes = members.map(local_node).chain(own).collect();
    let touches_etcd = receipt.plan.steps.iter().any(|step| step.voters.is_some());
    let access = match touches_etcd {
        true => Some(super::etcd::access(&args.etcd, spec)?),
        false => None,
    };
    Ok(World {
        nodes,
        access,
        backup_dir: change::backups(&args.state.dir()),
        ..World::default()
    })
}
