/** The table of runtimes: the adapter that runs each, what it cannot do, and who may choose it. */
import type { Feature } from "./features.ts";

/** The implementations of the container runtime port. */
export type AdapterName = "oci" | "process" | "vm" | "containerd" | "docker" | "wasm";

/** The operations of the container runtime port that a runtime may lack. */
export type Operation = "exec" | "attach" | "copy" | "rewrite";

/** The runtimes that a node checks for, and advertises by position. Add new ones at the end. */
export const nodeRuntimes = [
  "runc",
  "crun",
  "runsc",
  "process",
  "vm",
  "unikernel",
  "containerd",
  "docker",
  "wasm",
] as const;
export type NodeRuntime = (typeof nodeRuntimes)[number];

export const runtimeKinds = [...nodeRuntimes, "executable", "shim"] as const;
export type RuntimeKind = (typeof runtimeKinds)[number];

interface Limitation {
  readonly features: readonly Feature[];
  /** Completes the message "the NAME runtime does not support FEATURE: ". */
  readonly reason: string;
}

export interface Runtime {
  readonly adapter: AdapterName;
  /** Whether the runtime is known to isolate a replica from the host. Only operators may choose the others. */
  readonly isConfining: boolean;
  readonly lacks: readonly Operation[];
  readonly unsupported: readonly Limitation[];
  /** Why a frozen cgroup may not stop all writes. A snapshot of plain volumes is refused while such a writer runs. */
  readonly unsafeFreeze?: string;
}

const ownKernel: Limitation = {
  features: ["hostNetwork", "pid", "ipc", "devices", "privileged", "csi", "userNamespace", "propagation"],
  reason: "the replica has its own kernel; remove the field, or use the runtime runc",
};

const ownVm: Limitation = {
  features: ["secondContainer"],
  reason: "a VM runs one container; give the others their own deployments",
};

const onlyRuncOrCrun: Limitation = {
  features: ["shareProcesses", "exitMessageFile"],
  reason: "use the runtime runc or crun",
};

/** For the runtimes that support other devices. */
const noCdi: Limitation = { ...onlyRuncOrCrun, features: ["cdi"] };

const noSocket: Limitation = {
  features: ["api"],
  reason: "a Unix socket cannot cross into a VM; call the API over HTTPS with a token",
};

export const runtimes: Readonly<Record<RuntimeKind, Runtime>> = {
  runc: { adapter: "oci", isConfining: true, lacks: [], unsupported: [] },
  crun: { adapter: "oci", isConfining: true, lacks: [], unsupported: [] },
  runsc: {
    adapter: "oci",
    isConfining: true,
    lacks: [],
    unsupported: [{ ...ownKernel, features: [...ownKernel.features, "sysctls"] }, onlyRuncOrCrun],
  },
  /** Any other executable that implements the OCI runtime command line. */
  executable: {
    adapter: "oci",
    isConfining: false,
    lacks: [],
    unsupported: [],
    unsafeFreeze: "an unknown OCI runtime may run the program outside its cgroup",
  },
  process: {
    adapter: "process",
    isConfining: false,
    lacks: ["copy", "rewrite"],
    unsupported: [
      {
        features: [
          "mounts",
          "copies",
          "files",
          "readOnlyRoot",
          "userNamespace",
          "init",
          "terminal",
          "privileged",
          "csi",
          "groups",
          "devices",
          "ephemeralBytes",
          "sharedMemoryBytes",
          "extraHosts",
          "subdomain",
          "sysctls",
          "resolvers",
        ],
        reason: "it runs programs in the host's file system",
      },
      onlyRuncOrCrun,
      { features: ["group", "nonRoot"], reason: "set user to USER:GROUP" },
      { features: ["imageProbe"], reason: "it uses no image" },
      { features: ["noNetwork"], reason: "use network: internal" },
    ],
  },
  vm: {
    adapter: "vm",
    isConfining: true,
    lacks: [],
    unsupported: [ownKernel, ownVm, onlyRuncOrCrun, noSocket],
  },
  /** `runtime: vm` with `vm.boot`. */
  unikernel: {
    adapter: "vm",
    isConfining: true,
    lacks: ["exec", "copy", "rewrite"],
    unsupported: [
      ownVm,
      onlyRuncOrCrun,
      noSocket,
      {
        features: [
          "hostNetwork",
          "pid",
          "ipc",
          "devices",
          "privileged",
          "csi",
          "userNamespace",
          "mounts",
          "copies",
          "files",
          "readOnlyRoot",
          "ephemeralBytes",
          "sharedMemoryBytes",
          "user",
          "group",
          "nonRoot",
          "groups",
          "workingDirectory",
          "capabilities",
          "allowNewPrivileges",
          "allSystemCalls",
          "ulimits",
          "pids",
          "sysctls",
          "init",
          "stdin",
          "terminal",
          "stopSignal",
          "initContainers",
        ],
        reason: "it does not run on Linux; remove the field",
      },
      {
        features: ["env", "envFrom", "hostname", "subdomain", "extraHosts", "resolvers"],
        reason: "pass its settings in command",
      },
      {
        features: ["execProbe", "imageProbe", "execHook", "execStartHook"],
        reason: "it cannot run commands; use an HTTP request",
      },
    ],
  },
  containerd: {
    adapter: "containerd",
    isConfining: true,
    lacks: [],
    unsupported: [onlyRuncOrCrun, noCdi],
  },
  /** A containerd shim, named as `io.containerd.NAME.vN`. */
  shim: {
    adapter: "containerd",
    isConfining: false,
    lacks: [],
    unsupported: [
      {
        features: [...ownKernel.features, "sysctls"],
        reason: "a shim may have its own kernel; remove the field, or use the runtime containerd",
      },
      onlyRuncOrCrun,
      {
        features: ["exclusive", "copies"],
        reason: "a shim may run the program outside the cgroup that the lease guard kills",
      },
    ],
    unsafeFreeze: "a shim may run the program outside its cgroup",
  },
  docker: {
    adapter: "docker",
    isConfining: true,
    lacks: [],
    unsupported: [
      onlyRuncOrCrun,
      noCdi,
      {
        features: ["userNamespace"],
        reason: "Docker maps users only for the whole daemon; use the runtime crun",
      },
    ],
  },
  wasm: {
    adapter: "wasm",
    isConfining: true,
    lacks: [],
    unsupported: [
      onlyRuncOrCrun,
      noCdi,
      { features: ["api"], reason: "WASI has no Unix sockets; call the API over HTTPS with a token" },
    ],
  },
};

/** The fields of a template or container spec that select a row of the table. */
export interface RuntimeChoice {
  readonly runtime?: string | undefined;
  readonly vm?: object | undefined;
}

const named = ["runc", "crun", "runsc", "process", "vm", "containerd", "docker", "wasm"] as const;
const shimName = /^io\.containerd\.[a-z0-9][a-z0-9_-]{0,39}\.v\d{1,3}$/;

export function runtimeKindOf({ runtime = "runc", vm }: RuntimeChoice): RuntimeKind {
  if (runtime === "vm" && vm !== undefined) return "unikernel";
  return named.find((name) => name === runtime) ?? (shimName.test(runtime) ? "shim" : "executable");
}

export function runtimeOf(choice: RuntimeChoice): Runtime {
  return runtimes[runtimeKindOf(choice)];
}

export function supports(kind: RuntimeKind, feature: Feature): boolean {
  return !runtimes[kind].unsupported.some(({ features }) => features.includes(feature));
}

export function hasOperation(kind: RuntimeKind, operation: Operation): boolean {
  return !runtimes[kind].lacks.includes(operation);
}

/** Returns the runtime's name as the subject of a sentence. */
export function formatRuntime(kind: RuntimeKind): string {
  return kind === "unikernel" ? "a unikernel" : `the ${kind} runtime`;
}
