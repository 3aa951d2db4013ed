/**
 * The lease file, with one line for each instance and its lease expiry. The agent writes the file, and the
 * guard process reads it to kill instances whose lease has expired. A file is used because it survives a
 * restart of either process, and neither process blocks on the other.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { readIfExists } from "../../../linux/files.ts";
import { sinceBootMs } from "../../../linux/since-boot.ts";

/** Times are in milliseconds since boot, including suspend. */
export interface GuardedLease {
  readonly until: number;
  /** The time at which the guard sends the stop signals. */
  readonly stopAt: number;
}

/** Leases by container ID prefix. */
export type LeaseTimes = ReadonlyMap<string, GuardedLease>;

/**
 * How long the guard keeps killing an instance's containers after its lease expires. The agent may still be
 * creating a container at the moment of expiry.
 */
const lingerMs = 60_000;

/**
 * Returns whether the guard must still watch a lease that expires at `until`. Entries must time out, because
 * an agent that was killed or left its fleet never removes them.
 */
export function isGuarded({ until }: GuardedLease): boolean {
  return until > sinceBootMs() - lingerMs;
}

/** Reads the leases. A file from an earlier boot is ignored, because no instance survives a reboot. */
export function readLeases(path: string): LeaseTimes {
  const [boot, ...lines] = (readIfExists(path) ?? "").trimEnd().split("\n");
  if (boot !== bootId()) return new Map();
  return new Map(
    lines.map((line) => {
      const [instance = "", until, stopAt] = line.split(" ");
      return [instance, { until: Number(until), stopAt: Number(stopAt) }];
    }),
  );
}

/** Replaces the file atomically. No fsync is needed, because no instance survives a power loss. */
export function writeLeases(path: string, leases: LeaseTimes): void {
  const lines = Array.from(leases, ([instance, { until, stopAt }]) => `${instance} ${until} ${stopAt}`);
  writeFileSync(`${path}.new`, [bootId(), ...lines, ""].join("\n"), { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

function bootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}
