/** The UDP port of a node's WireGuard device: the default, or the next free one. */
import { readFileSync } from "node:fs";
import { writeIfChanged } from "../../../../linux/files.ts";

export const defaultWireguardPort = 51_820;
/** Number of consecutive ports to try. This is well above the number of fleets that may share a machine. */
const triesMax = 256;

/**
 * The WireGuard port that this node has chosen. The port is stored in a file and reused unless another
 * process takes it, so that firewall rules stay valid.
 */
export class StoredPort {
  readonly #path: string;
  #number: number;

  constructor(path: string) {
    this.#path = path;
    this.#number = readPort(path) ?? defaultWireguardPort;
  }

  get number(): number {
    return this.#number;
  }

  choose(taken: ReadonlySet<number>): void {
    const others = Array.from({ length: triesMax }, (_, index) => defaultWireguardPort + index);
    const free = [this.#number, ...others].find((port) => !taken.has(port));
    if (free === undefined)
      throw new Error(
        `no free UDP port for WireGuard between ${defaultWireguardPort} and ${defaultWireguardPort + triesMax - 1}`,
      );
    this.#number = free;
    writeIfChanged(this.#path, `${free}\n`);
  }
}

function readPort(path: string): number | undefined {
  try {
    const port = Number(readFileSync(path, "utf8"));
    return Number.isInteger(port) && port > 0 && port < 65_536 ? port : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the bound UDP ports in the calling thread's network namespace. */
export function takenUdpPorts(): ReadonlySet<number> {
  const tables = ["udp", "udp6"].map((name) => readFileSync(`/proc/thread-self/net/${name}`, "utf8"));
  return new Set(tables.flatMap(localPorts));
}

/** Parses lines in the format of proc_pid_net(5): `  12: 00000000:CA6C 00000000:0000 07 ...`. */
function localPorts(table: string): readonly number[] {
  return [...table.matchAll(/^\s*\d+: [0-9A-F]+:([0-9A-F]{4}) /gm)].map(([, port = ""]) =>
    Number.parseInt(port, 16),
  );
}
