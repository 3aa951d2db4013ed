/** The description of something that a runtime needs and a machine lacks. */
import type { NodeRuntime } from "./runtime-table.ts";

export interface MissingRequirement {
  /** A program, or a noun phrase such as `the socket /run/docker.sock`. */
  readonly what: string;
  /** A Debian package, the guest that the machine has yet to prepare, or the kernel. */
  readonly providedBy: { readonly package: string; readonly isDaemon?: true } | "vm-prepare" | "kernel";
}

export type MissingByRuntime = Readonly<Record<NodeRuntime, readonly MissingRequirement[]>>;

/** The settings that locate the optional runtimes. All are absolute paths. */
export interface RuntimePaths {
  /** The directory of the prepared guest. */
  readonly vmDir: string;
  readonly containerdSocket: string;
  readonly dockerSocket: string;
}

/** The result of opening a socket in a container of crun. `untested` means that the container did not run. */
export type CrunProbe =
  { readonly result: "opened" } | { readonly result: "denied" | "untested"; readonly cause: string };
