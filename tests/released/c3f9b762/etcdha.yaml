# What etcdha manages. etcdha lint checks this file, etcdha config schema
# describes every field. Commented lines show defaults.
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: released

# stacked: etcd is a static pod on every control plane node; external: hosts of its own.
topology: external

# What every etcd member shares.
etcd:
  # The release that runs. Flags and probes follow it.
  version: 3.5.30
  # image: registry.k8s.io/etcd:3.5.24-0
  # dataDir: /var/lib/etcd
  # clientPort: 2379
  # peerPort: 2380
  # metricsPort: 2381
  # snapshotCount: 10000
  # Maximum size of the database; etcd's own default is 2Gi.
  # quotaBackendBytes: 8Gi
  # Token of a new cluster; the default is its name.
  # clusterToken: prod-2
  # More flags of etcd. They override etcdha's own.
  # extraArgs: [{name: auto-compaction-retention, value: "8"}]
  # resources:
  #   requests: {cpu: 100m, memory: 100Mi}
  #   limits: {}
  # The systemd unit of each member in an external topology.
  service:
    unit: /etc/systemd/system/etcd.service
    environmentFile: /etc/etcd/etcd.env
    binary: /usr/local/bin/etcd
    user: etcd
    manage: true

# The nodes, each with the address it advertises. Optional: extraAddresses, extraNames,
# roles, topology, and etcdName if the member's name in etcd differs. For a host other than this
# machine, set ssh: root@ADDRESS, or root: to where its root directory is mounted.
members:
  - name: m1
    address: 10.0.0.11
    ssh: m1
  - name: m2
    address: 10.0.0.12
    ssh: m2
  - name: m3
    address: 10.0.0.13
    ssh: m3

# Certificates. Directories are relative to this file.
pki:
  ca: {cert: m1:/etc/etcd/pki/etcd/ca.crt, key: m1:/etc/etcd/pki/etcd/ca.key}
  # Where etcdha keeps the CA, and each node's files in nodes/NAME.
  # dir: pki
  # Where the certificates are on each host.
  hostDir: /etc/etcd/pki
  # File names: kubeadm (etcd/server.crt) or cfssl (server.pem).
  # layout: kubeadm
  # An existing CA to adopt. Without one, etcdha makes it.
  # ca: {cert: ca.crt, key: ca.key}
  # A directory with cfssl's files (ca-config.json …) in place of the built-in ones.
  # templates: pki-templates
  # keyAlgorithm: ecdsa-p256
  # leafValidity: 5y
  # caValidity: 10y
  # DNS names and addresses added to every server and peer certificate.
  # extraNames: [etcd.example.com]
  # includeVip: false

# Kubernetes around this etcd, for etcdha render kubeadm.
kubernetes:
  # The release that runs.
  # version: v1.31.2
  # Where its images come from, if not from kubeadm's registry.
  # imageRepository: registry.example.com/k8s
  # kube-proxy: iptables, ipvs or nftables.
  # proxyMode: nftables
networking:
  # serviceSubnet: 10.96.0.0/12
  # podSubnet: 10.244.0.0/16
  # dnsDomain: cluster.local
apiserver:
  # port: 6443
  # Where every node reaches the apiservers; the default is frontend.vip.
  # controlPlaneEndpoint: api.example.com:6443
  # Names and addresses in its certificate beyond those of the nodes and the endpoint.
  # certSANs: [api.example.com]
  # More flags of kube-apiserver. They override kubeadm's own.
  # extraArgs: [{name: audit-log-maxage, value: "30"}]

# The virtual address in front of the apiservers, balanced by every node's kernel.
frontend:
  # vip: 169.254.247.1
  # An address of the other family, for a dual-stack cluster.
  # secondVip: fd65:7463:6468:6100::1
  # The default is the apiservers' port.
  # port: 6443
  # ipvs, nft, or auto: ipvs if the kernel has it.
  # plane: auto
  # scheduler: rr
  # Also balance traffic that a node forwards for others.
  # serveRemote: false
  # Healthy status codes of /readyz besides 200: 401 if anonymous requests are refused.
  # accept: []
  # Refuse connections while no apiserver is ready, rather than try all.
  # failClosed: false
  # For haproxy, keepalived and nginx instead: etcdha render frontend.
  # proxy:
    # nodes: [m1, m2]
    # interface: eth0
    # routerId: 51
    # healthPort: 8404
    # statsPassword: "$6$…"
backup:
  location: /var/backups/etcd
  keep: {last: 4}
  recipients: [age1gnpc6jmx6v2sq6wah02g9t2nz4atygcpx8e676p5wyzk8vyvf4cqkqquuk]
  compress: zstd
  continuous: true
