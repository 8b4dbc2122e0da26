# The cluster of docker-compose.yml. Paths are those inside the ops container.
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: compose
etcd:
  version: 3.5.16
pki:
  dir: /srv/etcdha/pki
members:
  - {name: m1, address: 172.30.254.11, root: /srv/etcdha/hosts/m1}
  - {name: m2, address: 172.30.254.12, root: /srv/etcdha/hosts/m2}
  - {name: m3, address: 172.30.254.13, root: /srv/etcdha/hosts/m3}
  - {name: m4, address: 172.30.254.14, root: /srv/etcdha/hosts/m4}
  - {name: m5, address: 172.30.254.15, root: /srv/etcdha/hosts/m5}
