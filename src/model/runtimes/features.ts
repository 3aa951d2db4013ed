/** The parts of a spec that some runtime may be unable to honour. */
import type { ContainerResources, ContainerTemplate, ReplicaTemplate } from "../deployment/spec.ts";

/** The fields that work on every runtime, apart from the values in `valueFeatures`. */
type Universal =
  | (
      | "name"
      | "image"
      | "pull"
      | "entrypoint"
      | "command"
      | "ports"
      | "probes"
      | "preStop"
      | "postStart"
      | "startsBefore"
      | "sidecar"
      | "expand"
      | "stdinOnce"
      | "logs"
    )
  | ("resources" | "cpuMillis" | "memoryBytes" | "reservedCpuMillis" | "reservedMemoryBytes")
  | "reservedDiskBytes"
  | (
      | "labels"
      | "containers"
      | "restart"
      | "restartLimit"
      | "stopTimeoutMs"
      | "stopTogether"
      | "timeLimitMs"
      | "networkMode"
      | "reach"
      | "floatingIp"
      | "document"
      | "missing"
      | "oneOff"
      | "configs"
      | "ownConfigs"
      | "configSets"
    )
  // This field requires `copies`, which a runtime may lack.
  | "writeThrough"
  // These select a runtime, or have their own check that they come with `runtime: vm`.
  | ("runtime" | "vm" | "warm");

type Field = Exclude<keyof ContainerTemplate | keyof ContainerResources | keyof ReplicaTemplate, Universal>;

/**
 * Fields that count as used when they differ from their default, with their names in messages. A new field does
 * not compile until it is either `Universal` or listed here. Add a listed field to the rows of runtime-table.ts
 * that cannot honour it.
 */
export const fieldFeatures: Readonly<Record<Field, string>> = {
  mounts: "mounts",
  files: "files",
  readOnlyRoot: "a read-only root",
  userNamespace: "a user namespace",
  init: "an init",
  terminal: "a terminal",
  privileged: "a privileged container",
  groups: "supplementary groups",
  devices: "device mappings",
  ephemeralBytes: "a disk limit",
  pids: "a process limit",
  capabilities: "capabilities",
  allowNewPrivileges: "allowNewPrivileges",
  stdin: "standard input",
  ulimits: "ulimits",
  allSystemCalls: "allSystemCalls",
  env: "environment variables",
  envFrom: "environment variables",
  workingDirectory: "a working directory",
  user: "a user",
  group: "a primary group",
  exitMessageFile: "an exit message file",
  nonRoot: "nonRoot",
  stopSignal: "a stop signal",
  sharedMemoryBytes: "a /dev/shm size",
  extraHosts: "extra /etc/hosts entries",
  sysctls: "sysctls",
  resolvers: "custom DNS resolvers",
  initContainers: "init containers",
  hostname: "a host name",
  subdomain: "a subdomain",
  pid: "pid: host",
  shareProcesses: "a shared PID namespace",
  ipc: "ipc: host",
  api: "an API socket",
  copies: "replicated volumes",
  csi: "a CSI driver",
};

/** Particular values of a field. unsupported.ts detects them. */
export const valueFeatures = {
  hostNetwork: "network: host",
  noNetwork: "network: none",
  secondContainer: "more than one container",
  propagation: "mount propagation",
  cdi: "CDI devices",
  execProbe: "exec probes",
  imageProbe: "the image's health check",
  execHook: "a preStop command",
  execStartHook: "a postStart command",
  exclusive: "guarantee: exclusive",
} as const;

export type Feature = Field | keyof typeof valueFeatures;
