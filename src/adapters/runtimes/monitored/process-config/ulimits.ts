/** Converts a container's ulimits to rlimits, and checks them against this machine's maximums. */
import { readFileSync } from "node:fs";
import { ulimitNumbers, unlimited } from "../../../../model/container/ulimit.ts";

export interface Rlimit {
  readonly name: string;
  /** The kernel's RLIMIT_* number. */
  readonly number: number;
  readonly soft: bigint;
  readonly hard: bigint;
}

/** RLIM_INFINITY. */
export const infinity = 2n ** 64n - 1n;

/** The name of each limit in /proc/self/limits. */
const titles: ReadonlyMap<string, string> = new Map([
  ["core", "core file size"],
  ["cpu", "cpu time"],
  ["data", "data size"],
  ["fsize", "file size"],
  ["locks", "file locks"],
  ["memlock", "locked memory"],
  ["msgqueue", "msgqueue size"],
  ["nice", "nice priority"],
  ["nofile", "open files"],
  ["nproc", "processes"],
  ["rss", "resident set"],
  ["rtprio", "realtime priority"],
  ["rttime", "realtime timeout"],
  ["sigpending", "pending signals"],
  ["stack", "stack size"],
]);

export type RlimitsResult =
  { readonly ok: true; readonly limits: readonly Rlimit[] } | { readonly ok: false; readonly detail: string };

/**
 * Converts ulimits such as `nofile: "1024:2048"` (soft and hard) to rlimits, and rejects those that this node
 * cannot set. `own` holds the agent's capabilities: exceeding the agent's own hard limit needs
 * CAP_SYS_RESOURCE. `nofile` can never exceed `fs.nr_open`.
 */
export function rlimitsOf(
  ulimits: Readonly<Record<string, string>> = {},
  own: ReadonlySet<string>,
  read: (path: string) => string = (path) => readFileSync(path, "utf8"),
): RlimitsResult {
  const limits: Rlimit[] = [];
  for (const [name, text] of Object.entries(ulimits)) {
    const number = ulimitNumbers.get(name);
    if (number === undefined) return { ok: false, detail: `unknown ulimit ${name}` };
    const [soft = 0n, hard = soft] = text.split(":").map(amountOf);
    const max = own.has("SYS_RESOURCE")
      ? name === "nofile"
        ? BigInt(read("/proc/sys/fs/nr_open").trim())
        : infinity
      : ownHardLimit(name, read("/proc/self/limits"));
    if (hard > max)
      return {
        ok: false,
        detail: `the limit ${name} can be at most ${max} on this node, not ${formatAmount(hard)}`,
      };
    limits.push({ name, number, soft, hard });
  }
  return { ok: true, limits };
}

function amountOf(text: string): bigint {
  return text === unlimited ? infinity : BigInt(text);
}

function formatAmount(amount: bigint): string {
  return amount === infinity ? unlimited : String(amount);
}

function ownHardLimit(name: string, limits: string): bigint {
  const hard = new RegExp(`^Max ${titles.get(name)}\\s+\\S+\\s+(\\S+)`, "m").exec(limits)?.[1];
  return hard === undefined ? infinity : amountOf(hard);
}
