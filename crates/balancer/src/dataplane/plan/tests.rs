use std::net::Ipv4Addr;

use etcdha_model::{Forward, Scheduler};
use proptest::prelude::*;

use super::*;

/// Uses few addresses, so that generated states overlap. Service 3 is never ours.
fn key(number: u8) -> ServiceKey {
    ServiceKey {
        vip: Ipv4Addr::new(169, 254, 247, number / 2).into(),
        port: 6443 + u16::from(number % 2),
    }
}

fn settings() -> impl Strategy<Value = Settings> {
    let schedulers = prop::sample::select(Scheduler::ALL.to_vec());
    schedulers.prop_map(|scheduler| Settings {
        scheduler,
        ..Settings::default()
    })
}

fn servers() -> impl Strategy<Value = BTreeMap<SocketAddr, RealServer>> {
    let forward = prop::sample::select(Forward::ALL.to_vec());
    let server = (0..3_u32, forward).prop_map(|(weight, forward)| RealServer { weight, forward });
    let address = (0..5_u8).prop_map(|n| SocketAddr::from(([10, 0, 0, n], 6443)));
    prop::collection::btree_map(address, server, 0..5)
}

fn kernel_service() -> impl Strategy<Value = KernelService> {
    (prop::option::of(settings()), servers()).prop_map(|(settings, servers)| {
        let servers = servers.into_iter();
        let servers = servers.map(|(address, server)| (address, KernelServer::new(server)));
        KernelService {
            settings,
            servers: servers.collect(),
            counters: Default::default(),
        }
    })
}

fn kernel() -> impl Strategy<Value = KernelState> {
    let routes = prop::collection::btree_map(0..2_u8, (prop::option::of(0..3_u8), 0..2_u8), 0..2);
    let services = prop::collection::btree_map((0..4_u8).prop_map(key), kernel_service(), 0..4);
    let sysctls = prop::collection::btree_map(Just("a".to_owned()), "[01]", 0..2);
    let stale = prop::collection::btree_set((0..3_u8).prop_map(key), 0..2);
    (services, routes, sysctls, stale).prop_map(|(services, routes, sysctls, stale)| {
        let routes = routes.into_iter().map(|(vip, (source, owner))| {
            let source = source.map(|n| Ipv4Addr::new(10, 0, 1, n).into());
            let owner =
                [RouteOwner::Us, RouteOwner::Other("eth0".into())][usize::from(owner)].clone();
            (
                Ipv4Addr::new(169, 254, 247, vip).into(),
                VipRoute { source, owner },
            )
        });
        KernelState {
            services,
            routes: routes.collect(),
            sysctls,
            remote: BTreeSet::from([key(1)]),
            masqueraded: BTreeSet::from([key(1)]),
            stale,
        }
    })
}

fn desired() -> impl Strategy<Value = DesiredState> {
    let services = prop::collection::btree_map(0..3_u8, (settings(), servers()), 0..3);
    (services, any::<bool>()).prop_map(|(services, sysctl)| {
        let services = services.into_iter().map(|(number, (settings, servers))| {
            let key = key(number);
            (
                key,
                VirtualService {
                    key,
                    settings,
                    servers,
                },
            )
        });
        let services: BTreeMap<_, _> = services.collect();
        let sources = services
            .keys()
            .map(|key| (key.vip, Ipv4Addr::new(10, 0, 1, 1).into()));
        let sources = sources.collect();
        let sysctls = sysctl
            .then(|| ("a".to_owned(), "1".to_owned()))
            .into_iter()
            .collect();
        DesiredState {
            services,
            sources,
            sysctls,
            remote: BTreeSet::from([key(0)]),
            masqueraded: BTreeSet::from([key(2)]),
        }
    })
}

fn owned() -> BTreeSet<ServiceKey> {
    (0..3).map(key).collect()
}

/// Whether everything that we own in `kernel` is in the desired state.
fn is_in_sync(kernel: &KernelState, desired: &DesiredState) -> bool {
    let services = owned().into_iter().all(|key| {
        match (desired.services.get(&key), kernel.services.get(&key)) {
            (None, None) => true,
            (Some(service), Some(existing)) => {
                existing.settings == Some(service.settings)
                    && existing.servers.len() == service.servers.len()
                    && service
                        .servers
                        .iter()
                        .all(|(a, s)| existing.servers.get(a).is_some_and(|it| it.matches(*s)))
            }
            _ => false,
        }
    });
    let routes = desired.sources.iter().all(|(vip, source)| {
        let route = kernel.routes.get(vip);
        route.is_some_and(|route| route.owner == RouteOwner::Us && route.source == Some(*source))
    });
    let sysctls = desired
        .sysctls
        .iter()
        .all(|(name, value)| kernel.sysctls.get(name) == Some(value));
    let unmixed = desired.services.is_empty() || kernel.stale.is_empty();
    services
        && routes
        && sysctls
        && unmixed
        && kernel.remote == desired.remote
        && kernel.masqueraded == desired.masqueraded
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]
    #[test]
    fn the_plan_reaches_the_desired_state_from_any_state(mut kernel in kernel(), desired in desired()) {
        let before = kernel.clone();
        let usable = |state: &KernelState, key| state.services.get(&key).is_some_and(KernelService::is_usable);
        let operations = plan(&desired, &kernel, &owned());
        let mut states = vec![kernel.clone()];
        for operation in &operations {
            // The kernel refuses to add what exists, and to change or delete what doesn't.
            let there = |key, address| kernel.services.get(key).is_some_and(|it: &KernelService| it.servers.contains_key(address));
            match operation {
                Operation::AddService { key, .. } => prop_assert!(!kernel.services.contains_key(key)),
                Operation::SetService { key, .. } | Operation::DeleteService { key } => prop_assert!(kernel.services.contains_key(key)),
                Operation::AddServer { key, address, .. } => {
                    prop_assert!(kernel.services.contains_key(key) && !there(key, address));
                }
                Operation::SetServer { key, address, .. } | Operation::DeleteServer { key, address } => prop_assert!(there(key, address)),
                Operation::SetSysctl { .. } | Operation::RebuildTable { .. } | Operation::SetRemote { .. } | Operation::SetMasquerade { .. } | Operation::SetRoute { .. } | Operation::DeleteRoute { .. } => {}
            }
            prop_assert_ne!(operation.service(), Some(key(3)));
            kernel.apply(operation);
            states.push(kernel.clone());
        }
        prop_assert!(is_in_sync(&kernel, &desired));
        prop_assert_eq!(kernel.services.get(&key(3)), before.services.get(&key(3)));
        prop_assert_eq!(plan(&desired, &kernel, &owned()), vec![]);
        for key in owned() {
            if usable(&before, key) && usable(&kernel, key) {
                prop_assert!(states.iter().all(|state| usable(state, key)), "{operations:?}");
            }
        }
    }

    #[test]
    fn an_empty_desired_state_removes_all_we_own(mut kernel in kernel()) {
        let before = kernel.clone();
        for operation in plan(&DesiredState::default(), &kernel, &owned()) {
            kernel.apply(&operation);
        }
        prop_assert!(owned().iter().all(|key| !kernel.services.contains_key(key)));
        for (vip, route) in &kernel.routes {
            prop_assert_ne!(&route.owner, &RouteOwner::Us);
            prop_assert_eq!(before.routes.get(vip), Some(route));
        }
    }
}

#[test]
fn an_address_of_this_node_is_left_alone_and_reported() {
    let vip = key(0).vip;
    let source = "10.0.0.21".parse().unwrap();
    let desired = DesiredState {
        sources: [(vip, source)].into(),
        ..DesiredState::default()
    };
    let owner = RouteOwner::Address("dummy0".into());
    let routes = [(
        vip,
        VipRoute {
            source: Some(vip),
            owner,
        },
    )]
    .into();
    let kernel = KernelState {
        routes,
        ..KernelState::default()
    };
    assert_eq!(plan(&desired, &kernel, &BTreeSet::new()), []);
    assert_eq!(conflicts(&desired, &kernel), [(vip, "dummy0".to_owned())]);
}
