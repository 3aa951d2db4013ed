/** The fields of one container. Its name has no row: where the container stands decides whether it needs one. */
import * as v from "valibot";
import { ok } from "../../../model/outcome.ts";
import { pullPolicies, type ContainerTemplate } from "../../../model/spec.ts";
import { capabilitiesForm, capabilityFlags } from "../capability-schema.ts";
import {
  parseDevice,
  parseGroup,
  parsePath,
  parseStopSignal,
  parseUlimitLine,
  parseUser,
} from "../container-values.ts";
import { parseImage } from "../fields.ts";
import { logsForm, resourceFlags, resourcesForm, ulimitNames } from "../limits-schema.ts";
import { filesForm, mountFlags, mountsForm } from "../mount-schema.ts";
import { portFlags, portsForm } from "../port-schema.ts";
import { probesSchema, stopHookSchema, writtenAction, writtenProbes } from "../probe-schema.ts";
import { choice, listOf, parsedText, variableNames } from "../text-schemas.ts";
import type { Table } from "./field.ts";
import {
  defaulted,
  mark,
  optional,
  optionalTextMap,
  required,
  textMap,
  textSet,
  truth,
  words,
} from "./forms.ts";

export const containerFields: Table<Omit<ContainerTemplate, "name">> = {
  image: {
    form: required(parsedText("an image reference", parseImage)),
    type: "image reference",
    meaning:
      "`[host[:port]/]path[:tag][@digest]`. Kept as it is written: another writing is another spec. `none` with the runtime `process`.",
    example: "registry.example.com/team/web:1.2",
    // An argument of `muster run`.
    flags: [],
    compose: undefined,
  },
  pull: {
    form: defaulted(choice(pullPolicies), "missing"),
    type: "missing, always or never",
    meaning:
      "When the registry is asked what the tag means: when the node has no such image, at each apply and restart, or never. All replicas of a version run one image.",
    example: "always",
    flags: [
      {
        usage: "--pull <policy>",
        help: "when the registry is asked for the image",
        choices: pullPolicies,
        default: "missing",
      },
    ],
    compose: undefined,
    otherNames: ["imagePullPolicy", "pull_policy"],
  },
  entrypoint: {
    form: words,
    type: "list of texts",
    meaning: "Replaces the image's entrypoint, and drops the image's command.",
    example: "[/bin/web]",
    absent: "the image's",
    flags: [
      {
        usage: "--entrypoint <program>",
        help: "replaces the image's entrypoint; '' for none",
        translate: (program) => ok(program === "" ? [] : [program]),
      },
    ],
    compose: undefined,
  },
  command: {
    form: words,
    type: "list of texts",
    meaning: "Replaces the image's command: the arguments of the entrypoint.",
    example: '[--port, "80"]',
    absent: "the image's",
    // Arguments of `muster run`.
    flags: [],
    compose: undefined,
    otherNames: ["args"],
  },
  env: {
    form: textMap(variableNames),
    type: "map, or list of NAME=value",
    meaning: "Variables added to the image's environment. An empty value is the empty text.",
    example: "{GREETING: hello}",
    // `-e` and `--env-file` read the caller's variables and files: they are the command's own.
    flags: [],
    compose: undefined,
    otherNames: ["environment"],
  },
  workingDirectory: {
    name: "workingDir",
    form: optional(parsedText("an absolute path", parsePath)),
    type: "absolute path",
    meaning: "Where the program starts.",
    example: "/srv",
    absent: "the image's",
    flags: [{ usage: "-w, --workdir <path>", help: "where the program starts", check: parsePath }],
    compose: { key: "working_dir", as: "text" },
    otherNames: ["workdir"],
  },
  user: {
    form: optional(parsedText("a user", parseUser)),
    type: "USER[:GROUP]",
    meaning: "Names of the image, or numbers.",
    example: "1000:1000",
    absent: "the image's",
    flags: [
      { usage: "-u, --user <user>", help: "USER[:GROUP], names of the image or numbers", check: parseUser },
    ],
    compose: { key: "user", as: "text" },
    otherNames: ["runAsUser"],
  },
  groups: {
    form: textSet(listOf("a list such as [video]", parsedText("a group", parseGroup))),
    type: "list of groups",
    meaning:
      "More groups of the user, beside those that the image gives it (Kubernetes: supplementalGroups): names of the image, or numbers.",
    example: "[video, 44]",
    flags: [
      {
        usage: "--group-add <group>",
        help: "one more group of its user",
        repeats: "items",
        check: parseGroup,
      },
    ],
    compose: { key: "group_add", as: "texts" },
    otherNames: ["supplementalGroups"],
  },
  resources: {
    form: resourcesForm,
    type: "map",
    meaning:
      "What the container may use. CPU and memory are reserved on the node, so that no node promises more than it has; what is reserved may be less than the limit.",
    example: "{cpu: 500m, memory: 256Mi, memoryReservation: 64Mi}",
    flags: resourceFlags,
    compose: undefined,
  },
  ulimits: {
    form: optionalTextMap(ulimitNames),
    type: "map, or list of NAME=SOFT[:HARD]",
    meaning:
      "Limits of its processes as `ulimit` has them: core, cpu, data, fsize, locks, memlock, msgqueue, nice, nofile, nproc, rss, rtprio, rttime, sigpending, stack. `unlimited` is none.",
    example: "{nofile: 1024:2048, memlock: unlimited}",
    flags: [
      {
        usage: "--ulimit <limit>",
        help: "NAME=SOFT[:HARD] of its processes, such as nofile=1024:2048",
        repeats: "lines",
        check: parseUlimitLine,
      },
    ],
    compose: undefined,
  },
  privileged: {
    form: mark,
    type: "true or false",
    meaning:
      "Root inside is root of the machine: all capabilities and devices, no masked paths, no filter of system calls. Whoever gets into the container has the machine.",
    example: "true",
    flags: [
      { usage: "--privileged", help: "root inside is root of the machine: all capabilities and devices" },
    ],
    compose: { key: "privileged", as: "flag" },
  },
  devices: {
    form: textSet(listOf("a list such as [/dev/ttyUSB0]", parsedText("a device", parseDevice))),
    type: "list of SOURCE[:TARGET][:ACCESS]",
    meaning:
      "Devices of the machine, or directories of them; a machine without them runs no replica. The access is of `r`, `w` and `m` (to make nodes), all where nothing is said.",
    example: "[/dev/ttyUSB0, /dev/sdb:/dev/disk:r]",
    flags: [
      {
        usage: "--device <device>",
        help: "SOURCE[:TARGET][:rwm], a device of the machine such as /dev/ttyUSB0",
        repeats: "items",
        check: parseDevice,
      },
    ],
    compose: undefined,
  },
  allSystemCalls: {
    form: mark,
    type: "true or false",
    meaning:
      "No system call is refused (Docker: seccomp=unconfined), as debuggers and profilers need it. Capabilities still count.",
    example: "true",
    flags: [
      { usage: "--all-system-calls", help: "no system call is refused, as with Docker's seccomp=unconfined" },
    ],
    compose: undefined,
  },
  capabilities: {
    form: capabilitiesForm,
    type: "map",
    meaning: "Privileges of root, one by one, as a difference to those that Docker gives.",
    example: "{drop: [ALL], add: [NET_BIND_SERVICE]}",
    flags: capabilityFlags,
    compose: undefined,
    otherNames: ["securityContext"],
  },
  readOnlyRoot: {
    form: truth,
    type: "true or false",
    meaning: "The container cannot write to its image; mounts and the image's volumes stay writable.",
    example: "true",
    flags: [{ usage: "--read-only", help: "it cannot write to its image" }],
    compose: { key: "read_only", as: "flag" },
    otherNames: ["readOnlyRootFilesystem"],
  },
  allowNewPrivileges: {
    form: truth,
    type: "true or false",
    meaning: "Processes may gain privileges by set-user-id programs such as sudo.",
    example: "true",
    flags: [
      {
        usage: "--allow-new-privileges",
        help: "set-user-id programs work",
        others: { "--security-opt": "--allow-new-privileges, and --all-system-calls for seccomp=unconfined" },
      },
    ],
    compose: undefined,
  },
  userNamespace: {
    form: truth,
    type: "true or false",
    meaning: "Root inside is an unprivileged user of the machine.",
    example: "true",
    flags: [
      {
        usage: "--user-namespace",
        help: "root inside is an unprivileged user of the machine",
        others: { "--userns": "--user-namespace" },
      },
    ],
    compose: undefined,
  },
  init: {
    form: mark,
    type: "true or false",
    meaning:
      "A small init is the first process: it ends what the program's children leave behind, and passes signals on. The node needs catatonit or tini.",
    example: "true",
    flags: [{ usage: "--init", help: "a small init is its first process" }],
    compose: { key: "init", as: "flag" },
  },
  mounts: {
    form: mountsForm,
    type: "list of SOURCE:TARGET[:ro], or of maps",
    meaning:
      "What is put into the file tree. A source is the name of a volume, an absolute path of the machine, or `tmpfs` for memory (`tmpfs:TARGET[:SIZE]`).",
    example: "[data:/var/lib/data, /srv/www:/www:ro, tmpfs:/run:16Mi]",
    flags: mountFlags,
    compose: undefined,
    otherNames: ["volumeMounts", "volumes"],
  },
  files: {
    form: filesForm,
    type: "list of maps",
    meaning: "Files with a literal content, written before the container starts; read-only inside.",
    example: "[{path: /etc/app.conf, content: listen 8080}]",
    // `--file` and `--secret` read the caller's files: they are the command's own.
    flags: [],
    compose: undefined,
  },
  logs: {
    form: logsForm,
    type: "map",
    meaning: "How much of its output is kept.",
    example: "{size: 1Mi, files: 5}",
    flags: [],
    compose: undefined,
    otherNames: ["logging"],
  },
  ports: {
    form: portsForm,
    notOfInit: true,
    type: "list of [PUBLISHED:]CONTAINER[/PROTOCOL], or of maps",
    meaning:
      "What the program listens on. A published port is there on every node, leads to any ready replica, and is this deployment's alone; with `auto` in its place each replica's node chooses a free one, which leads to that replica.",
    example: "[8080:80, 53/udp]",
    flags: portFlags,
    compose: undefined,
  },
  probes: {
    form: { schema: v.optional(probesSchema, {}), write: writtenProbes },
    notOfInit: true,
    type: "map",
    meaning: "How the container is asked whether it is well.",
    example: "{readiness: {http: 8080/ready}}",
    flags: [],
    compose: undefined,
    otherNames: ["healthcheck"],
  },
  preStop: {
    form: { schema: v.optional(stopHookSchema), write: writtenAction },
    notOfInit: true,
    type: "map",
    meaning: "Done before the stop signal; its time counts towards the stop timeout.",
    example: "{exec: [nginx, -s, quit]}",
    absent: "nothing",
    flags: [],
    compose: undefined,
    otherNames: ["lifecycle"],
  },
  stdin: {
    form: mark,
    notOfInit: true,
    type: "true or false",
    meaning: "Its standard input stays open for `muster attach`; otherwise it has none.",
    example: "true",
    flags: [{ usage: "-i, --interactive", help: "keep its standard input open for muster attach" }],
    compose: { key: "stdin_open", as: "flag" },
  },
  terminal: {
    name: "tty",
    form: mark,
    notOfInit: true,
    type: "true or false",
    meaning: "It has a terminal of its own; all it writes is then standard output.",
    example: "true",
    flags: [{ usage: "-t, --tty", help: "give it a terminal" }],
    compose: { key: "tty", as: "flag" },
  },
  stopSignal: {
    form: optional(parsedText("a signal", parseStopSignal)),
    notOfInit: true,
    type: "signal",
    meaning: "What asks the program to end: a name with or without `SIG`, or a number.",
    example: "SIGQUIT",
    absent: "the image's, or SIGTERM",
    flags: [
      {
        usage: "--stop-signal <signal>",
        help: "what asks it to end (default: the image's)",
        check: parseStopSignal,
      },
    ],
    compose: { key: "stop_signal", as: "text" },
  },
};
