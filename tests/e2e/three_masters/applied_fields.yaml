# A value for each field that `apply` applies, and how to see it on a host without etcdha. The command
# `run` must print `shows` afterwards, and not before. It runs on m1, unless `host` names another.
# The test replaces OUTSIDE with a free address, and STORE with the address of an S3 server.

commands:
  - &etcd ps -ww -o args -C etcd
  - &certificate openssl x509 -noout -text -in /etc/kubernetes/pki/etcd/server.crt
  - &front-end cat /etc/etcdha/frontend/frontend.yaml
  - &haproxy systemctl is-active --quiet etcdha-haproxy && cat /etc/etcdha/proxy/haproxy.cfg
  - &keepalived systemctl is-active --quiet etcdha-keepalived && cat /etc/etcdha/proxy/keepalived.conf
  - &job systemctl show -p ExecStart etcdha-snapshot.service

fields:
  etcd.clusterToken:
    value: token-one
    run: kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get configmap kubeadm-config -o yaml
    shows: token-one
  etcd.quotaBackendBytes: {value: 4Gi, run: *etcd, shows: --quota-backend-bytes=4294967296}
  etcd.snapshotCount: {value: 5000, run: *etcd, shows: --snapshot-count=5000}
  etcd.extraArgs: {value: [{name: max-wals, value: '7'}], run: *etcd, shows: --max-wals=7}
  members[].extraAddresses: {value: ['fd00:1::11'], run: *certificate, shows: 'FD00:1:0:0:0:0:0:11'}
  members[].extraNames: {value: [own.example], run: *certificate, shows: own.example}
  pki.extraNames: {value: [all.example], run: *certificate, shows: all.example}
  pki.includeVip: {value: true, run: *certificate, shows: 169.254.247.1}
  addons:
    value: [addon.yaml]
    run: kubectl --kubeconfig /etc/kubernetes/admin.conf get configmaps
    shows: from-addon

  apiserver.certSANs:
    value: [api.example]
    run: openssl s_client -connect localhost:6443 </dev/null | openssl x509 -noout -text
    shows: api.example
  apiserver.extraArgs: {value: [{name: v, value: '1'}], run: ps -ww -o args -C kube-apiserver, shows: --v=1}
  apiserver.extraVolumes:
    value: [{name: a, hostPath: /srv/a, mountPath: /in-apiserver, pathType: DirectoryOrCreate}]
    run: cat /proc/$(pidof -s kube-apiserver)/mounts
    shows: /in-apiserver
  apiserver.files: {value: [{path: /srv/a/file, from: addon.yaml}], run: cat /srv/a/file, shows: from-addon}
  apiserver.encryptSecrets: {value: true, run: ps -ww -o args -C kube-apiserver, shows: pki/encryption.yaml}
  controllerManager.extraArgs: {value: [{name: v, value: '1'}], run: 'ps -ww -o args -p $(pidof -s kube-controller-manager)', shows: --v=1}
  controllerManager.extraVolumes:
    value: [{name: a, hostPath: /srv/b, mountPath: /in-manager, pathType: DirectoryOrCreate}]
    run: cat /proc/$(pidof -s kube-controller-manager)/mounts
    shows: /in-manager
  controllerManager.files: {value: [{path: /srv/b/file, from: addon.yaml}], run: cat /srv/b/file, shows: from-addon}
  scheduler.extraArgs: {value: [{name: v, value: '1'}], run: ps -ww -o args -C kube-scheduler, shows: --v=1}
  scheduler.extraVolumes:
    value: [{name: a, hostPath: /srv/c, mountPath: /in-scheduler, pathType: DirectoryOrCreate}]
    run: cat /proc/$(pidof -s kube-scheduler)/mounts
    shows: /in-scheduler
  scheduler.files: {value: [{path: /srv/c/file, from: addon.yaml}], run: cat /srv/c/file, shows: from-addon}

  frontend.secondVip: {value: 'fd00::1', host: w1, run: nft list ruleset, shows: 'fd00::1'}
  frontend.plane: {value: nft, host: w1, run: *front-end, shows: 'plane: nft'}
  frontend.scheduler: {value: lc, host: w1, run: *front-end, shows: 'scheduler: lc'}
  frontend.serveRemote: {value: true, host: w1, run: *front-end, shows: 'serveRemote: true'}
  frontend.accept: {value: [401], host: w1, run: *front-end, shows: '401'}
  frontend.failClosed: {value: true, host: w1, run: *front-end, shows: 'failClosed: true'}
  frontend.proxy.program: {value: haproxy, run: ps -o comm -C haproxy, shows: haproxy}
  # Either proxy may have the address.
  frontend.proxy.address: {value: OUTSIDE, run: 'curl -sk -m 5 https://OUTSIDE:9443/livez', shows: ok}
  frontend.proxy.port: {value: 9443, run: ss -ltn, shows: ':9443'}
  frontend.proxy.nodes: {value: [m1, w1], host: w1, run: ps -o comm -C haproxy, shows: haproxy}
  frontend.proxy.interface: {value: eth0, run: *keepalived, shows: interface eth0}
  frontend.proxy.routerId: {value: 61, run: *keepalived, shows: virtual_router_id 61}
  frontend.proxy.healthPort: {value: 8405, run: ss -ltn, shows: ':8405'}
  frontend.proxy.statsPassword:
    value: '$6$one$u1C4BduJmuVUnSz3nJKcsyvcJ8ZXJhPtTSdWQ0AjKqe0Dg'
    run: *haproxy
    shows: u1C4BduJmuVUnSz3

  backup.location: {value: 's3://etcd/fields', run: *job, shows: 's3://etcd/fields'}
  backup.copies: {value: [/var/backups/copy], run: ls /var/backups/copy, shows: .json}
  backup.every: {value: 2h, run: *job, shows: --every 120m}
  backup.at: {value: '01:00', run: *job, shows: '--at 01:00'}
  backup.keep.last: {value: 3, run: *job, shows: --keep-last 3}
  backup.keep.hourly: {value: 4, run: *job, shows: --keep-hourly 4}
  backup.keep.daily: {value: 5, run: *job, shows: --keep-daily 5}
  backup.keep.weekly: {value: 6, run: *job, shows: --keep-weekly 6}
  backup.recipients:
    value: [age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p]
    run: ls /var/backups/copy
    shows: .age
  backup.compress: {value: gzip, run: ls /var/backups/copy, shows: .gz}
  backup.continuous: {value: true, run: systemctl show -p SubState etcdha-follow.service, shows: running}
  backup.store.endpoint: {value: 'http://STORE', run: *job, shows: '--s3-endpoint http://STORE'}
  backup.store.region: {value: us-east-1, run: *job, shows: --s3-region us-east-1}
  backup.store.style: {value: path, run: *job, shows: --s3-style path}
  backup.store.ca: {value: store-ca.crt, run: *job, shows: --s3-ca}
  backup.store.credentials: {value: s3-credentials, run: *job, shows: --s3-credentials}
  backup.scratch: {value: /var/scratch, run: *job, shows: --scratch /var/scratch}
  backup.metricsFile: {value: /var/lib/metrics/etcd.prom, run: cat /var/lib/metrics/etcd.prom, shows: etcdha_}
