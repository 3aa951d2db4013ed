/** Follows a cluster's replicas through the kernel's exec and exit events (linux/cn_proc.h). */
import { readFileSync } from "node:fs";
import { constants } from "node:os";
import { argumentsOf } from "../../src/lab/processes.ts";
import { openLibc, SystemCallError } from "../../src/linux/libc.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import type { Replica } from "./figures.ts";

const libc = openNetworkCalls();
const clock = openLibc({ clock_gettime: { args: ["i32", "ptr"], returns: "i32" } });
const [netlink, connector, datagram, nonBlocking, closeOnExec] = [16, 11, 2, 0o4000, 0o2000000];
const [socketLevel, forceReceiveBuffer, monotonic] = [1, 33, 1];
const [execEvent, exitEvent] = [2, 0x8000_0000];
const offsets = { kind: 36, time: 44, pid: 52 };

/** Returns the seconds on the clock of the kernel's events. */
export function now(): number {
  const time = new BigInt64Array(2);
  clock.symbols.clock_gettime(monotonic, time);
  return Number(time[0]) + Number(time[1]) / 1e9;
}

/** Returns the arguments with which busybox runs as a replica of the numbered service. */
export function replicaArguments(service: number): string[] {
  return ["sleep", String(1_000_000 + service)];
}

export class ReplicaEvents {
  readonly #socket = libc.symbols.socket(netlink, datagram | nonBlocking | closeOnExec, connector);
  readonly #running = new Map<number, Replica>();
  readonly #machinePattern: RegExp;

  constructor(cgroup: string) {
    this.#machinePattern = new RegExp(`/${cgroup}/n(\\d)`);
    const { setsockopt, bind, send } = libc.symbols;
    // An nlmsghdr, a cn_msg for CN_IDX_PROC, and PROC_CN_MCAST_LISTEN.
    const listen = Uint32Array.of(40, 3, 0, 0, 1, 1, 0, 0, 4, 1);
    if (
      setsockopt(this.#socket, socketLevel, forceReceiveBuffer, Int32Array.of(256 << 20), 4) < 0 ||
      bind(this.#socket, Uint32Array.of(netlink, 0, 1), 12) < 0 ||
      send(this.#socket, listen, listen.byteLength, 0) < 0
    )
      throw new SystemCallError("subscribe to process events, which a container cannot do", libc.errno());
  }

  /** Returns the running replicas. Their times come from the kernel, however late this call reads the events. */
  running(): Replica[] {
    const event = Buffer.alloc(256);
    while (libc.symbols.recv(this.#socket, event, event.length, 0) > 0) {
      const [kind, pid] = [event.readUInt32LE(offsets.kind), event.readUInt32LE(offsets.pid)];
      if (kind === exitEvent) this.#running.delete(pid);
      if (kind === execEvent) this.#add(pid, Number(event.readBigUInt64LE(offsets.time)) / 1e9);
    }
    if (libc.errno() !== constants.errno.EAGAIN)
      throw new SystemCallError("read process events", libc.errno());
    return [...this.#running.values()];
  }

  close(): void {
    libc.symbols.close(this.#socket);
  }

  #add(pid: number, startedAt: number): void {
    const args = argumentsOf(pid)?.slice(1).join(" ") ?? "";
    if (!/^sleep \d{7}$/.test(args)) return;
    try {
      const machine = this.#machinePattern.exec(readFileSync(`/proc/${pid}/cgroup`, "utf8"))?.[1];
      if (machine !== undefined) this.#running.set(pid, { pid, machine: Number(machine), args, startedAt });
    } catch {
      // The process has exited.
    }
  }
}
