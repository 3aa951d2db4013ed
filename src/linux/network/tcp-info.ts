/** The kernel's state of a TCP connection (`TCP_INFO` in tcp(7)). */
import { openLibc, type Libc } from "../libc.ts";

const signatures = { getsockopt: { args: ["i32", "i32", "i32", "ptr", "ptr"], returns: "i32" } } as const;
const protocolTcp = 6;
const optionInfo = 11;
/** The position of `tcpi_last_ack_recv` in `struct tcp_info`, in 32-bit words. */
const lastAckAt = 14;

let libc: Libc<typeof signatures> | undefined;

/** Returns the time since the peer's last ACK, or Infinity if `fd` is not a TCP socket. */
export function msSinceLastAck(fd: number): number {
  libc ??= openLibc(signatures);
  const info = new Uint32Array(lastAckAt + 1);
  const result = libc.symbols.getsockopt(fd, protocolTcp, optionInfo, info, Uint32Array.of(info.byteLength));
  return (result === 0 ? info[lastAckAt] : undefined) ?? Infinity;
}
