//! Plans turning off the swap of a host that runs pods, both now and for every boot.

use etcdha_inventory::node_setup::{FSTAB, HostToPrepare};
use etcdha_model::host::{KernelChange, SwapPolicy, is_swap_line, swap_drop_in};
use etcdha_model::request::Query;
use etcdha_model::{Refusal, RefusalId, file_text};
use etcdha_steps::{Action, ChangeKernel};

use super::{DISABLED_PREFIX, FILE_HEADER, write};

pub(super) fn swap(host: &HostToPrepare) -> Result<Vec<Action>, Refusal> {
    let facts = &host.kernel;
    let sources = [&facts.swaps, &facts.fstab_swaps, &facts.swap_units];
    let has_swap = sources.iter().any(|it| !it.is_empty());
    if !host.runs_pods || !has_swap || facts.swap_policy == SwapPolicy::Allowed {
        return Ok(Vec::new());
    }
    if let SwapPolicy::Unknown(path) = &facts.swap_policy {
        let name = &host.name;
        let what = format!("{name}: {path} is not valid, and may allow the swap that it has");
        return Err(Refusal::new(
            RefusalId::SwapPolicyUnknown,
            what,
            "repair that file",
        ));
    }
    let mut actions = Vec::new();
    if !facts.fstab_swaps.is_empty() {
        let mut fstab = Vec::new();
        for line in host.fstab.split_inclusive(|byte| *byte == b'\n') {
            if is_swap_line(&file_text(line)) {
                fstab.extend(DISABLED_PREFIX.as_bytes());
            }
            fstab.extend(line);
        }
        let what = "/etc/fstab without swap";
        actions.push(write(host, what, FSTAB, Some(&host.fstab), fstab));
    }
    for unit in &facts.swap_units {
        let (path, settings) = swap_drop_in(unit);
        let (what, path) = (
            format!("a drop-in that disables {unit}"),
            path.to_string_lossy(),
        );
        actions.push(write(
            host,
            &what,
            &path,
            None,
            format!("{FILE_HEADER}{settings}"),
        ));
    }
    actions.extend(facts.swaps.iter().map(|place| {
        let place = place.clone();
        Action::ChangeKernel(ChangeKernel {
            now: KernelChange::SwapOff {
                place: place.clone(),
            },
            back: KernelChange::SwapOn { place },
        })
    }));
    Ok(actions)
}

pub(super) fn swap_note(host: &HostToPrepare) -> Option<String> {
    let HostToPrepare {
        name,
        kernel: facts,
        ..
    } = host;
    let is_turned_off = host.runs_pods && facts.swap_policy == SwapPolicy::Fails;
    let has_no_source = facts.fstab_swaps.is_empty() && facts.swap_units.is_empty();
    (is_turned_off && has_no_source && !facts.swaps.is_empty()).then(|| {
        format!(
            "On {name}, neither /etc/fstab nor a known unit turns its swap on. If a script does, \
             it comes back: run {} after the next boot.",
            Query::CheckNodes
        )
    })
}

#[cfg(test)]
mod tests {
    use etcdha_examples::unprepared_host;

    use super::*;
    use crate::commands::node_prepare::plan;
    use crate::commands::node_prepare::tests::{render_host, spec};

    #[test]
    fn swap_is_disabled_whatever_the_line_ends_with_and_an_unknown_source_is_noted() {
        let mut host = unprepared_host();
        host.fstab = b"/swap.img none swap sw\r\n".to_vec();
        assert!(render_host(&host).contains("etcdha: /swap.img none swap sw\r\n"));
        assert_eq!(swap_note(&host), None);
        host.kernel.fstab_swaps.clear();
        host.kernel.swap_units.clear();
        assert!(swap_note(&host).unwrap().contains("after the next boot"));
    }

    #[test]
    fn the_rest_of_fstab_stays_out_of_the_plan() {
        let mut host = unprepared_host();
        host.fstab
            .extend(b"//nas/b /b cifs user=etcd,pass=hush 0 0\n");
        assert!(
            render_host(&host).contains("hush"),
            "the file keeps the line"
        );
        let stored = serde_json::to_string(&plan(&spec(), &[host]).unwrap()).unwrap();
        assert!(!stored.contains("hush"), "{stored}");
    }
}
