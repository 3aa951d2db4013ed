# The table of every-key.test.ts. Each entry is a map of a Compose file, by its path.
#
# `with` sets values, by path, that make the map valid and put it to use. `web.` is short for `services.web.`.
# Each other line is `KEY: [EFFECT, VALUE, MORE]`. Setting KEY to VALUE must have the EFFECT: a different `spec`,
# a different `build` request, a different `path` to create, a `blocked` apply, a `note` or an `error`.
# MORE extends `with`.

"":
  # Compose ignores `version` too.
  version: [none, "3.8"]
  name: [spec, other]
  include: [spec, [more.yaml]]
  models: [note, { small: { model: ai/small } }]
  services: [spec, { api: { image: api } }]
  networks: [spec, { default: { internal: true } }]
  volumes: [spec, { data: { x-muster-copies: 2 } }]
  configs: [spec, { c: { content: b } }, { web.configs: [c] }]
  secrets: [spec, { s: { environment: WORD } }, { web.secrets: [s] }]
  x-muster-secrets: [spec, [WORD], { web.environment: [WORD] }]
include.0:
  with: { include: [{ path: more.yaml }] }
  path: [spec, base.yaml]
  project_directory: [spec, sub]
  env_file: [spec, a.env]

web:
  attach: [note, false]
  build: [build, sub]
  cap_add: [spec, [NET_ADMIN]]
  cap_drop: [spec, [CHOWN]]
  command: [spec, run]
  configs: [spec, [c]]
  container_name: [spec, front]
  cpus: [spec, 2]
  depends_on: [spec, [db]]
  deploy: [spec, { replicas: 2 }]
  develop: [note, { watch: [] }]
  devices: [spec, [/dev/fuse]]
  dns: [spec, 192.0.2.1]
  dns_opt: [spec, [rotate]]
  dns_search: [spec, example.org]
  domainname: [spec, example.org]
  entrypoint: [spec, run]
  env_file: [spec, a.env]
  environment: [spec, [A=b]]
  expose: [spec, [81], { web.expose: [80], web.x-hosts: [example.org] }]
  extends: [spec, db]
  extra_hosts: [spec, ["nas:192.0.2.1"]]
  group_add: [spec, [video]]
  gpus: [spec, all]
  healthcheck: [spec, { test: check }]
  hostname: [spec, front]
  image: [spec, other]
  init: [spec, true]
  ipc: [spec, host]
  labels: [spec, [a=b]]
  links: [spec, [db]]
  logging: [note, { driver: none }]
  mem_limit: [spec, 1g]
  mem_reservation: [spec, 1g]
  memswap_limit: [note, 2g]
  network_mode: [spec, host]
  networks: [spec, [back]]
  pid: [spec, host]
  pids_limit: [spec, 50]
  platform: [note, linux/amd64]
  ports: [spec, ["80:80"]]
  pre_stop: [spec, [{ command: stop }]]
  privileged: [spec, true]
  profiles: [spec, [debug]]
  pull_policy: [spec, always]
  read_only: [spec, true]
  restart: [spec, always]
  runtime: [spec, runsc]
  scale: [spec, 2]
  secrets: [spec, [s]]
  security_opt: [spec, [no-new-privileges]]
  shm_size: [spec, 1g]
  stdin_open: [spec, true]
  stop_grace_period: [spec, 1m]
  stop_signal: [spec, SIGINT]
  sysctls: [spec, [net.core.somaxconn=9]]
  tmpfs: [spec, "/run:exec", { web.tmpfs: /run }]
  tty: [spec, true]
  ulimits: [spec, { nofile: 99 }]
  user: [spec, app]
  volumes: [spec, ["data:/data"]]
  working_dir: [spec, /app]
  x-api: [spec, self]
  x-hosts: [spec, [example.org], { web.expose: [80] }]
  x-programs: [spec, { tools/reporter: { a: b } }]
  x-muster-api: [spec, self]
  x-muster-hosts: [spec, [example.org], { web.expose: [80] }]
  x-muster-programs: [spec, { tools/reporter: { a: b } }]
  x-muster-copies: [spec, 2, { web.volumes: ["data:/data"] }]
  x-muster-failover: [spec, fast, &copies { web.volumes: ["data:/data"], web.x-muster-copies: 2 }]
  x-muster-storage: [spec, 3Gi, *copies]
  x-muster-sync-every: [spec, 7s, *copies]
  x-muster-verify-every: [spec, 3d, *copies]
  x-muster-write-through: [spec, true, *copies]
  x-muster-reach: [spec, [machines]]
  x-muster-job: [spec, { tries: 2 }]
  x-muster-schedule: [spec, "30 2 * * *"]
  x-muster-scale: [spec, { min: 0, max: 1 }, { web.ports: [80] }]
  x-muster-vm: [spec, { boot: /kernel }, { web.runtime: vm }]
  x-muster-watch-traffic: [spec, "false"]
  x-muster-warm: [spec, true, { web.runtime: vm, web.ports: [80] }]
web.x-muster-scale:
  with:
    {
      web.deploy.resources.reservations.cpus: 1,
      web.ports: [80],
      web.x-muster-scale: { min: 0, max: 3, cpu: 50% },
    }
  min: [spec, 1]
  max: [spec, 4]
  cpu: [spec, 70%]
  idle: [spec, 7m]
  sleep: [spec, freeze]
  wait: [spec, 7s]
web.extends:
  with: { web.extends: { service: db }, services.other: { image: other, user: other } }
  service: [spec, other]
  file: [spec, base.yaml]
web.build:
  with: { web.build: { context: . } }
  context: [build, sub]
  dockerfile: [build, Other]
  dockerfile_inline: [build, FROM a]
  args: [build, [A=b]]
  labels: [build, [a=b]]
  additional_contexts: [build, [more=sub]]
  extra_hosts: [build, [nas=192.0.2.1]]
  no_cache: [build, true]
  platforms: [build, [linux/arm64]]
  pull: [build, true]
  secrets: [build, [s]]
  ssh: [build, [default]]
  target: [build, app]
  network: [build, host]
  shm_size: [build, 1g]
  cache_from: [note, [a]]
  cache_to: [note, [a]]
  isolation: [note, default]
  provenance: [note, true]
  sbom: [note, true]
  tags: [note, [a]]
  entitlements: [error, [network.host]]
  no_cache_filter: [error, [a]]
  privileged: [error, true]
  ulimits: [error, { nofile: 99 }]
web.build.secrets.0:
  with: { web.build: { secrets: [{ source: s }] }, secrets.other: { environment: WORD } }
  source: [build, other]
  target: [build, other]
  uid: [note, "1"]
  gid: [note, "1"]
  mode: [note, "0400"]
web.healthcheck:
  with: { web.healthcheck: { test: check } }
  test: [spec, other]
  interval: [spec, 7s]
  timeout: [spec, 7s]
  retries: [spec, 7]
  start_period: [spec, 70s]
  start_interval: [note, 7s]
  disable: [spec, true]
web.depends_on.db:
  with: { web.depends_on: { db: { condition: service_started } } }
  condition: [spec, service_healthy]
  required: [note, false]
  restart: [note, true]
web.env_file.0:
  with: { web.env_file: [{ path: a.env }] }
  path: [spec, sub/.env]
  required: [error, true, { web.env_file: [{ path: absent.env, required: false }] }]
  format: [spec, raw]
web.pre_stop.0:
  with: { web.pre_stop: [{ command: stop }] }
  command: [spec, other]
  user: [error, root]
  privileged: [error, true]
  working_dir: [error, /app]
  environment: [error, [A=b]]
web.devices.0:
  with: { web.devices: [{ source: /dev/sdb, target: /dev/sdb }] }
  source: [spec, /dev/sdc]
  target: [spec, /dev/sdc]
  permissions: [spec, r]
web.ulimits.nofile:
  with: { web.ulimits: { nofile: { soft: 10, hard: 90 } } }
  soft: [spec, 20]
  hard: [spec, 20]
web.logging:
  with: { web.logging: { driver: local } }
  driver: [error, syslog]
  options: [spec, { max-size: 3m }]
web.logging.options:
  with: { web.logging: { options: {} } }
  max-size: [spec, 3m]
  max-file: [spec, 7]
web.ports.0:
  with: { web.ports: [{ target: 80, published: 80 }] }
  target: [spec, 81]
  published: [spec, 81]
  host_ip: [spec, 127.0.0.1]
  protocol: [spec, udp]
  mode: [spec, host]
  x-muster-public: [spec, "false"]
  name: [note, web]
  app_protocol: [note, http]

web.deploy:
  with: { web.deploy: {} }
  endpoint_mode: [error, dnsrr]
  labels: [spec, [a=b]]
  mode: [spec, global]
  placement: [spec, { max_replicas_per_node: 1 }]
  replicas: [spec, 2]
  resources: [spec, { limits: { cpus: 2 } }]
  restart_policy: [spec, { condition: any }]
  rollback_config: [note, {}]
  update_config: [spec, { parallelism: 2 }]
web.deploy.placement:
  with: { web.deploy: { placement: {} } }
  constraints: [spec, [node.labels.disk==ssd]]
  preferences: [note, [{ spread: node.labels.rack }]]
  max_replicas_per_node: [spec, 1]
web.deploy.placement.preferences.0:
  with: { web.deploy: { placement: { preferences: [{ spread: node.labels.zone }] } } }
  spread: [note, node.labels.rack]
web.deploy.resources:
  with: { web.deploy: { resources: {} } }
  limits: [spec, { cpus: 2 }]
  reservations: [spec, { cpus: 2 }]
web.deploy.resources.limits:
  with: { web.deploy: { resources: { limits: {} } } }
  cpus: [spec, 2]
  memory: [spec, 1g]
  pids: [spec, 50]
web.deploy.resources.reservations:
  with: { web.deploy: { resources: { reservations: {} } } }
  cpus: [spec, 2]
  memory: [spec, 1g]
  devices: [spec, [{ capabilities: [gpu] }]]
  generic_resources: [error, [{}]]
web.deploy.resources.reservations.devices.0:
  with: { web.deploy: { resources: { reservations: { devices: [{ capabilities: [gpu] }] } } } }
  driver: [spec, amd]
  count: [spec, 1]
  device_ids: [spec, ["1"]]
  capabilities: [error, [tpu]]
  options: [error, { virtualization: false }]
web.deploy.restart_policy:
  with: { web.deploy: { restart_policy: { condition: on-failure } } }
  condition: [spec, any]
  delay: [note, 7s]
  max_attempts: [spec, 7]
  window: [note, 7s]
web.deploy.update_config:
  with: { web.deploy: { update_config: {} } }
  parallelism: [spec, 2]
  delay: [spec, 7s]
  failure_action: [spec, pause]
  monitor: [spec, 7s]
  max_failure_ratio: [note, 0.5]
  order: [spec, start-first]
# The note about rollback_config covers its keys.
web.deploy.rollback_config:
  with: { web.deploy: {} }
  parallelism: [note, 2]
  delay: [note, 7s]
  failure_action: [note, pause]
  monitor: [note, 7s]
  max_failure_ratio: [note, 0.5]
  order: [note, start-first]

web.volumes.0:
  with: { web.volumes: [{ type: volume, source: data, target: /data }] }
  type: [spec, bind]
  source: [spec, other]
  target: [spec, /other]
  read_only: [spec, true]
  consistency: [note, cached]
  bind: [note, { create_host_path: false }]
  volume: [spec, { subpath: a }]
  tmpfs: [note, { size: 1m }]
  image: [note, { subpath: a }]
  content: [path, text, &absent { web.volumes: [{ type: bind, source: /srv/absent, target: /data }] }]
  is_directory: [path, false, *absent]
  isDirectory: [path, false, *absent]
  mode: [path, "0600", { web.volumes: [{ type: bind, source: /srv/absent, target: /data, content: a }] }]
web.volumes.0.bind:
  with: *absent
  propagation: [spec, rslave]
  create_host_path: [path, false]
  recursive: [note, disabled]
  selinux: [note, z]
web.volumes.0.volume:
  with: { web.volumes: [{ type: volume, source: data, target: /data }] }
  nocopy: [error, true]
  subpath: [spec, a]
  labels: [note, [a=b]]
web.volumes.0.tmpfs:
  with: { web.volumes: [{ type: tmpfs, target: /run }] }
  size: [spec, 1m]
  mode: [note, "0700"]
volumes.data:
  with: { web.volumes: ["data:/data"] }
  driver: [error, other]
  driver_opts: [spec, { type: none, o: bind, device: /srv }]
  external: [blocked, true]
  labels: [note, [a=b]]
  name: [note, other]
  x-muster-copies: [spec, 2]
  x-muster-storage: [spec, 3Gi, &replicated { volumes.data.x-muster-copies: 2 }]
  x-muster-failover: [spec, fast, *replicated]
  x-muster-sync-every: [spec, 7s, *replicated]
  x-muster-verify-every: [spec, 3d, *replicated]
  x-muster-multi-writer: [spec, true]
volumes.data.driver_opts:
  with: { web.volumes: ["data:/data"], volumes.data.driver_opts: { type: nfs, device: "nas:/a" } }
  type: [spec, nfs4]
  device: [spec, "nas:/b"]
  o: [spec, soft]

web.networks.back:
  with: { web.networks: { back: {} } }
  aliases: [spec, [front]]
  driver_opts: [error, { a: b }]
  gw_priority: [note, 1]
  priority: [note, 1]
  interface_name: [error, eth7]
  ipv4_address: [note, 192.0.2.7]
  ipv6_address: [note, "2001:db8::7"]
  link_local_ips: [error, [169.254.0.7]]
  mac_address: [error, "02:00:00:00:00:07"]
networks.back:
  with: { web.networks: [back] }
  attachable: [note, true]
  driver: [error, macvlan]
  driver_opts: [error, { com.docker.network.bridge.enable_icc: false }]
  enable_ipv4: [note, false]
  enable_ipv6: [note, false]
  external: [spec, true]
  internal: [spec, true]
  ipam: [note, { driver: other }]
  labels: [note, [a=b]]
  name: [note, other]
networks.back.driver_opts:
  with: { web.networks: [back] }
  com.docker.network.bridge.name: [note, br-shop]
  com.docker.network.enable_ipv6: [note, true]
networks.back.ipam:
  with: { web.networks: [back] }
  driver: [note, other]
  config: [note, [{ subnet: 192.0.2.0/24 }]]
  options: [note, { a: b }]
networks.back.ipam.config.0:
  with: { web.networks: [back], networks.back.ipam: { config: [{}] } }
  subnet: [note, 192.0.2.0/24]
  ip_range: [note, 192.0.2.0/25]
  gateway: [note, 192.0.2.1]
  aux_addresses: [note, { nas: 192.0.2.2 }]

web.configs.0:
  with: { web.configs: [{ source: c }], configs.other: { content: other } }
  source: [spec, other]
  target: [spec, /other]
  uid: [spec, "1"]
  gid: [spec, "1"]
  mode: [spec, "0400"]
web.secrets.0:
  with: { web.secrets: [{ source: s }], secrets.other: { environment: WORD } }
  source: [spec, other]
  target: [spec, other]
  uid: [spec, "1"]
  gid: [spec, "1"]
  mode: [spec, "0400"]
configs.c:
  with: { web.configs: [c] }
  name: [note, other]
  content: [spec, other]
  file: [note, a.env]
  environment: [note, WORD]
  external: [error, true]
  labels: [note, [a=b]]
  template_driver: [error, golang]
secrets.s:
  with: { web.secrets: [s] }
  name: [note, other]
  file: [spec, sub/.env]
  environment: [spec, WORD]
  external: [error, true]
  labels: [note, [a=b]]
  template_driver: [error, golang]
  driver: [error, vault]
  driver_opts: [note, { a: b }]
