//! Applies every rule to every file.

use super::check::{Check, Sink};
use super::file_set::FileSet;
use super::report::{Finding, LintReport, Location, Unchecked};
use super::rules::CHECKS;
use super::subject::{LintFile, Workload};
use crate::flags::Program;

/// Lints manifests, alone and against each other.
pub fn lint(files: &[LintFile]) -> LintReport {
    let file_set = FileSet::new(files);
    let mut found: Vec<(usize, Finding)> = Vec::new();
    let mut unchecked = Vec::new();
    for &(rule, check) in CHECKS.iter().copied().flatten() {
        let sink = apply(check, &file_set);
        for problem in sink.problems {
            found.push((
                problem.file,
                Finding {
                    rule,
                    severity: rule.severity(),
                    location: Location {
                        file: files[problem.file].file.clone(),
                        line: problem.at.line,
                        column: problem.at.column,
                    },
                    message: problem.message,
                    fix: problem.fix,
                },
            ));
        }
        unchecked.extend(sink.unknown.into_iter().map(|(file, missing)| Unchecked {
            rule,
            file: files[file].file.clone(),
            missing,
        }));
    }
    found.sort_by(|(a_file, a), (b_file, b)| {
        (a_file, a.location.line, a.location.column, a.rule).cmp(&(
            b_file,
            b.location.line,
            b.location.column,
            b.rule,
        ))
    });
    let findings = found.into_iter().map(|(_, finding)| finding).collect();
    LintReport {
        findings,
        unchecked,
        files: files.len(),
    }
}

fn apply(check: Check, file_set: &FileSet<'_>) -> Sink {
    let mut sink = Sink::default();
    let of = |program: Program| {
        file_set
            .workloads
            .iter()
            .filter(move |w| w.program == program && !w.has_hidden_flags())
    };
    match check {
        Check::File(check) => {
            for (index, file) in file_set.files.iter().enumerate() {
                sink.file = index;
                check(file, &mut sink);
            }
        }
        Check::Program(check) => each(file_set.workloads.iter(), check, &mut sink),
        Check::Etcd(check) => each(of(Program::Etcd), check, &mut sink),
        Check::Apiserver(check) => each(of(Program::Apiserver), check, &mut sink),
        Check::CrossFile(check) => check(file_set, &mut sink),
    }
    sink
}

fn each<'w, 'a: 'w>(
    workloads: impl Iterator<Item = &'w Workload<'a>>,
    check: fn(&Workload<'_>, &mut Sink),
    sink: &mut Sink,
) {
    for workload in workloads {
        sink.file = workload.index;
        check(workload, sink);
    }
}
