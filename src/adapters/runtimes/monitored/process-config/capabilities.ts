/**
 * Computes a container's Linux capabilities: Docker's defaults, adjusted by the user's `add` and `drop`
 * lists.
 */
import { readFileSync } from "node:fs";
import { defaultCapabilities } from "../../../../model/container/capability.ts";
import type { Capabilities } from "../../../../model/deployment/spec.ts";

/** The Linux capabilities, in the order of their bits (linux/capability.h). */
const names = [
  ...["CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID"],
  ...["SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW"],
  ...["IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT"],
  ...["SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD"],
  ...["LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG"],
  ...["WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE"],
] as const;

export const allCapabilities: ReadonlySet<string> = new Set(names);

const everything = "ALL";

export type CapabilitiesResult =
  { readonly ok: true; readonly names: readonly string[] } | { readonly ok: false; readonly detail: string };

/**
 * Returns a container's capabilities as `CAP_` names. As in Docker, `add` overrides `drop`, except that
 * `drop` overrides `add: ALL`.
 *
 * `own` holds the capabilities that the agent has and the runtime supports. Naming any other capability in
 * `add` is an error.
 */
export function grantCapabilities(
  requested: Capabilities | undefined,
  own: ReadonlySet<string>,
): CapabilitiesResult {
  const added = new Set((requested?.add ?? []).map(plainName));
  const dropped = new Set((requested?.drop ?? []).map(plainName));
  const known = new Set<string>([...names, everything]);
  const unknown = [...added, ...dropped].find((name) => !known.has(name));
  if (unknown !== undefined) return { ok: false, detail: `unknown Linux capability ${unknown}` };
  const lacking = [...added].find((name) => name !== everything && !own.has(name));
  if (lacking !== undefined)
    return { ok: false, detail: `the capability ${lacking} is not available to the agent or the runtime` };
  const isGranted = (name: string): boolean => {
    if (!own.has(name)) return false;
    if (added.has(everything)) return !dropped.has(name);
    if (added.has(name)) return true;
    return defaultCapabilities.includes(name) && !dropped.has(name) && !dropped.has(everything);
  };
  return { ok: true, names: names.filter(isGranted).map((name) => `CAP_${name}`) };
}

/** Returns the kernel's number for a known capability. */
export function capabilityNumber(name: string): number {
  return names.findIndex((known) => known === plainName(name));
}

function plainName(name: string): string {
  return name.toUpperCase().replace(/^CAP_/, "");
}

/** Returns this process's effective capabilities, without the `CAP_` prefix. */
export function ownCapabilities(): ReadonlySet<string> {
  return parseCapabilities(readFileSync("/proc/self/status", "utf8"));
}

/** Parses `CapEff` from /proc/PID/status. A missing line gives the empty set. */
export function parseCapabilities(status: string): ReadonlySet<string> {
  const effective = BigInt(`0x${/^CapEff:\s*([0-9a-f]+)$/m.exec(status)?.[1] ?? "0"}`);
  return new Set(names.filter((_name, bit) => (effective >> BigInt(bit)) & 1n));
}

export interface ProcessCapabilities {
  readonly bounding: readonly string[];
  readonly effective: readonly string[];
  readonly permitted: readonly string[];
}

/**
 * Returns a process's capability sets. Root holds all granted capabilities. Other users get only the bounding
 * set, and can gain capabilities only from the files that they execute.
 */
export function effectiveCapabilities(uid: number, granted: readonly string[]): ProcessCapabilities {
  const held = uid === 0 ? granted : [];
  return { bounding: granted, effective: held, permitted: held };
}
