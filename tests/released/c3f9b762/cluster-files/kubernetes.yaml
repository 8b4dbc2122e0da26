# Missing fields have their defaults. etcdha config schema describes every field.
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: released
topology: stacked
etcd:
  version: 3.5.30
members:
  - name: m1
    address: 10.0.0.11
    ssh: m1
pki:
  ca: {cert: m1:/etc/kubernetes/pki/etcd/ca.crt, key: m1:/etc/kubernetes/pki/etcd/ca.key}
kubernetes:
  version: v1.34.3
networking:
  podSubnet: 10.244.0.0/16
scheduler: {extraArgs: [{name: profiling, value: "false"}], extraVolumes: [{name: extra, hostPath: /etc/extra, mountPath: /etc/extra, pathType: DirectoryOrCreate}]}
frontend: {vip: 169.254.247.1}
apiserver: {encryptSecrets: true, controlPlaneEndpoint: "api.kubernetes.internal:6443"}
