# A TLS etcd cluster in containers on a private network: m1 runs, m2 to m5 wait to join, and etcdha
# runs in "ops". All of the hosts' files are under ./compose-data, with certificates from `etcdha
# certs gen`. Each member starts with exactly the arguments of the static pod that etcdha wrote for
# it.
#
#   scripts/images                 builds the images from Debian packages, without a registry
#   docker-compose up -d           one member runs, four hosts wait
#   docker-compose exec ops etcdha member add m2 m3 --yes
#   docker-compose exec ops etcdha member add m4 m5 --yes
#   docker-compose exec ops etcdha status
#   docker-compose down -v         then remove compose-data yourself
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
  image: ${ETCD_IMAGE:-quay.io/coreos/etcd:v3.5.16}
  entrypoint: [/opt/testbed/testbed, pods, /etc/kubernetes/manifests]
  depends_on:
    manifest: {condition: service_completed_successfully}

services:
  # Creates what kubeadm leaves on the first host: a CA, certificates and one member's static pod.
  certs:
    <<: *ops
    networks: {etcd: {}}
    command: [certs, gen, m1, --on, hosts, --yes]

  manifest:
    <<: *ops
    networks: {etcd: {}}
    command: [manifest, etcd, m1, --initial-members, m1, --out, /manifests/etcd.yaml]
    volumes:
      - ${COMPOSE_DATA:-./compose-data}/hosts/m1/etc/kubernetes/manifests:/manifests
      - ${COMPOSE_CLUSTER_FILE:-./tests/compose/etcdha.yaml}:/etc/etcdha/etcdha.yaml:ro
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
