# What `apply` does when a field of the cluster file is set, changed and deleted on a running cluster.
# Every field of the schema needs a case. A second case for a field has a remark after its name.
#
#   values   the value that is set, and the one that it is changed to
#   with     other keys that the field needs; the cluster has them from the start
#   expect   the result, unless `single` (one master), `three` (three masters) or `plain` (an etcd
#            without Kubernetes) has another one
#
# The results:
#
#   applied                   each value takes steps, and a second run has nothing to do
#   refused                   the refusal names the field, but a cluster that has the value is accepted
#   always refused            the refusal names the field, whatever the value
#   no effect, because …      there is nothing to do
#   not simulated, because …  the simulator can't show what happens
#   A, then B                 A for the first value, and B for the second
#
# A deleted field is applied, left as it runs, or refused by its name. `members[]` is the first member.

shared:
  - &no-kubernetes no effect, because a plain etcd has no Kubernetes
  - &only-pods no effect, because only static pods have it
  - &only-units no effect, because only services have it
  - &new-certificates no effect, because it holds for the certificates that are made from now on
  - &finds-files no effect, because it only says where etcdha finds files that no member reads
  - &reaches-hosts no effect, because it only says how etcdha reaches the hosts
  # A master balances only if the endpoint is an address. It resolves a name to itself.
  - &front-end {apiserver.controlPlaneEndpoint: '169.254.247.1:6443', frontend.vip: 169.254.247.1}
  - &proxy
    apiserver.controlPlaneEndpoint: 'api.prod.internal:6443'
    frontend.vip: 169.254.247.1
    frontend.proxy: {program: haproxy, address: 10.0.0.100, interface: eth0}
  - &backup {backup: {location: /var/backups/etcd}}
  - &store {backup: {location: 's3://bucket/etcd', unencrypted: true, store: {credentials: /a.ini}}}
  - &server {pki.files.server: {cert: s.crt, key: s.key}}
  - &peer {pki.files.peer: {cert: p.crt, key: p.key}}
  - &client {pki.files.client: {cert: c.crt, key: c.key}}
  - &apiserver {pki.files.apiserver: {cert: c.crt, key: c.key}}
  - &ca {pki.ca: {cert: ca.crt, key: ca.key}}

cases:
  apiVersion: {values: [etcdha.dev/v1alpha1, etcdha.dev/v1alpha1], expect: 'no effect, because it has only one value'}
  kind: {values: [Cluster, Cluster], expect: 'no effect, because it has only one value'}
  name: {values: [one, two], expect: 'no effect, because it is shown, and gives a new cluster its defaults'}
  topology:
    values: [external, external]
    expect: always refused
    plain: not simulated, because the file then declares masters, which the collector looks for

  etcd.version: {values: [3.5.20, 3.5.30], expect: applied}
  etcd.version (older): {values: [3.5.15, 3.4.30], expect: always refused}
  etcd.image: {values: ['a.example/etcd:3.5.16-0', 'b.example/etcd:3.5.16-0'], expect: refused, plain: *only-pods}
  etcd.dataDir: {values: [/data/a, /data/b], expect: refused}
  etcd.clientPort: {values: [2479, 2579], expect: refused, three: always refused}
  etcd.peerPort: {values: [2480, 2580], expect: refused, three: always refused}
  etcd.clientTls: {values: [false, true], expect: refused}
  etcd.peerTls: {values: [false, true], expect: refused}
  etcd.metricsPort: {values: [2481, 2581], expect: refused}
  # With an endpoint, it is stored in kubeadm-config.
  etcd.clusterToken: {values: [one, two], expect: 'no effect, because etcd reads it only when a cluster is created', three: applied}
  etcd.quotaBackendBytes: {values: [4Gi, 8Gi], expect: applied}
  etcd.snapshotCount: {values: [5000, 20000], expect: applied}
  etcd.extraArgs: {values: [[{name: max-wals, value: '7'}], [{name: max-wals, value: '8'}]], expect: applied}
  etcd.resources.requests.cpu: {values: [200m, 300m], expect: refused, plain: *only-pods}
  etcd.resources.requests.memory: {values: [200Mi, 300Mi], expect: refused, plain: *only-pods}
  etcd.resources.limits.cpu: {values: ['2', '3'], expect: refused, plain: *only-pods}
  etcd.resources.limits.memory: {values: [2Gi, 3Gi], expect: refused, plain: *only-pods}
  etcd.staticPod: {values: [true, false], expect: 'no effect, because a stacked member is always a pod', plain: refused}
  etcd.service.unit: {values: [/etc/systemd/system/a.service, /etc/systemd/system/b.service], expect: *only-units, plain: refused}
  etcd.service.environmentFile: {values: [/etc/a.env, /etc/b.env], expect: *only-units, plain: refused}
  etcd.service.binary: {values: [/opt/a/etcd, /opt/b/etcd], expect: *only-units, plain: refused}
  etcd.service.user: {values: [one, two], expect: *only-units, plain: refused}
  etcd.service.manage: {values: [false, true], expect: 'no effect, because it says who restarts a service'}

  members[].name: {values: [one, two], expect: refused}
  members[].address: {values: [10.0.0.31, 10.0.0.32], expect: refused}
  members[].extraAddresses: {values: [[10.0.1.1], [10.0.1.2]], expect: applied}
  members[].extraNames: {values: [[a.example], [b.example]], expect: applied}
  members[].etcdName: {values: [one, two], expect: refused}
  members[].clientHost: {values: [a.example, b.example], expect: refused}
  members[].peerHost: {values: [a.example, b.example], expect: refused}
  members[].dataDir: {values: [/data/a, /data/b], expect: refused}
  members[].roles:
    values: [[etcd], [etcd]]
    expect: always refused
    plain: no effect, because that is its role; any other asks for Kubernetes
  members[].topology:
    values: [external, external]
    expect: always refused
    single: not simulated, because a file whose only member leaves is invalid
    plain: no effect, because that is the cluster's topology
  members[].root: {values: [/mnt/a, /mnt/b], expect: 'not simulated, because the collector refuses it (host-files-only)'}
  members[].ssh: {values: [root@a.example, root@b.example], expect: *reaches-hosts}
  members[].state: {values: [absent, present], expect: 'not simulated, because the tests of reset simulate how a node leaves'}

  pki.dir: {values: [a, b], expect: 'no effect, because it is on the machine of the operator'}
  pki.hostDir: {values: [/etc/a, /etc/b], expect: refused}
  pki.layout: {values: [cfssl, kubeadm], expect: 'always refused, then no effect, because that is what runs', plain: refused}
  pki.files.ca: {values: [a.crt, b.crt], expect: refused}
  pki.files.server.cert: {values: [a.crt, b.crt], with: *server, expect: refused}
  pki.files.server.key: {values: [a.key, b.key], with: *server, expect: refused}
  pki.files.peer.cert: {values: [a.crt, b.crt], with: *peer, expect: refused}
  pki.files.peer.key: {values: [a.key, b.key], with: *peer, expect: refused}
  pki.files.client.cert: {values: [a.crt, b.crt], with: *client, expect: *finds-files}
  pki.files.client.key: {values: [a.key, b.key], with: *client, expect: *finds-files}
  pki.files.apiserver.cert: {values: [a.crt, b.crt], with: *apiserver, expect: *finds-files}
  pki.files.apiserver.key: {values: [a.key, b.key], with: *apiserver, expect: *finds-files}
  pki.ca.cert: {values: [a.crt, b.crt], with: *ca, expect: *new-certificates}
  pki.ca.key: {values: [a.key, b.key], with: *ca, expect: *new-certificates}
  pki.templates: {values: [a, b], expect: *new-certificates}
  pki.profile: {values: [a, b], expect: *new-certificates}
  pki.keyAlgorithm: {values: [rsa-2048, ecdsa-p384], expect: *new-certificates}
  pki.leafValidity: {values: [2y, 3y], expect: *new-certificates}
  pki.caValidity: {values: [15y, 20y], expect: *new-certificates}
  pki.extraNames: {values: [[a.example], [b.example]], expect: applied}
  pki.includeVip: {values: [true, false], with: *front-end, expect: 'applied, then no effect, because no name is taken out'}

  kubernetes.version: {values: [v1.33.1, v1.35.0], expect: refused, plain: *no-kubernetes}
  kubernetes.upgrade.batchSize: {values: [2, 3], expect: &only-upgrades 'no effect, because it holds for the next upgrade'}
  kubernetes.upgrade.drainTimeout: {values: [5m, '0'], expect: *only-upgrades}
  kubernetes.upgrade.mastersOnly: {values: [true, false], expect: *only-upgrades}
  kubernetes.imageRepository: {values: [a.example, b.example], expect: refused, plain: *no-kubernetes}
  kubernetes.proxyMode: {values: [nftables, ipvs], expect: refused, plain: *no-kubernetes}
  kubeadm.config: {values: [a.yaml, b.yaml], expect: refused, plain: *no-kubernetes}
  addons: {values: [[a.yaml], [b.yaml]], expect: applied, plain: *no-kubernetes}
  networking.serviceSubnet: {values: [10.112.0.0/16, 10.113.0.0/16], expect: refused, plain: *no-kubernetes}
  networking.podSubnet: {values: [10.200.0.0/16, 10.201.0.0/16], expect: refused, plain: *no-kubernetes}
  networking.dnsDomain: {values: [a.local, b.local], expect: refused, plain: *no-kubernetes}

  apiserver.port: {values: [7443, 7444], expect: refused, three: always refused, plain: *no-kubernetes}
  apiserver.controlPlaneEndpoint: {values: ['a.example:6443', 'b.example:6443'], with: *front-end, expect: refused, plain: *no-kubernetes}
  apiserver.certSANs: {values: [[a.example], [b.example]], expect: applied, plain: *no-kubernetes}
  apiserver.extraArgs: &flags
    values: [[{name: v, value: '2'}], [{name: v, value: '3'}]]
    expect: applied
    plain: *no-kubernetes
  apiserver.extraVolumes: &volumes
    values: [[{name: a, hostPath: /srv, mountPath: /a}], [{name: a, hostPath: /srv, mountPath: /b}]]
    expect: applied
    plain: *no-kubernetes
  apiserver.files: &files
    values: [[{path: /srv/file, from: a.yaml}], [{path: /srv/file, from: b.yaml}]]
    expect: applied
    plain: *no-kubernetes
  apiserver.encryptSecrets: {values: [true, false], expect: 'applied, then refused', plain: *no-kubernetes}
  controllerManager.extraArgs: *flags
  controllerManager.extraVolumes: *volumes
  controllerManager.files: *files
  scheduler.extraArgs: *flags
  scheduler.extraVolumes: *volumes
  scheduler.files: *files

  frontend.vip: {values: [169.254.247.2, 169.254.247.3], with: *front-end, expect: refused, plain: *no-kubernetes}
  frontend.secondVip:
    values: ['fd00::1', 'fd00::2']
    with:
      apiserver.controlPlaneEndpoint: '169.254.247.1:6443'
      frontend.vip: 169.254.247.1
      members[].extraAddresses: ['fd00:1::11']
    expect: applied, then refused
    plain: *no-kubernetes
  frontend.port: {values: [7443, 7444], with: *front-end, expect: always refused, plain: *no-kubernetes}
  frontend.plane: {values: [nft, ipvs], with: *front-end, expect: applied, plain: *no-kubernetes}
  frontend.scheduler: {values: [lc, sh], with: *front-end, expect: applied, plain: *no-kubernetes}
  frontend.serveRemote: {values: [true, false], with: *front-end, expect: applied, plain: *no-kubernetes}
  frontend.accept: {values: [[401], [403]], with: *front-end, expect: applied, plain: *no-kubernetes}
  frontend.failClosed: {values: [true, false], with: *front-end, expect: applied, plain: *no-kubernetes}
  frontend.proxy.program: {values: [nginx, haproxy], with: *proxy, expect: applied, plain: *no-kubernetes}
  frontend.proxy.address: {values: [10.0.0.101, 10.0.0.102], with: *proxy, expect: applied, plain: *no-kubernetes}
  frontend.proxy.port: {values: [9443, 9444], with: *proxy, expect: applied, plain: *no-kubernetes}
  frontend.proxy.nodes: {values: [[m1], [m2, m1]], with: *proxy, expect: applied, single: 'not simulated, because one master leaves no choice', plain: *no-kubernetes}
  frontend.proxy.interface: {values: [eth1, eth2], with: *proxy, expect: applied, plain: *no-kubernetes}
  frontend.proxy.routerId: {values: [61, 71], with: *proxy, expect: applied, plain: *no-kubernetes}
  frontend.proxy.healthPort: {values: [8405, 8406], with: *proxy, expect: applied, plain: *no-kubernetes}
  frontend.proxy.statsPassword:
    values: ['$6$one$u1C4BduJmuVUnSz3nJKcsyvcJ8ZXJhPtTSdWQ0AjKqe0Dg', '$6$two$u1C4BduJmuVUnSz3nJKcsyvcJ8ZXJhPtTSdWQ0AjKqe0Dg']
    with: *proxy
    expect: applied
    plain: *no-kubernetes

  backup.location: {values: [/var/backups/a, /var/backups/b], expect: applied}
  backup.copies: {values: [[/mnt/a], [/mnt/b]], with: *backup, expect: applied}
  backup.every: {values: [1h, 2h], with: *backup, expect: applied}
  backup.at: {values: ['01:00', '02:00'], with: *backup, expect: applied}
  backup.keep.last: {values: [3, 4], with: *backup, expect: applied}
  backup.keep.hourly: {values: [3, 4], with: *backup, expect: applied}
  backup.keep.daily: {values: [3, 4], with: *backup, expect: applied}
  backup.keep.weekly: {values: [3, 4], with: *backup, expect: applied}
  backup.recipients:
    values:
      - [age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p]
      - [age1vgffd05xz43c72hj6fvfl2cr8a0cc5r6jnverthjqgvgqlpnyflqajn8dm]
    with: *backup
    expect: applied
  backup.unencrypted: {values: [true, false], with: *backup, expect: 'no effect, because it only permits a store without a recipient'}
  backup.compress: {values: [gzip, 'zstd:19'], with: *backup, expect: applied}
  backup.continuous: {values: [true, false], with: *backup, expect: applied}
  backup.store.endpoint: {values: ['https://a.example', 'https://b.example'], with: *store, expect: applied}
  backup.store.region: {values: [eu-west-1, eu-west-2], with: *store, expect: applied}
  backup.store.style: {values: [path, host], with: *store, expect: applied}
  backup.store.ca: {values: [/a.pem, /b.pem], with: *store, expect: applied}
  backup.store.credentials: {values: [/b.ini, /a.ini], with: *store, expect: applied}
  backup.scratch: {values: [/data/a, /data/b], with: *store, expect: applied}
  backup.metricsFile: {values: [/var/lib/a/etcd.prom, /var/lib/b/etcd.prom], with: *backup, expect: applied}

  ssh.user: {values: [one, two], expect: *reaches-hosts}
  ssh.command: {values: [/opt/a/ssh, /opt/b/ssh], expect: *reaches-hosts}
