/**
 * Host mounts for a container with a user namespace: its root, at a path that an unprivileged user can reach,
 * and ID-mapped mounts of its layers and bind sources (see mount_setattr(2)). Nothing is copied or chowned,
 * so layers stay shared between ID ranges.
 *
 * The alternatives are worse. One ID range for the whole node would let containers access each other's
 * processes and files. A chowned copy of the image would slow down every start. runc's own ID-mapped mounts
 * need version 1.2.
 *
 * The network namespace and a sandbox's IPC namespace belong to the host's user namespace. CAP_NET_ADMIN in
 * the container therefore has no effect on the network, and the agent sets the network sysctls from outside.
 */
import { closeSync, lstatSync, mkdirSync, openSync, readlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { IdRange } from "../security/id-ranges.ts";
import type { KernelMounts } from "./kernel-mounts.ts";
import { unmountAll } from "./staging.ts";

const holderTimeoutMs = 10_000;

export class IdMappedMounts {
  readonly #mounts: KernelMounts;
  readonly #directory: string;
  readonly #namespaceFd: number;

  constructor(ports: { readonly mounts: KernelMounts }, directory: string, namespaceFd: number) {
    this.#mounts = ports.mounts;
    this.#directory = directory;
    this.#namespaceFd = namespaceFd;
  }

  /** Calls `use` with ID-mapped mounts of the layers, and unmounts them afterwards. */
  withLayers(layers: readonly string[], use: (shifted: readonly string[]) => void): void {
    const directory = this.#makeDirectory("layers");
    try {
      use(layers.map((layer, index) => this.#bind(layer, join(directory, String(index)))));
    } finally {
      unmountAll(this.#mounts, directory);
    }
  }

  /** Bind-mounts the root at a path that the container's users can reach, and returns that path. */
  root(merged: string): string {
    const target = this.#makeDirectory("root");
    this.#mounts.bind(merged, target);
    return target;
  }

  /** Returns the path of an ID-mapped mount of `source`. */
  source(source: string, index: number): string {
    return this.#bind(source, join(this.#makeDirectory("binds"), String(index)));
  }

  #makeDirectory(name: string): string {
    const path = join(this.#directory, name);
    mkdirSync(path, { recursive: true, mode: 0o711 });
    return path;
  }

  #bind(source: string, target: string): string {
    if (isDirectory(source)) mkdirSync(target, { mode: 0o711 });
    else writeFileSync(target, "", { mode: 0o600 });
    this.#mounts.bindIdMapped(source, target, this.#namespaceFd);
    return target;
  }
}

function isDirectory(path: string): boolean {
  return lstatSync(path).isDirectory();
}

/** Calls `use` with a temporary user namespace that maps this range. */
export async function withUserNamespace<T>(range: IdRange, use: (namespaceFd: number) => T): Promise<T> {
  const holder = Bun.spawn(["unshare", "--user", "sh", "-c", "echo; read -r end"], {
    stdio: ["pipe", "pipe", "ignore"],
    timeout: holderTimeoutMs,
  });
  try {
    // The child prints a line once it is in the new namespace.
    await holder.stdout.getReader().read();
    const namespace = `/proc/${holder.pid}/ns/user`;
    if (readlinkSync(namespace) === readlinkSync("/proc/self/ns/user"))
      throw new Error("this machine does not allow user namespaces");
    for (const map of ["uid_map", "gid_map"])
      writeFileSync(`/proc/${holder.pid}/${map}`, `0 ${range.base} ${range.size}\n`);
    const fd = openSync(namespace, "r");
    try {
      return use(fd);
    } finally {
      closeSync(fd);
    }
  } finally {
    await holder.stdin.end();
    await holder.exited;
  }
}
