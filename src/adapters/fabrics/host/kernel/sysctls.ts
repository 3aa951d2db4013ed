/** Network sysctls, mainly the ones that enable IP forwarding. */
import { closeSync, existsSync, openSync, readFileSync, readSync, readdirSync, writeFileSync } from "node:fs";

const settings = "/proc/sys/net";

/** Writes a sysctl in this thread's network namespace. */
export function writeSysctl(name: string, value: string): void {
  writeFileSync(`${settings}/${name}`, value);
}

/** A read of `addr_gen_mode` spins while the RTNL lock is busy, so that sysctl is only restored with the others. */
const isPolled = (name: string): boolean => !name.endsWith("/addr_gen_mode");

/** Sysctls that are checked every few seconds. Their files stay open, because opening costs more than reading. */
export class WatchedSysctls {
  readonly #wanted: readonly (readonly [name: string, value: string])[];
  readonly #files: { readonly fd: number; readonly text: string }[] = [];
  readonly #polledCount: number;
  readonly #buffer = Buffer.alloc(32);

  constructor(wanted: readonly (readonly [name: string, value: string])[]) {
    this.#wanted = wanted;
    this.#polledCount = wanted.filter(([name]) => isPolled(name)).length;
  }

  /** Returns true if the sysctls still have the values from `restore`. Works from any network namespace. */
  areIntact(): boolean {
    const buffer = this.#buffer;
    const read = (fd: number): string =>
      buffer.toString("latin1", 0, readSync(fd, buffer, 0, buffer.length, 0));
    try {
      return (
        this.#files.length === this.#polledCount && this.#files.every(({ fd, text }) => read(fd) === text)
      );
    } catch {
      // The sysctl's interface was deleted.
      return false;
    }
  }

  /**
   * Writes the sysctls that differ in this thread's network namespace, in order. Returns them in the form
   * `ipv4/ip_forward=1`.
   */
  restore(): readonly string[] {
    this.close();
    return this.#wanted.flatMap(([name, value]) => {
      if (isPolled(name)) this.#files.push({ fd: openSync(`${settings}/${name}`, "r"), text: `${value}\n` });
      if (readSysctl(name) === value) return [];
      writeSysctl(name, value);
      return `${name}=${value}`;
    });
  }

  close(): void {
    for (const { fd } of this.#files.splice(0)) closeSync(fd);
  }
}

const forwarding = { 4: "ipv4/ip_forward", 6: "ipv6/conf/all/forwarding" } as const;

/** Throws if the kernel has no IPv6. */
export function isForwardingOn(version: 4 | 6): boolean {
  if (!existsSync(`${settings}/${forwarding[version]}`))
    throw new Error(
      "IPv6 is disabled in this machine's kernel; boot without ipv6.disable=1, or load the ipv6 module",
    );
  return readSysctl(forwarding[version]) !== "0";
}

/**
 * Enables IP forwarding, keeping routes learned from router advertisements. Returns the changed sysctls, such
 * as `ipv4/ip_forward=1`.
 */
export function enableForwarding(version: 4 | 6): readonly string[] {
  const set = (name: string, value: string): string => {
    writeSysctl(name, value);
    return `${name}=${value}`;
  };
  // With forwarding enabled, the kernel drops advertised default routes unless `accept_ra` is 2. `default` is
  // skipped, because the creator of a new interface should decide its setting.
  const advertised = (version === 6 ? readdirSync(`${settings}/ipv6/conf`) : [])
    .filter((link) => !["all", "default", "lo"].includes(link))
    .map((link) => `ipv6/conf/${link}/accept_ra`)
    .filter((name) => readSysctl(name) === "1");
  return [...advertised.map((name) => set(name, "2")), set(forwarding[version], "1")];
}

export function disableForwarding(version: 4 | 6): void {
  // The kernel turns this sysctl on together with `ip_forward=0`.
  const redirects = readSysctl("ipv4/conf/all/accept_redirects");
  writeSysctl(forwarding[version], "0");
  writeSysctl("ipv4/conf/all/accept_redirects", redirects);
}

export function readSysctl(name: string): string {
  return readFileSync(`${settings}/${name}`, "utf8").trim();
}
