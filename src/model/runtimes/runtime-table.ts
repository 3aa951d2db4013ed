/** The table of runtimes: the adapter that runs each, and the operations that it lacks. */

/** The implementations of the container runtime port. */
export type AdapterName = "oci" | "process" | "vm" | "containerd" | "docker" | "wasm";

/** The operations of the container runtime port that a runtime may lack. */
export type Operation = "exec" | "attach" | "copy" | "rewrite";

export interface Runtime {
  readonly adapter: AdapterName;
  readonly lacks: readonly Operation[];
}

export const runtimes = {
  runc: { adapter: "oci", lacks: [] },
  crun: { adapter: "oci", lacks: [] },
  runsc: { adapter: "oci", lacks: [] },
  /** Any other executable that implements the OCI runtime command line. */
  executable: { adapter: "oci", lacks: [] },
  process: { adapter: "process", lacks: ["copy", "rewrite"] },
  vm: { adapter: "vm", lacks: [] },
  /** `runtime: vm` with `vm.boot`. */
  unikernel: { adapter: "vm", lacks: ["exec", "copy", "rewrite"] },
  containerd: { adapter: "containerd", lacks: [] },
  /** A containerd shim, named as `io.containerd.NAME.vN`. */
  shim: { adapter: "containerd", lacks: [] },
  docker: { adapter: "docker", lacks: [] },
  wasm: { adapter: "wasm", lacks: [] },
} as const satisfies Readonly<Record<string, Runtime>>;

export type RuntimeKind = keyof typeof runtimes;

/** The fields of a template or container spec that select a row of the table. */
export interface RuntimeChoice {
  readonly runtime?: string | undefined;
  readonly vm?: object | undefined;
}

const named = ["runc", "crun", "runsc", "process", "vm", "containerd", "docker", "wasm"] as const;
const shimName = /^io\.containerd\.[a-z0-9][a-z0-9_-]*\.v\d+$/;

export function runtimeKindOf({ runtime = "runc", vm }: RuntimeChoice): RuntimeKind {
  if (runtime === "vm" && vm !== undefined) return "unikernel";
  return named.find((name) => name === runtime) ?? (shimName.test(runtime) ? "shim" : "executable");
}

export function runtimeOf(choice: RuntimeChoice): Runtime {
  return runtimes[runtimeKindOf(choice)];
}
