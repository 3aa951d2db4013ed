/** Named network namespaces. Each is kept alive by a bind mount in Muster's state directory. */
import { closeSync, mkdirSync, openSync, rmSync, statSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { cString, SystemCallError } from "../../../../linux/libc.ts";
import { assert } from "../../../../model/assert.ts";
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";

const newNetworkNamespace = 0x4000_0000;
const bind = 4096;
const detach = 2;
const ownNamespace = "/proc/thread-self/ns/net";

export class NetworkNamespaces {
  readonly #libc: NetworkCalls;
  /** Descriptor of the agent's own namespace, or -1 after `close`. */
  #originalFd: number;

  constructor(libc: NetworkCalls) {
    this.#libc = libc;
    this.#originalFd = openSync(ownNamespace, "r");
  }

  /**
   * Creates a network namespace, mounts it on `path` and calls `inside` there. `inside` must be synchronous,
   * so that no other agent code runs while the thread is in that namespace.
   */
  create<T>(path: string, inside: () => T): T {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeFileSync(path, "");
    this.#check("unshare", this.#libc.symbols.unshare(newNetworkNamespace));
    try {
      const source = cString(ownNamespace);
      const target = cString(path);
      this.#check(`mount a namespace on ${path}`, this.#libc.symbols.mount(source, target, null, bind, null));
      return inside();
    } finally {
      this.#restoreNamespace();
    }
  }

  /**
   * Calls `inside` in the network namespace at `path`. Netlink sockets that `inside` opens and processes that
   * it starts (`runNft`) stay in that namespace.
   */
  within<T>(path: string, inside: () => T): T {
    const namespace = openSync(path, "r");
    try {
      this.#check(`enter ${path}`, this.#libc.symbols.setns(namespace, newNetworkNamespace));
    } finally {
      closeSync(namespace);
    }
    try {
      return inside();
    } finally {
      this.#restoreNamespace();
    }
  }

  /**
   * Unmounts and deletes `path` if it exists. The kernel destroys the namespace when its last process exits.
   */
  remove(path: string): void {
    const target = cString(path);
    while (this.#libc.symbols.umount2(target, detach) === 0);
    const errno = this.#libc.errno();
    if (errno !== constants.errno.EINVAL && errno !== constants.errno.ENOENT)
      throw new SystemCallError(`cannot unmount ${path}`, errno);
    rmSync(path, { force: true });
  }

  /**
   * Returns true if a network namespace is mounted on `path`. A mounted namespace is on a different device
   * (nsfs) than the parent directory.
   */
  exists(path: string): boolean {
    const file = statSync(path, { throwIfNoEntry: false });
    return file !== undefined && file.dev !== statSync(dirname(path)).dev;
  }

  close(): void {
    if (this.#originalFd !== -1) closeSync(this.#originalFd);
    this.#originalFd = -1;
  }

  /**
   * Returns to the agent's namespace. Failure is fatal: an agent stuck in a replica's namespace would be
   * unreachable and could repair nothing.
   */
  #restoreNamespace(): void {
    const { setns } = this.#libc.symbols;
    assert(setns(this.#originalFd, newNetworkNamespace) === 0, "return to the agent's network namespace");
  }

  #check(call: string, result: number): void {
    if (result !== 0) throw new SystemCallError(call, this.#libc.errno());
  }
}
