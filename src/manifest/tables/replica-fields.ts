/** The field table of a replica, excluding its containers. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { formatSpan } from "../../format/duration.ts";
import {
  networkModes,
  nodeAsHost,
  ofMachine,
  restartPolicies,
  type ReplicaTemplate,
} from "../../model/spec.ts";
import { apiScopes } from "../../model/rights/program.ts";
import { sharedMemoryBytesDefault, stopTimeoutMsDefault } from "../../model/template.ts";
import { parseHostname, parseRuntime, parseThreshold } from "../container-values.ts";
import { deploymentLabelPattern, stopTimeoutMsMax } from "../fields.ts";
import { parseSharedMemory, parseSpan } from "../quantity.ts";
import {
  parseExtraHost,
  parseLabelLine,
  parseStopTimeout,
  parseSysctlLine,
  sysctlNames,
} from "../replica-values.ts";
import { resolverFlags, resolversForm } from "../schemas/resolver-schema.ts";
import { choice, expected, listOf, parsedText } from "../schemas/text-schemas.ts";
import type { Table } from "./field.ts";
import { defaulted, optional, optionalTextMap, textMap, textSet } from "./forms.ts";
import { oneOffForm } from "../schemas/one-off-schema.ts";

const stopTimeoutSchema = v.pipe(
  parsedText("a span of time such as 10s", parseSpan),
  v.maxValue(stopTimeoutMsMax, "longer than an hour"),
);
const machineOnly = v.literal(ofMachine, expected(ofMachine));

export const replicaFields: Table<Omit<ReplicaTemplate, "containers" | "initContainers" | "configs">> = {
  labels: {
    form: textMap({ what: "label", pattern: deploymentLabelPattern }),
    type: "map, or list of NAME=value",
    meaning:
      "Your own notes on the deployment. Labels are part of the template, so a change replaces the replicas.",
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
  restart: {
    form: defaulted(choice(restartPolicies), "always"),
    type: "always, on-failure or never",
    meaning:
      "When an ended container is restarted; `on-failure` means after an exit code other than 0. The first restart comes at once, later ones after growing pauses.",
    example: "on-failure",
    // `muster run` defines `--restart` itself, because it sets both this field and the next.
    flags: [],
    compose: undefined,
    otherNames: ["restartPolicy", "restart_policy"],
  },
  restartLimit: {
    form: optional(parsedText("a whole number", parseThreshold)),
    type: "whole number",
    meaning:
      "The most restarts of each container, 1 to 1,000 (Kubernetes: backoffLimit). The container then stays ended until `muster restart`.",
    example: "5",
    absent: "no limit",
    flags: [],
    compose: undefined,
    otherNames: ["backoffLimit"],
  },
  stopTimeoutMs: {
    name: "stopTimeout",
    form: defaulted(stopTimeoutSchema, formatSpan(stopTimeoutMsDefault), formatSpan),
    type: "span of time",
    meaning: "Time between the stop signal and the kill, an hour at most. A bare number is seconds.",
    example: "30s",
    flags: [
      {
        usage: "--stop-timeout <span>",
        help: "time between that and the kill",
        check: parseStopTimeout,
        default: formatSpan(stopTimeoutMsDefault),
      },
    ],
    compose: undefined,
    otherNames: ["stop_grace_period", "terminationGracePeriodSeconds"],
  },
  runtime: {
    form: optional(parsedText("a runtime", parseRuntime)),
    type: "name, or absolute path",
    meaning:
      "The runtime of the containers: one of the node such as `runc`, the path of one, or `process` for programs of the machine itself.",
    example: "crun",
    absent: "the node's",
    flags: [
      {
        usage: "--runtime <name>",
        help: "what runs it, such as crun (default: the node's)",
        check: parseRuntime,
      },
    ],
    compose: { key: "runtime", as: "text" },
    otherNames: ["runtimeClassName"],
  },
  hostname: {
    form: optional(parsedText("a host name", parseHostname)),
    type: "host name",
    meaning: "The host name, the same in every container and replica.",
    example: "web.example.com",
    absent: "NAME-REPLICA",
    flags: [{ usage: "--hostname <name>", help: "what the machine is called inside", check: parseHostname }],
    compose: undefined,
  },
  sharedMemoryBytes: {
    name: "sharedMemory",
    form: {
      ...optional(parsedText("an amount of bytes such as 256Mi", parseSharedMemory), exactBytes),
      // An explicit default must hash the same as an omitted field.
      canonical: (bytes) => (bytes === sharedMemoryBytesDefault ? undefined : bytes),
    },
    type: "amount of bytes",
    meaning:
      "Size of `/dev/shm`, which the containers of a replica share. A file there counts towards the memory of the container that wrote it.",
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
    meaning: `Lines of /etc/hosts. The address \`${nodeAsHost}\` is that of the node, as the replica sees it.`,
    example: "[db.example.com:192.0.2.7, host.docker.internal:host-gateway]",
    flags: [
      {
        usage: "--add-host <host>",
        help: `NAME:ADDRESS, a line of /etc/hosts; the address ${nodeAsHost} is the node's`,
        repeats: "items",
        check: parseExtraHost,
      },
    ],
    compose: undefined,
    otherNames: ["extra_hosts", "hostAliases"],
  },
  sysctls: {
    form: optionalTextMap(sysctlNames),
    type: "map, or list of NAME=value",
    meaning:
      "Settings of the kernel that a replica has for itself: those of its network (`net.`) and its IPC (`kernel.msg…`, `kernel.sem`, `kernel.shm…`, `fs.mqueue.`).",
    example: "{net.core.somaxconn: 1024}",
    flags: [
      {
        usage: "--sysctl <setting>",
        help: "NAME=VALUE of the kernel for its network or IPC, such as net.core.somaxconn=1024",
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
      "`host`: the machine's own network, with all its interfaces, ports and loopback. `none`: loopback alone. `internal`: the replica reaches only replicas of the fleet; its published ports still work.",
    example: "host",
    absent: "its own network, with a way out",
    flags: [
      {
        usage: "--network <mode>",
        help: "the machine's own network, none, or one without a way out (default: one of its own, with a way to everybody)",
        choices: networkModes,
        others: {
          "--net":
            "--network, which knows host, none and internal; without it each replica has a network of its own",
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
    meaning: "The DNS settings of the containers. The fleet's names resolve with any settings.",
    example: "{servers: [192.0.2.53], search: [example.com]}",
    absent: "the machine's",
    flags: resolverFlags,
    compose: undefined,
  },
  pid: {
    form: optional(machineOnly),
    type: "host",
    meaning:
      "The containers see all processes of the machine with their arguments. Root inside may end them, and read the variables, files and memory of any process without higher privileges, also in other containers.",
    example: "host",
    absent: "each container sees its own",
    flags: [{ usage: "--pid <whose>", help: "it sees all processes of the machine", choices: [ofMachine] }],
    compose: undefined,
    otherNames: ["hostPID"],
  },
  ipc: {
    form: optional(machineOnly),
    type: "host",
    meaning:
      "The containers use the machine's shared memory, semaphores, queues and `/dev/shm`, and can read and change those of other programs.",
    example: "host",
    absent: "the replica's own",
    flags: [
      {
        usage: "--ipc <whose>",
        help: "shared memory and queues are the machine's",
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
      "Gives each replica a socket to the API at `$MUSTER_SOCKET`. `self`: its own deployment and store. `namespace`: also an editor of its namespace. `read`: also a viewer of the fleet. `fleet`: an operator.",
    example: "self",
    absent: "no socket",
    flags: [
      { usage: "--api <scope>", help: "what it may ask of the API, at $MUSTER_SOCKET", choices: apiScopes },
    ],
    compose: { key: "x-api", as: "text" },
    otherNames: ["serviceAccountName", "automountServiceAccountToken"],
  },
  oneOff: {
    form: oneOffForm,
    type: "map",
    meaning:
      "Marks a run of `muster run --rm` or `--from`. The program begins when a caller attaches, and the deployment is deleted after an hour without a running program.",
    example: "{from: wiki}",
    // `muster run` defines `--rm` and `--from` itself, because they do more than set this field.
    flags: [],
    compose: undefined,
  },
};
