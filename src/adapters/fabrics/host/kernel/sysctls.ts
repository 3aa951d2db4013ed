/** Network sysctls, mainly the ones that enable IP forwarding. */
import { existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";

const settings = "/proc/sys/net";

/** Writes a sysctl in this thread's network namespace. */
export function writeSysctl(name: string, value: string): void {
  writeFileSync(`${settings}/${name}`, value);
}

/** Writes the sysctls that differ, in order. Returns them in the form `ipv4/ip_forward=1`. */
export function restoreSysctls(
  wanted: readonly (readonly [name: string, value: string])[],
): readonly string[] {
  return wanted.flatMap(([name, value]) => {
    if (readSysctl(name) === value) return [];
    writeSysctl(name, value);
    return `${name}=${value}`;
  });
}

/**
 * Enables IP forwarding, keeping routes learned from router advertisements. Returns the changed sysctls, such
 * as `ipv4/ip_forward=1`. Throws if the kernel has no IPv6.
 */
export function enableForwarding(): readonly string[] {
  if (!existsSync(`${settings}/ipv6/conf/all/forwarding`))
    throw new Error(
      "IPv6 is disabled in this machine's kernel; boot without ipv6.disable=1, or load the ipv6 module",
    );
  const changed: string[] = [];
  const set = (name: string, value: string): void => {
    writeSysctl(name, value);
    changed.push(`${name}=${value}`);
  };
  if (!isSet("ipv4/ip_forward")) set("ipv4/ip_forward", "1");
  if (isSet("ipv6/conf/all/forwarding")) return changed;
  // With forwarding enabled, the kernel drops advertised default routes unless `accept_ra` is 2. `default` is
  // skipped, because the creator of a new interface should decide its setting.
  for (const link of readdirSync(`${settings}/ipv6/conf`))
    if (!["all", "default", "lo"].includes(link) && isSet(`ipv6/conf/${link}/accept_ra`))
      set(`ipv6/conf/${link}/accept_ra`, "2");
  set("ipv6/conf/all/forwarding", "1");
  return changed;
}

function isSet(name: string): boolean {
  return readSysctl(name) === "1";
}

function readSysctl(name: string): string {
  return readFileSync(`${settings}/${name}`, "utf8").trim();
}
