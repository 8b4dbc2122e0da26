# A TLS etcd cluster in containers on a private network: m1 runs, m2 to m5 wait to join, and etcdha
# runs in "ops". All of the hosts' files are under ./compose-data, so the cluster comes back after
# stop, kill or down. Each member starts with exactly the arguments of the static pod that etcdha
# wrote for it.
#
# scripts/compose calls "docker compose" or "docker-compose", whichever works. The first time, it
# builds the images from this repository and Debian's packages, without a registry.
#
#   scripts/compose up -d
#   scripts/compose exec ops etcdha member add m2 m3 --yes
#   scripts/compose exec m1 etcdctl put greeting hello
#   scripts/compose exec ops etcdha status
#   scripts/compose down -v        then remove compose-data yourself
#
# ETCD_IMAGE, ETCDHA_IMAGE   override the images
# COMPOSE_DATA               overrides ./compose-data
# COMPOSE_NET                the first three octets of a network to use instead of 172.30.254.0/24;
#                            the cluster file (COMPOSE_CLUSTER_FILE) must use addresses in it

x-ops: &ops
  image: ${ETCDHA_IMAGE:-etcdha/etcdha:dev}
  working_dir: /srv/etcdha
  environment:
    ETCDHA_STATE_DIR: /srv/etcdha/state
  volumes:
    - ${COMPOSE_DATA:-./compose-data}:/srv/etcdha
    - ${COMPOSE_CLUSTER_FILE:-./tests/compose/etcdha.yaml}:/etc/etcdha/etcdha.yaml:ro
    - bed:/opt/testbed

# A host with only etcd and a kubelet stand-in, which starts etcd from its static pod manifest.
x-host: &host
  image: ${ETCD_IMAGE:-etcdha/etcd:3.5}
  entrypoint: [/opt/testbed/testbed, pods, /etc/kubernetes/manifests]
  environment:
    ETCDCTL_ENDPOINTS: https://127.0.0.1:2379
    ETCDCTL_CACERT: /etc/kubernetes/pki/etcd/ca.crt
    ETCDCTL_CERT: /etc/kubernetes/pki/etcd/healthcheck-client.crt
    ETCDCTL_KEY: /etc/kubernetes/pki/etcd/healthcheck-client.key
  depends_on:
    manifest: {condition: service_completed_successfully}

services:
  # Creates what kubeadm leaves on the first host: a CA, certificates and one member's static pod.
  # Each of the two does so only once, because etcdha changes these files later.
  certs:
    <<: *ops
    networks: {etcd: {}}
    entrypoint: [/opt/testbed/testbed, once, /srv/etcdha/.has-certificates]
    command: [etcdha, certs, gen, m1, --on, hosts, --yes]

  manifest:
    <<: *ops
    networks: {etcd: {}}
    entrypoint: [/opt/testbed/testbed, once, /srv/etcdha/.has-manifest]
    command: [etcdha, render, static-pod, m1, --initial-members, m1, --out, /manifests/etcd.yaml]
    volumes:
      - ${COMPOSE_DATA:-./compose-data}:/srv/etcdha
      - ${COMPOSE_DATA:-./compose-data}/hosts/m1/etc/kubernetes/manifests:/manifests
      - ${COMPOSE_CLUSTER_FILE:-./tests/compose/etcdha.yaml}:/etc/etcdha/etcdha.yaml:ro
      - bed:/opt/testbed:ro
    depends_on:
      certs: {condition: service_completed_successfully}

  ops:
    <<: *ops
    networks: {etcd: {}}
    entrypoint: [/opt/testbed/testbed, idle]
    depends_on:
      manifest: {condition: service_completed_successfully}

  m1:
    <<: *host
    hostname: m1
    volumes:
      - ${COMPOSE_DATA:-./compose-data}/hosts/m1/etc/kubernetes:/etc/kubernetes
      - ${COMPOSE_DATA:-./compose-data}/hosts/m1/var/lib/etcd:/var/lib/etcd
      - bed:/opt/testbed:ro
    networks: {etcd: {ipv4_address: "${COMPOSE_NET:-172.30.254}.11"}}

  m2:
    <<: *host
    hostname: m2
    volumes:
      - ${COMPOSE_DATA:-./compose-data}/hosts/m2/etc/kubernetes:/etc/kubernetes
      - ${COMPOSE_DATA:-./compose-data}/hosts/m2/var/lib/etcd:/var/lib/etcd
      - bed:/opt/testbed:ro
    networks: {etcd: {ipv4_address: "${COMPOSE_NET:-172.30.254}.12"}}

  m3:
    <<: *host
    hostname: m3
    volumes:
      - ${COMPOSE_DATA:-./compose-data}/hosts/m3/etc/kubernetes:/etc/kubernetes
      - ${COMPOSE_DATA:-./compose-data}/hosts/m3/var/lib/etcd:/var/lib/etcd
      - bed:/opt/testbed:ro
    networks: {etcd: {ipv4_address: "${COMPOSE_NET:-172.30.254}.13"}}

  m4:
    <<: *host
    hostname: m4
    volumes:
      - ${COMPOSE_DATA:-./compose-data}/hosts/m4/etc/kubernetes:/etc/kubernetes
      - ${COMPOSE_DATA:-./compose-data}/hosts/m4/var/lib/etcd:/var/lib/etcd
      - bed:/opt/testbed:ro
    networks: {etcd: {ipv4_address: "${COMPOSE_NET:-172.30.254}.14"}}

  m5:
    <<: *host
    hostname: m5
    volumes:
      - ${COMPOSE_DATA:-./compose-data}/hosts/m5/etc/kubernetes:/etc/kubernetes
      - ${COMPOSE_DATA:-./compose-data}/hosts/m5/var/lib/etcd:/var/lib/etcd
      - bed:/opt/testbed:ro
    networks: {etcd: {ipv4_address: "${COMPOSE_NET:-172.30.254}.15"}}

networks:
  etcd:
    driver: bridge
    ipam:
      config:
        - subnet: ${COMPOSE_NET:-172.30.254}.0/24

volumes:
  # The kubelet stand-in's binary. Docker populates the empty volume from etcdha's image.
  bed: {}
