/** The table of a replica's manifest fields (see field.ts), except those of its containers. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { formatDuration } from "../../format/duration.ts";
import {
  destinations,
  networkModes,
  nodeAsHost,
  ofMachine,
  restartPolicies,
  type ReplicaTemplate,
} from "../../model/deployment/spec.ts";
import { sharedMemoryBytesDefault, stopTimeoutMsDefault } from "../../model/deployment/template.ts";
import { parseHostname, parseRuntime, parseThreshold } from "../values/container.ts";
import { deploymentLabelPattern, stopTimeoutMsMax } from "../values/fields.ts";
import { parseSharedMemory, parseDuration } from "../values/quantity.ts";
import {
  parseExtraHost,
  parseLabelLine,
  parseStopTimeout,
  parseSysctlLine,
  sysctlNames,
} from "../values/replica.ts";
import { uniqueSorted } from "../canonical.ts";
import { resolverFlags, resolversForm } from "../schemas/resolver-schema.ts";
import { choice, expected, listOf, parsedText } from "../schemas/text-schemas.ts";
import type { Table } from "./field.ts";
import { defaulted, optional, optionalTextMap, optionalTrueForm, textMap, textSet } from "./forms.ts";
import { oneOffForm } from "../schemas/one-off-schema.ts";
import { vmFlags, vmForm } from "../schemas/vm-schema.ts";
import { copiesForm, parseCopies } from "../schemas/copies-schema.ts";
import { csiDriverForm } from "../schemas/csi-schema.ts";
import { parseSubdomain } from "../values/alias-and-allow.ts";
import { documentSchema, missingSchema } from "../schemas/document-schema.ts";
import { ownConfigsForm } from "../schemas/config-schema.ts";
import { floatingIpForm } from "../schemas/floating-ip-schema.ts";
import { apiScopes } from "../../model/permissions/caller.ts";
import { configSetsForm } from "../schemas/config-set-schema.ts";

const stopTimeoutSchema = v.pipe(
  parsedText("a duration such as 10s", parseDuration),
  v.maxValue(stopTimeoutMsMax, "longer than a week"),
);
const machineOnly = v.literal(ofMachine, expected(ofMachine));

export const replicaFields: Table<Omit<ReplicaTemplate, "containers" | "initContainers" | "configs">> = {
  labels: {
    form: textMap({ what: "label", pattern: deploymentLabelPattern }),
    type: "map, or list of NAME=value",
    meaning:
      "Arbitrary key-value metadata for the deployment. Labels are part of the template, so changing them replaces the replicas.",
    example: "{team: shop}",
    flags: [
      {
        usage: "-l, --label <name=value>",
        help: "label of the deployment",
        repeats: "lines",
        check: parseLabelLine,
      },
    ],
    compose: undefined,
  },
  ownConfigs: {
    name: "configs",
    form: ownConfigsForm,
    type: "map",
    meaning:
      "The deployment's own configs, by name, for use in `from`. Each has `content`, and optionally `secret: true` (stored sealed) and `binary: true` (the content is base64). An own config hides the namespace's config or secret of the same name. With `registry: HOST[:PORT][/PATH]`, a secret `USER:PASSWORD` is a login for the deployment's image pulls.",
    example: "{greeting: {content: hello}}",
    flags: [],
    compose: undefined,
  },
  configSets: {
    form: configSetsForm,
    type: "map",
    meaning:
      "Lists of files or variables, by name, for a `configSet` mount or `envFrom`. An entry has a `name`, an optional `mode`, and either `from` (one of `configs`) or `text` (expanded as with `expand`). No change of a set replaces a replica.",
    example: "{settings: [{name: level, text: debug}]}",
    flags: [],
    compose: undefined,
  },
  restart: {
    form: defaulted(choice(restartPolicies), "always"),
    type: "always, on-failure or never",
    meaning:
      "Restart policy for containers that exit. `on-failure` restarts only after a non-zero exit code. The first restart is immediate, and later ones use an increasing backoff.",
    example: "on-failure",
    // `muster run` defines `--restart` itself, because that flag sets both `restart` and `restartLimit`.
    flags: [],
    compose: undefined,
    otherNames: ["restartPolicy", "restart_policy"],
  },
  restartLimit: {
    form: optional(parsedText("a whole number", parseThreshold)),
    type: "whole number",
    meaning:
      "Maximum number of restarts for each container, from 1 to 1,000 (Kubernetes: backoffLimit). After that, the container stays stopped until you run `muster restart`.",
    example: "5",
    absent: "no limit",
    flags: [],
    compose: undefined,
    otherNames: ["backoffLimit"],
  },
  stopTimeoutMs: {
    name: "stopTimeout",
    form: defaulted(stopTimeoutSchema, formatDuration(stopTimeoutMsDefault), formatDuration),
    type: "duration",
    meaning:
      "Grace period between the stop signal and SIGKILL, up to one week. A number without a unit means seconds.",
    example: "30s",
    flags: [
      {
        usage: "--stop-timeout <duration>",
        help: "time between the stop signal and SIGKILL",
        check: parseStopTimeout,
        default: formatDuration(stopTimeoutMsDefault),
      },
    ],
    compose: undefined,
    otherNames: ["stop_grace_period", "terminationGracePeriodSeconds"],
  },
  timeLimitMs: {
    form: optional(parsedText("a duration such as 1h", parseDuration), formatDuration),
    type: "duration",
    meaning:
      "Time from a replica's first start, after which its containers are stopped and not restarted. An exit code of 0 is then reported as 137. A job has `job.timeLimit`.",
    example: "1h",
    name: "timeLimit",
    absent: "no limit",
    flags: [],
    compose: undefined,
  },
  stopTogether: {
    form: optionalTrueForm,
    type: "true or false",
    meaning:
      "Stops all containers at once, within one `stopTimeout`. Sidecars run `preStop` at once too, but get their stop signals last, in reverse order. If false, the containers stop one by one, each with its own timeout.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  runtime: {
    form: optional(parsedText("a runtime", parseRuntime)),
    type: "name, or absolute path",
    meaning:
      "Container runtime: `runc`, `crun`, `runsc`, `vm`, `wasm`, `containerd`, `docker`, a containerd shim (`io.containerd.NAME.vN`), or the name or path of another OCI runtime. The value `process` runs a program directly on the host.",
    example: "crun",
    absent: "the node's default",
    flags: [
      {
        usage: "--runtime <name>",
        help: "container runtime, such as crun (default: the node's)",
        check: parseRuntime,
      },
    ],
    compose: { key: "runtime", as: "text" },
    otherNames: ["runtimeClassName"],
  },
  vm: {
    form: vmForm,
    type: "map",
    meaning:
      "With `runtime: vm`, boots a file of the image as a unikernel. `command` becomes the kernel's command line.",
    example: "{boot: /unikernel, machine: pc}",
    absent: "the image's program runs on a Linux kernel",
    flags: vmFlags,
    compose: { key: "x-muster-vm", as: "named" },
  },
  warm: {
    form: optionalTrueForm,
    type: "true or false",
    meaning:
      "With `runtime: vm`, a node starts later replicas and restarts from a snapshot of its first ready replica. These clones repeat the values of random number generators in the program.",
    example: "true",
    flags: [
      { usage: "--warm", help: "with --runtime vm: start later replicas from a snapshot of the first" },
    ],
    compose: { key: "x-muster-warm", as: "flag" },
  },
  copies: {
    form: copiesForm,
    type: "whole number",
    meaning:
      "Number of nodes that store each replica's volumes, except caches: 1 or 2. With 2, if the replica's node is lost, the replica restarts on the other one with all the data that it had synced to disk. The value 2 implies `guarantee: exclusive`.",
    example: "2",
    flags: [
      {
        usage: "--copies <number>",
        help: "2: keep the volumes on two nodes, so that they survive the loss of one",
        check: parseCopies,
      },
    ],
    compose: { key: "x-muster-copies", as: "text" },
  },
  writeThrough: {
    form: optionalTrueForm,
    type: "true or false",
    meaning:
      "With `copies: 2`, makes each write durable on both disks at once, so that a commit needs one round trip instead of two. Use it for a database on disks with fast flushes. Other writes become slower.",
    example: "true",
    flags: [{ usage: "--write-through", help: "with --copies 2: faster commits on disks with fast flushes" }],
    compose: { key: "x-muster-write-through", as: "flag" },
  },
  csi: {
    form: csiDriverForm,
    type: "map",
    meaning:
      "Makes the replicas the CSI driver of their nodes. Requires `privileged` and `place.everywhere`.",
    example: "{name: disks, fences: true}",
    flags: [],
    compose: undefined,
  },
  hostname: {
    form: optional(parsedText("a host name", parseHostname)),
    type: "host name",
    meaning: "Host name inside the containers. All containers and replicas get the same value.",
    example: "web.example.com",
    absent: "NAME-REPLICA",
    flags: [{ usage: "--hostname <name>", help: "host name inside the container", check: parseHostname }],
    compose: undefined,
  },
  subdomain: {
    form: optional(parsedText("an alias", parseSubdomain)),
    type: "name",
    meaning:
      "Gives each replica the fully qualified host name `HOSTNAME.SUBDOMAIN.NAMESPACE.svc.cluster.local` in its `/etc/hosts`. Other replicas resolve that name if `aliases` has a map with the subdomain's name. Replicas keep their numbers: each stops before its replacement starts, and a scale-down removes the highest numbers.",
    example: "db-peers",
    flags: [],
    compose: undefined,
  },
  floatingIp: {
    form: floatingIpForm,
    type: "map",
    meaning:
      "With `network: host`, declares an address that the replica adds to its machine. Unlike other replicas on the host network, the replica moves in a drain. `muster add floating-ip` sets this field; the field alone adds no address.",
    example: "{address: 192.0.2.100}",
    flags: [],
    compose: undefined,
  },
  sharedMemoryBytes: {
    name: "sharedMemory",
    form: {
      ...optional(parsedText("an amount of bytes such as 256Mi", parseSharedMemory), exactBytes),
      // Drop a value that equals the default, so that the spec has the same hash as one that omits the field.
      canonical: (bytes) => (bytes === sharedMemoryBytesDefault ? undefined : bytes),
    },
    type: "amount of bytes",
    meaning:
      "Size of `/dev/shm`, which the containers of a replica share. Each file in it counts towards the memory of the container that wrote it.",
    example: "256Mi",
    absent: exactBytes(sharedMemoryBytesDefault),
    flags: [
      {
        usage: "--shm-size <amount>",
        help: "size of /dev/shm, such as 256Mi (default: 64Mi)",
        check: parseSharedMemory,
      },
    ],
    compose: undefined,
    otherNames: ["shm_size"],
  },
  extraHosts: {
    form: textSet(listOf("a list such as [db.example.com:192.0.2.7]", parsedText("a host", parseExtraHost))),
    type: "list of NAME:ADDRESS",
    meaning: `Entries to add to /etc/hosts. The special address \`${nodeAsHost}\` resolves to the replica's node.`,
    example: "[db.example.com:192.0.2.7, host.docker.internal:host-gateway]",
    flags: [
      {
        usage: "--add-host <host>",
        help: `add NAME:ADDRESS to /etc/hosts; the address ${nodeAsHost} means the node`,
        repeats: "items",
        check: parseExtraHost,
      },
    ],
    compose: undefined,
    otherNames: ["extra_hosts", "hostAliases"],
  },
  reach: {
    // The empty list of a template in a backup must stay, because a template without it reaches everything.
    form: { ...textSet(listOf("a list such as [machines]", choice(destinations))), canonical: uniqueSorted },
    type: "list of machines or metadata",
    meaning:
      "Lets the replica connect to every port of the fleet's machines, or to a cloud's metadata service. Requires an operator.",
    example: "[machines]",
    absent: "only DNS and the public ports of machines",
    flags: [
      {
        usage: "--reach <destination>",
        help: "allow connections to machines (all their ports) or to a cloud's metadata service",
        repeats: "items",
        choices: destinations,
      },
    ],
    compose: { key: "x-muster-reach", as: "texts" },
  },
  sysctls: {
    form: optionalTextMap(sysctlNames),
    type: "map, or list of NAME=value",
    meaning:
      "Namespaced kernel parameters to set for the replica. Only network (`net.`) and IPC (`kernel.msg…`, `kernel.sem`, `kernel.shm…`, `fs.mqueue.`) parameters are allowed.",
    example: "{net.core.somaxconn: 1024}",
    flags: [
      {
        usage: "--sysctl <setting>",
        help: "network or IPC kernel parameter as NAME=VALUE, such as net.core.somaxconn=1024",
        repeats: "lines",
        check: parseSysctlLine,
      },
    ],
    compose: { key: "sysctls", as: "named" },
  },
  networkMode: {
    name: "network",
    form: optional(choice(networkModes)),
    type: "host, none or internal",
    meaning:
      "Network mode. `host` uses the host's network namespace, including its interfaces, ports and loopback. `none` provides only loopback. `internal` allows outbound connections only to replicas in the fleet; published ports still work.",
    example: "host",
    absent: "a separate network namespace with outbound access",
    flags: [
      {
        usage: "--network <mode>",
        help: "use the host's network, no network, or one without outbound access (default: a separate network with outbound access)",
        choices: networkModes,
        others: {
          "--net":
            "--network, which accepts host, none and internal; by default each replica has its own network",
          "--network bridge": "leave it out: each replica has a network of its own, and -p publishes a port",
        },
      },
    ],
    compose: undefined,
    otherNames: ["hostNetwork", "network_mode"],
  },
  resolvers: {
    name: "dns",
    form: resolversForm,
    type: "map",
    meaning: "DNS settings for the containers. Names within the fleet resolve regardless of these settings.",
    example: "{servers: [192.0.2.53], search: [example.com]}",
    absent: "inherited from the node",
    flags: resolverFlags,
    compose: undefined,
  },
  pid: {
    form: optional(machineOnly),
    type: "host",
    meaning:
      "Uses the host's PID namespace, so the containers see all host processes and their arguments. Root in a container can kill them, and can read the environment, files and memory of any process that is not more privileged, including those in other containers.",
    example: "host",
    absent: "a separate PID namespace per container",
    flags: [{ usage: "--pid <mode>", help: "use the host's PID namespace", choices: [ofMachine] }],
    compose: undefined,
    otherNames: ["hostPID"],
  },
  shareProcesses: {
    form: optionalTrueForm,
    type: "true or false",
    meaning:
      "Gives the replica's containers one PID namespace, so that they can see and signal each other's processes. Requires runc or crun, and catatonit on the node.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  ipc: {
    form: optional(machineOnly),
    type: "host",
    meaning:
      "Uses the host's IPC namespace. The containers share the host's shared memory, semaphores, message queues and `/dev/shm`, and can read and modify those of other processes.",
    example: "host",
    absent: "a separate IPC namespace per replica",
    flags: [
      {
        usage: "--ipc <mode>",
        help: "use the host's IPC namespace",
        choices: [ofMachine],
        others: {
          "--ipc private": "leave it out: a replica has IPC of its own",
          "--ipc shareable": "leave it out: the containers of one replica share it",
        },
      },
    ],
    compose: undefined,
    otherNames: ["hostIPC"],
  },
  api: {
    form: optional(choice(apiScopes)),
    type: "self, namespace, read or fleet",
    meaning:
      "Mounts an API socket in each replica at `$MUSTER_SOCKET`, with the given scope. `self` grants access to the replica's own deployment and store. `namespace` is `self` plus the editor role in its namespace. `read` is `self` plus the viewer role for the fleet. `fleet` grants the operator role.",
    example: "self",
    absent: "no socket",
    flags: [
      {
        usage: "--api <scope>",
        help: "mount an API socket with this scope at $MUSTER_SOCKET",
        choices: apiScopes,
      },
    ],
    compose: { key: "x-api", as: "text" },
    otherNames: ["serviceAccountName", "automountServiceAccountToken"],
  },
  missing: {
    form: { schema: v.optional(missingSchema), write: () => undefined },
    type: "text",
    meaning:
      "What the tool that generated the manifest is still waiting for. The status shows it as a problem, and `muster scale` does not start the deployment if it is stopped. Changing it replaces no replica, and exported manifests omit it.",
    example: "secret/db",
    flags: [],
    compose: undefined,
  },
  document: {
    // A document may contain passwords, so exported manifests, plans and one-off runs omit it.
    form: { schema: v.optional(documentSchema), write: () => undefined },
    type: "text",
    meaning:
      "An opaque text that a tool stores with each version, such as the source from which it generated the manifest. Changing it replaces no replica. Viewers cannot read it, and exported manifests omit it.",
    example: "generated from web.jsonnet",
    flags: [],
    compose: undefined,
  },
  oneOff: {
    form: oneOffForm,
    type: "map",
    meaning:
      "Marks the deployment as a one-off run, as created by `muster run --rm` or `--from`. The container starts when a client attaches. The deployment is deleted after one hour without a running container.",
    example: "{from: wiki}",
    // `muster run` defines `--rm` and `--from` itself, because they do more than set this field.
    flags: [],
    compose: undefined,
  },
};
