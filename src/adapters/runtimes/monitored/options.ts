/** The ports, options and defaults of `MonitoredContainers`. */
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { BundlePaths } from "./bundle/layout.ts";
import type { ContainerKind, HostState } from "./container-kind.ts";

export type LogPaths = Pick<BundlePaths, "meta" | "log">;

/** Receives the containers' logs. No method fails, because a log must not prevent a start or a removal. */
export interface LogArchiver {
  /** Makes a container's log visible to log collectors. */
  publish(paths: LogPaths): void;
  /** Archives a log. Call after the last write, and before the files are removed. */
  keep(id: string, paths: LogPaths): void;
  /** Applies the limits. Call after the files are removed, because their space is in use until then. */
  trim(): Promise<unknown>;
}

export interface MonitoredContainersPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /**
   * Creates the `ContainerKind`, which is specific to OCI containers or to plain processes. Called once, on
   * first use.
   */
  readonly openKind: (place: HostState) => ContainerKind;
}

export interface MonitoredContainersOptions {
  /** A directory used only by this runtime. */
  readonly root: string;
  /** Without an archiver, a log is deleted with its container. */
  readonly logArchiver?: LogArchiver;
  readonly conmonPath: string;
  /** The parent cgroup of the containers, such as `/muster/1a2b3c4d`. */
  readonly cgroupParent: string;
  /** Command line that starts the reclaim process. The directory of a cgroup is appended. */
  readonly reclaimCommand: readonly string[];
  /** Default size at which a container's log file is replaced. */
  readonly logBytesMax: number;
  /** Default limit on a container's processes and threads. */
  readonly pidsMax: number;
  /** Maximum number of containers created or removed concurrently. */
  readonly parallelMax: number;
  /** Time after which a create or remove no longer counts against `parallelMax`. */
  readonly permitMs: number;
  /** Interval between scans for exits that produced no event. */
  readonly scanIntervalMs: number;
  /** Minimum pause between disk usage scans. */
  readonly diskPauseMs: number;
}

export const monitoredContainersDefaults = {
  conmonPath: "conmon",
  logBytesMax: 16 * 1024 * 1024,
  pidsMax: 4_096,
  parallelMax: 2,
  permitMs: 2_000,
  scanIntervalMs: 300_000,
  diskPauseMs: 2_000,
} as const;
