/** TCP connections to 127.0.0.1 inside a replica's network namespace. */
import { SystemCallError } from "../../../linux/libc.ts";
import { openNetworkCalls } from "../../../linux/network/network-syscalls.ts";
import { NetworkNamespaces } from "./kernel/network-namespace.ts";
import { constants } from "node:os";

const ipv4 = 2;
/** `SOCK_STREAM`, `SOCK_NONBLOCK` and `SOCK_CLOEXEC`. */
const streamType = 0x8_0801;
const pausesMs = [0, 10, 100, 1_000, 0];

/** Returns the descriptor of a connected socket. */
export async function connectLoopback(namespace: string, port: number): Promise<number> {
  const libc = openNetworkCalls();
  const namespaces = new NetworkNamespaces(libc);
  try {
    const fd = namespaces.within(namespace, () => libc.symbols.socket(ipv4, streamType, 0));
    const address = Buffer.concat([Buffer.of(ipv4, 0, port >> 8, port & 255, 127, 0, 0, 1)], 16);
    let errno = 0;
    // A repeated call returns the result of the first.
    for (const pauseMs of pausesMs) {
      if (libc.symbols.connect(fd, address, address.length) === 0) return fd;
      errno = libc.errno();
      if (errno !== constants.errno.EINPROGRESS && errno !== constants.errno.EALREADY) break;
      await Bun.sleep(pauseMs);
    }
    libc.symbols.close(fd);
    throw new SystemCallError("connect", errno);
  } finally {
    namespaces.close();
    libc.close();
  }
}
