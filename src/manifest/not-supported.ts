/**
 * Settings of Kubernetes, Compose and Docker that Muster does not support, each with an alternative. Remove
 * an entry when its field is implemented.
 */

const reservations = "cpuReservation and memoryReservation say what is reserved";

/** Foreign fields that users may write in a Muster manifest. */
export const notSupported: ReadonlyMap<string, string> = new Map([
  ["build", "an image is built elsewhere, and named by image"],
  ["configs", "files holds texts"],
  ["deploy", "replicas and resources stand on their own here"],
  ["env_file", "env holds the variables; muster run --env-file FILE --manifest writes them down"],
  ["envFrom", "env holds the variables"],
  ["expose", "deployments of a namespace reach each other on every port; ports publishes one"],
  ["limits", "cpu and memory stand here on their own, and are the limits"],
  ["links", "a deployment is found by its name, and by those that aliases gives it"],
  ["networks", "deployments of a namespace reach each other by name; others are kept out"],
  ["requests", reservations],
  ["reservations", reservations],
  ["secrets", "files holds them, each with secret: true"],
]);

const namespaces = "a container has those of its own: leave it out";
const scheduling = "cpus sets how much CPU there is; nothing finer can be said";

/** Unsupported keys of a Compose service, each with a hint. */
export const refusedKeys: Readonly<Record<string, string>> = {
  cgroup: namespaces,
  cpu_count: "write cpus",
  cpu_percent: "write cpus",
  cpu_period: scheduling,
  cpu_quota: scheduling,
  cpu_rt_period: scheduling,
  cpu_rt_runtime: scheduling,
  cpuset: "a container runs on all cores: write cpus",
  credential_spec: "is for Windows",
  device_cgroup_rules: "say by devices which, and what may be done with them: /dev/sdb:/dev/sdb:r",
  external_links: "other applications are reached as NAME.NAMESPACE, once their manifest allows it",
  gpus: "name by devices what the program needs of them",
  isolation: "is for Windows",
  label_file: "write labels",
  mac_address: "Muster gives replicas their addresses",
  models: "no model runs beside a service: run one as a service of its own",
  oom_kill_disable: "a program that needs more than its memory is ended",
  post_start: "nothing is run beside the program: let its entrypoint do it",
  pre_start: "write a Muster manifest with initContainers",
  provider: "only images run here",
  pull_refresh_after: "write pull_policy: always",
  storage_opt: "write a Muster manifest with resources.disk",
  use_api_socket: "a container has no Docker to ask",
  userns_mode: "write a Muster manifest with userNamespace",
  uts: namespaces,
  volumes_from: "write the volumes down here: a service has its own",
};

/** Keys of a Compose service that are ignored with a note, because the service still works without them. */
export const notedKeys: Readonly<Record<string, string>> = {
  annotations: "annotations are read by nobody here",
  blkio_config: "reading and writing of disks has no limits here",
  cgroup_parent: "the agent keeps a control group of its own for all containers",
  // This key is specific to Coolify.
  exclude_from_hc: "each service is well or not by itself here: nothing is excluded from it",
  cpu_shares:
    "where cores are short, services get them by what they reserve: deploy.resources.reservations.cpus",
  mem_swappiness: "how much is swapped is up to the machine",
  oom_score_adj: "the agent says whom the kernel ends first when memory runs out",
};

const health = "probes in a manifest: muster explain probes";
const none = "Muster has none";

/** Unsupported flags of `docker run`, each with a hint. */
export const refusedFlags: Readonly<Record<string, string>> = {
  "--blkio-weight": `${none}: reading and writing of disks has no limits`,
  "--cgroup-parent": "cgroupParent in the settings of the agent",
  "--cpuset-cpus": `${none}: a container runs on all cores; --cpu says how much of them it gets`,
  "--device-cgroup-rule": "--device SOURCE for each device, or --privileged for all",
  "--domainname": "--hostname, which takes a whole name",
  "--expose": "leave it out: replicas reach each other on every port; -p publishes one",
  "--gpus": "--device SOURCE for each device that the program needs, such as /dev/dri/renderD128",
  "--health-cmd": health,
  "--health-interval": health,
  "--health-retries": health,
  "--health-start-period": health,
  "--health-timeout": health,
  "--ip": `${none}: a replica's address follows from its deployment; -p publishes a port`,
  "--link": "leave it out: a deployment is found by its name, and --alias gives it another one",
  "--label-file": "-l NAME=VALUE for each label",
  "--mac-address": `${none}: Muster gives replicas their addresses`,
  "--memory-swap": "--memory alone: with it a container gets no swap",
  "--memory-swappiness": "--memory alone: with it a container gets no swap",
  "--log-driver": `${none}: muster logs NAME shows what is written; logs in a manifest says how much is kept`,
  "--log-opt": "logs in a manifest: muster explain logs",
  "--no-healthcheck": "leave it out: only probes in a manifest ask a container whether it is well",
  "--oom-kill-disable": `${none}: what needs more memory than it may have is ended`,
  "--oom-score-adj": `${none}: the agent says whom the kernel ends first when memory runs out`,
  "--platform": `${none}: a node takes the image for its own processor`,
  "--volumes-from": "-v for each volume; one that several deployments share: muster explain mounts",
};
