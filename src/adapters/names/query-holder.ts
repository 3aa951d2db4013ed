/**
 * A buffer for DNS queries that arrive while no agent is running. Without it, the kernel would reject the
 * queries, and clients would conclude that the name does not exist.
 *
 * A second socket is bound to the DNS port on the wildcard address. The holder, a `sleep` process that
 * outlives the agent, keeps this socket open as its standard input. The kernel delivers each datagram to the
 * most specific binding, which is the agent's socket while the agent runs. The next agent reads the buffered
 * queries and responds from its own socket.
 */
import { mkdirSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { FFIType } from "bun:ffi";
import { readIfExists } from "../../linux/files.ts";
import { openLibc, SystemCallError } from "../../linux/libc.ts";

export interface HeldQuery {
  readonly packet: Uint8Array;
  readonly address: string;
  readonly port: number;
}

export interface QueryHolderOptions {
  /** File that identifies the holder process. */
  readonly recordPath: string;
  readonly port: number;
}

/** Runs a function in the network namespace that receives the replicas' queries. */
export type Within = <T>(open: () => T) => T;

/** Returns the identity of the calling thread's network namespace. */
export function currentNetworkNamespace(): string {
  return readlinkSync("/proc/thread-self/ns/net");
}

/** System call numbers, the same on all architectures that Bun supports. */
const pidfdOpen = 434;
const pidfdGetfd = 438;
const internet = 2;
const datagrams = 2;
const closeOnExec = 0o2_000_000;
const socketLevel = 1;
const reuseAddress = 2;
const receiveBufferForce = 33;
/** Enough for about 1,300 queries. */
const bufferBytes = 1024 * 1024;
const dontWait = 0x40;
const addressBytes = 16;
const packetBytesMax = 65_535;

function openCalls() {
  return openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" },
    bind: { args: ["i32", "ptr", "u32"], returns: "i32" },
    recvfrom: { args: ["i32", "ptr", "u64", "i32", "ptr", "ptr"], returns: FFIType.i64_fast },
    syscall: { args: ["i64", "i64", "i64", "i64"], returns: FFIType.i64_fast },
    close: { args: ["i32"], returns: "i32" },
  });
}

export class QueryHolder {
  readonly #options: QueryHolderOptions;
  #opened: ReturnType<typeof openCalls> | undefined;

  constructor(options: QueryHolderOptions) {
    this.#options = options;
  }

  /** Returns the queries buffered since the last agent run. Starts a holder process if there is none. */
  take(within: Within): readonly HeldQuery[] {
    const holder = this.#holder();
    if (holder === undefined || holder.network !== within(currentNetworkNamespace)) {
      this.stop();
      this.#start(within);
      return [];
    }
    const process = this.#check(
      "open the DNS holder process",
      this.#libc.symbols.syscall(pidfdOpen, holder.pid, 0, 0),
    );
    try {
      const socket = this.#check(
        "get the DNS holder's socket",
        this.#libc.symbols.syscall(pidfdGetfd, process, 0, 0),
      );
      try {
        return [...this.#waitingAt(socket)];
      } finally {
        this.#libc.symbols.close(socket);
      }
    } finally {
      this.#libc.symbols.close(process);
    }
  }

  /** Kills the holder process. Called when no replica is left. */
  stop(): void {
    const holder = this.#holder();
    if (holder !== undefined) process.kill(holder.pid, "SIGKILL");
    rmSync(this.#options.recordPath, { force: true });
  }

  close(): void {
    this.#opened?.close();
    this.#opened = undefined;
  }

  get #libc(): ReturnType<typeof openCalls> {
    return (this.#opened ??= openCalls());
  }

  /** Returns the holder process of a previous agent run, if it still has its socket. */
  #holder(): { readonly pid: number; readonly network: string } | undefined {
    const [pid = "", socket, network = ""] = (readIfExists(this.#options.recordPath) ?? "").split(" ");
    return /^\d+$/.test(pid) && socketOf(pid) === socket ? { pid: Number(pid), network } : undefined;
  }

  #start(within: Within): void {
    const { recordPath, port } = this.#options;
    const { symbols } = this.#libc;
    const socket = within(() =>
      this.#check("open the DNS holder's socket", symbols.socket(internet, datagrams | closeOnExec, 0)),
    );
    try {
      const set = (option: number, value: number): number =>
        symbols.setsockopt(socket, socketLevel, option, Int32Array.of(value), 4);
      this.#check("set SO_REUSEADDR on the DNS port", set(reuseAddress, 1));
      // A failure is tolerated, because a smaller buffer only holds fewer queries.
      set(receiveBufferForce, bufferBytes);
      const address = Buffer.alloc(addressBytes);
      address.writeUInt16LE(internet);
      address.writeUInt16BE(port, 2);
      this.#check(`bind port ${port}`, symbols.bind(socket, address, addressBytes));
      const holder = Bun.spawn(["sleep", "infinity"], {
        cwd: "/",
        env: {},
        stdin: socket,
        stdout: "ignore",
        stderr: "ignore",
        // Terminal signals such as Ctrl-C must not reach the holder.
        detached: true,
      });
      holder.unref();
      mkdirSync(dirname(recordPath), { recursive: true, mode: 0o700 });
      writeFileSync(
        recordPath,
        [holder.pid, socketOf(String(holder.pid)), within(currentNetworkNamespace)].join(" "),
      );
    } finally {
      symbols.close(socket);
    }
  }

  *#waitingAt(socket: number): Generator<HeldQuery> {
    const packet = Buffer.alloc(packetBytesMax);
    const address = Buffer.alloc(addressBytes);
    for (;;) {
      const length = this.#libc.symbols.recvfrom(
        socket,
        packet,
        packetBytesMax,
        dontWait,
        address,
        Uint32Array.of(addressBytes),
      );
      if (length < 0) {
        const errno = this.#libc.errno();
        if (errno === constants.errno.EAGAIN) return;
        throw new SystemCallError("cannot read buffered DNS queries", errno);
      }
      yield {
        packet: Uint8Array.from(packet.subarray(0, Number(length))),
        address: address.subarray(4, 8).join("."),
        port: address.readUInt16BE(2),
      };
    }
  }

  #check(what: string, result: number | bigint): number {
    if (result < 0) throw new SystemCallError(what, this.#libc.errno());
    return Number(result);
  }
}

/** Returns the target of a process's standard input, such as `socket:[4711]`. */
function socketOf(pid: string): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/fd/0`);
  } catch {
    return undefined;
  }
}
