/**
 * On-disk layout of a container. All runtime state is here, so that a restarted agent needs nothing else:
 *
 *     <root>/containers/<id>/
 *       meta.json              labels, cgroup and limits; written first, for later agents
 *       config.json            the OCI runtime's configuration
 *       upper, work, merged    the overlay mount
 *       pid                    written by the OCI runtime; proves that `create` succeeded
 *       conmon.pid             pid of the container's conmon
 *       started                empty file; proves that `start` succeeded
 *       log, log.1, ...        output in CRI format, from conmon; the highest number is the oldest
 *       ended                  why the node killed the container, as a message for users
 *       hanging-mounts.json    the mounts that only child processes may touch (hanging-mounts.ts)
 *       files                  contents of the declared files
 *       secrets                contents of the secret files, in a tmpfs
 *     <root>/volumes/<id>/     image volumes, inherited by replacement containers (image-volumes.ts)
 *     <root>/exits/<id>        exit code, written by conmon
 *     <root>/sandboxes/<name>  resources shared by the containers of a sandbox (sandbox.ts)
 *     <root>/runtime/<id>      the OCI runtime's own state
 */
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { isErrno, readIfExists } from "../../../../linux/files.ts";
import type { LogLimits } from "../../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";

export interface RuntimeDirectories {
  readonly containers: string;
  readonly exits: string;
  readonly runtime: string;
  readonly sandboxes: string;
  readonly volumes: string;
}

export function runtimeDirectories(root: string): RuntimeDirectories {
  return {
    containers: join(root, "containers"),
    exits: join(root, "exits"),
    runtime: join(root, "runtime"),
    sandboxes: join(root, "sandboxes"),
    volumes: join(root, "volumes"),
  };
}

/** Returns the host directory of the image volume at `target`. `kept` is a directory in `volumes`. */
export function imageVolumePath(kept: string, target: string): string {
  return join(kept, createHash("sha256").update(target).digest("hex"));
}

export interface BundlePaths {
  readonly directory: string;
  readonly meta: string;
  readonly config: string;
  readonly upper: string;
  readonly work: string;
  readonly merged: string;
  readonly pid: string;
  readonly conmonPid: string;
  readonly started: string;
  readonly log: string;
  readonly files: string;
  readonly secrets: string;
  readonly ended: string;
  /** Exists if the container was killed for the size of its scratch directories. */
  readonly scratchFull: string;
  readonly exit: string;
}

const idPattern = /^[a-z0-9][a-z0-9.-]{0,126}$/;

/** Validates a container ID, which is used in paths and cgroup names. */
export function isContainerId(id: string): boolean {
  return idPattern.test(id);
}

export function bundlePaths(directories: RuntimeDirectories, id: string): BundlePaths {
  const directory = `${directories.containers}/${id}`;
  return {
    directory,
    meta: `${directory}/meta.json`,
    config: `${directory}/config.json`,
    upper: `${directory}/upper`,
    work: `${directory}/work`,
    merged: `${directory}/merged`,
    pid: `${directory}/pid`,
    conmonPid: `${directory}/conmon.pid`,
    started: `${directory}/started`,
    log: `${directory}/log`,
    files: `${directory}/files`,
    secrets: `${directory}/secrets`,
    ended: `${directory}/ended`,
    scratchFull: `${directory}/scratch-full`,
    exit: `${directories.exits}/${id}`,
  };
}

export interface BundleMeta {
  readonly labels: Readonly<Record<string, string>>;
  /** The cgroup path given to the runtime, relative to the root of each hierarchy. */
  readonly cgroup: string;
  /** The OCI runtime, by name or path; empty for the node's default. */
  readonly runtime: string;
  readonly sandbox?: string;
  /** As in `ContainerSpec`. */
  readonly hasOneCaller?: true;
  /** Ephemeral storage limit; 0 means no limit. */
  readonly ephemeralBytes: number;
  /** The size limit of each writable scratch directory on disk, by host path; 0 means no limit. */
  readonly scratch: Readonly<Record<string, number>>;
  readonly logs: LogLimits;
  /** First host uid of the container's user namespace; undefined if it has none. */
  readonly idBase?: number;
  /**
   * Name of the container's directory under `volumes`: the container's own ID, or the ID of the first
   * container in its chain of replacements. Undefined if the container has no such directory.
   */
  readonly volumes?: string;
}

/**
 * Creates the bundle directory and `meta.json`. Call before any other setup, because the runtime's `list` and
 * `remove` need this metadata to find and clean up a partly created container.
 */
export function createBundle(
  paths: BundlePaths,
  spec: ContainerSpec,
  cgroup: string,
  overrides: Partial<Pick<BundleMeta, "runtime" | "logs" | "idBase" | "volumes">> = {},
): BundleMeta {
  mkdirSync(paths.directory, { recursive: true, mode: 0o711 });
  const meta: BundleMeta = {
    labels: spec.labels,
    cgroup,
    runtime: spec.runtime ?? "",
    ...omitUndefined({ sandbox: spec.sandbox, hasOneCaller: spec.hasOneCaller }),
    ephemeralBytes: spec.ephemeralBytes ?? 0,
    scratch: Object.fromEntries(
      (spec.mounts ?? []).flatMap((mount) =>
        mount.kind === "bind" && mount.scratchBytesMax !== undefined
          ? [[mount.source, mount.scratchBytesMax]]
          : [],
      ),
    ),
    logs: spec.logs ?? { fileBytes: 0, files: 1 },
    ...overrides,
  };
  writeFileSync(paths.meta, JSON.stringify(meta));
  // The overlay's root gets the mode and owner of the upper directory, and images expect 0755.
  mkdirSync(paths.upper, { mode: 0o755 });
  mkdirSync(paths.work, { mode: 0o700 });
  mkdirSync(paths.merged, { mode: 0o755 });
  return meta;
}

/** Makes `meta.json` durable, if possible. Never rejects. */
export async function syncMeta(paths: BundlePaths): Promise<void> {
  try {
    await using file = await open(paths.meta);
    await file.sync();
  } catch {
    // The container may have been removed already.
  }
}

/**
 * Reads `meta.json`, ignoring unknown fields. Returns undefined if the file is missing or was truncated by a
 * crash.
 */
export function readMeta(paths: Pick<BundlePaths, "meta">): BundleMeta | undefined {
  const text = readIfExists(paths.meta);
  if (text === undefined) return undefined;
  try {
    const parsed: unknown = JSON.parse(text);
    if (typeof parsed !== "object" || parsed === null) return undefined;
    const fields = new Map<string, unknown>(Object.entries(parsed));
    const sandbox = fields.get("sandbox");
    const idBase = fields.get("idBase");
    const volumes = fields.get("volumes");
    return {
      labels: labelsOf(fields.get("labels")),
      cgroup: textOf(fields.get("cgroup")),
      runtime: textOf(fields.get("runtime")),
      ...(typeof sandbox === "string" ? { sandbox } : {}),
      ...(fields.get("hasOneCaller") === true ? { hasOneCaller: true } : {}),
      ephemeralBytes: numberOf(fields.get("ephemeralBytes")),
      scratch: Object.fromEntries(
        Object.entries(fields.get("scratch") ?? {}).map(([path, bytes]) => [path, numberOf(bytes)]),
      ),
      logs: logsOf(fields.get("logs")),
      ...(typeof idBase === "number" ? { idBase } : {}),
      ...(typeof volumes === "string" && isContainerId(volumes) ? { volumes } : {}),
    };
  } catch {
    return undefined;
  }
}

function labelsOf(value: unknown): Readonly<Record<string, string>> {
  const labels: Record<string, string> = {};
  if (typeof value !== "object") return labels;
  for (const [name, label] of Object.entries(value ?? {}))
    if (typeof label === "string") labels[name] = label;
  return labels;
}

function logsOf(value: unknown): LogLimits {
  const fields = new Map<string, unknown>(typeof value === "object" ? Object.entries(value ?? {}) : []);
  return { fileBytes: numberOf(fields.get("fileBytes")), files: numberOf(fields.get("files")) };
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value : "";
}

function numberOf(value: unknown): number {
  return typeof value === "number" ? value : 0;
}

export function readPid(path: string): number | undefined {
  const text = readIfExists(path);
  if (text === undefined) return undefined;
  const pid = Number.parseInt(text, 10);
  return Number.isInteger(pid) && pid > 0 ? pid : undefined;
}

export function listIds(directory: string): string[] {
  try {
    return readdirSync(directory).filter(isContainerId).toSorted();
  } catch (error) {
    if (isErrno(error, "ENOENT")) return [];
    throw error;
  }
}
