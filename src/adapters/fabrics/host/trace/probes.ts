/**
 * Probes sent from inside a network namespace: an ICMP echo request, or a TCP connection that is closed
 * immediately.
 */
import { constants } from "node:os";
import { openLibc } from "../../../../linux/libc.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import { ipv6Bytes } from "../../../../linux/network/addresses.ts";
import { PeerEcho, smallestBytes } from "../peers/peer-echo.ts";

const streamNotBlocking = 1 | 0o2_000_000 | 0o4_000;
const optionsOfSocket = 1;
const optionError = 4;
const canWrite = 4;
const pausesMs = [0.2, 0.5, 1, 2, 5, 10, 20, 40, 80, 160, 320, 640, 720];

export interface PacketSource {
  readonly clock: Clock;
  /** Calls `open` in the sender's network namespace. */
  within<T>(open: () => T): T;
}

/** Returns the round-trip time of an echo request in milliseconds, or undefined if there is no reply. */
export async function ping(source: PacketSource, ipv6: string): Promise<number | undefined> {
  const echo = new PeerEcho(source);
  try {
    const request = { address: ipv6Bytes(ipv6).toString("hex"), bytes: smallestBytes };
    return (await echo.exchange([request])).get(request);
  } finally {
    echo.close();
  }
}

/** Returns the time to connect in milliseconds, or the reason for failure. `address` has 4 or 16 bytes. */
export async function tryConnection(
  { clock, within }: PacketSource,
  address: Buffer,
  port: number,
): Promise<number | "refused" | "silent"> {
  const libc = openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    connect: { args: ["i32", "ptr", "u32"], returns: "i32" },
    poll: { args: ["ptr", "u64", "i32"], returns: "i32" },
    getsockopt: { args: ["i32", "i32", "i32", "ptr", "ptr"], returns: "i32" },
    close: { args: ["i32"], returns: "i32" },
  });
  const { socket, connect, poll, getsockopt, close } = libc.symbols;
  const isV4 = address.length === 4;
  const fd = within(() => socket(isV4 ? 2 : 10, streamNotBlocking, 0));
  try {
    const target = Buffer.alloc(isV4 ? 16 : 28);
    target.writeUInt16LE(isV4 ? 2 : 10, 0);
    target.writeUInt16BE(port, 2);
    address.copy(target, isV4 ? 4 : 8);
    const startedAt = clock.now();
    if (connect(fd, target, target.length) !== 0 && libc.errno() !== constants.errno.EINPROGRESS)
      return libc.errno() === constants.errno.ECONNREFUSED ? "refused" : "silent";
    const wanted = Buffer.alloc(8);
    for (const milliseconds of pausesMs) {
      wanted.writeInt32LE(fd, 0);
      wanted.writeUInt32LE(canWrite, 4);
      if (poll(wanted, 1, 0) > 0) {
        const [error, length] = [Buffer.alloc(4), Buffer.from([4, 0, 0, 0])];
        getsockopt(fd, optionsOfSocket, optionError, error, length);
        const code = error.readInt32LE(0);
        if (code === 0) return clock.now() - startedAt;
        return code === constants.errno.ECONNREFUSED ? "refused" : "silent";
      }
      await pause(clock, milliseconds);
    }
    return "silent";
  } finally {
    close(fd);
    libc.close();
  }
}

export function inMilliseconds(milliseconds: number): string {
  return `${milliseconds.toFixed(2)} ms`;
}
