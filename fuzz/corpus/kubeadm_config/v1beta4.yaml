apiVersion: kubeadm.k8s.io/v1beta4
apiServer:
  certSANs: [lb.test]
  extraArgs:
  - {name: audit-policy-file, value: /audit/policy.yaml}
  extraVolumes:
  - {mountPath: /audit, readOnly: true}
controlPlaneEndpoint: lb.test:6443
etcd:
  local:
    dataDir: /var/lib/etcd
