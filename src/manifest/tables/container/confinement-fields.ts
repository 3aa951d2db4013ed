/** Container fields for resource limits and security settings. */
import type { ContainerTemplate } from "../../../model/spec.ts";
import { capabilitiesForm, capabilityFlags } from "../../schemas/capability-schema.ts";
import { parseDevice, parseUlimitLine } from "../../container-values.ts";
import { resourceFlags, resourcesForm, ulimitNames } from "../../schemas/limits-schema.ts";
import { listOf, parsedText } from "../../schemas/text-schemas.ts";
import type { Table } from "../field.ts";
import { mark, optionalTextMap, textSet, truth } from "../forms.ts";

export const confinementFields = {
  resources: {
    form: resourcesForm,
    type: "map",
    meaning:
      "Limits and reservations. CPU and memory are reserved on the node, so that no node promises more than it has. A reservation may be less than the limit.",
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
      "Root inside is root of the machine: all capabilities and devices, no masked paths, no filter of system calls. An intruder in the container has the machine.",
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
      "Devices of the machine, or directories of them; a machine without them runs no replica. ACCESS is any of `r`, `w` and `m` (make device nodes), by default all.",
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
      "A small init runs as the first process, reaps orphaned children and passes signals on. The node needs catatonit or tini.",
    example: "true",
    flags: [{ usage: "--init", help: "a small init is its first process" }],
    compose: { key: "init", as: "flag" },
  },
} satisfies Partial<Table<ContainerTemplate>>;
