/** Lookup of the process that listens on a host port, using the tables in /proc/net (proc_net(5)). */
import { readFileSync, readdirSync, readlinkSync } from "node:fs";
import { constants } from "node:os";
import type { HostPort } from "../../../../model/network/host-port.ts";
import { addressBytes } from "../../../../linux/network/addresses.ts";
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";

const closeOnExec = 0o2_000_000;
const listening = "0A";
const unconnected = "07";

/**
 * Returns the inodes of the sockets that hold the port. `table` is the content of a file such as
 * /proc/net/tcp6.
 */
export function findListeners(table: string, { port, protocol, address }: HostPort): readonly string[] {
  const inodes: string[] = [];
  const wanted = port.toString(16).toUpperCase().padStart(4, "0");
  const places = address === undefined ? undefined : [/^0+:/, new RegExp(`^${formatProcAddress(address)}:`)];
  const state = protocol === "tcp" ? listening : unconnected;
  for (const line of table.split("\n").slice(1)) {
    const fields = line.trim().split(/\s+/);
    const [, local = "", , own] = fields;
    if (own !== state || !local.endsWith(`:${wanted}`)) continue;
    if (places === undefined || places.some((place) => place.test(local))) inodes.push(fields[9] ?? "");
  }
  return inodes;
}

/** Formats an address as /proc/net does: 32-bit words in host byte order. */
function formatProcAddress(address: string): string {
  return addressBytes(address).swap32().toString("hex").toUpperCase();
}

/**
 * Returns a description of the process that holds the port in this network namespace, or undefined if the
 * port is free. Processes of the endpoint `except` are ignored.
 */
export function listenerName(libc: NetworkCalls, place: HostPort, except?: string): string | undefined {
  // Reading the /proc/net tables takes milliseconds, so try bind(2) first. A failed bind does not prove a
  // conflict, because a closing connection also makes bind fail.
  if (isBindable(libc, place)) return undefined;
  for (const version of ["", "6"])
    for (const inode of findListeners(tableText(`/proc/net/${place.protocol}${version}`), place)) {
      const owner = socketOwner(inode);
      if (except === undefined || owner?.groups.includes(`/${except}-`) !== true)
        return owner?.name ?? "another program";
    }
  return undefined;
}

/**
 * Returns true if the port can be bound on the given address, or else on the wildcard addresses of both
 * families.
 */
function isBindable(libc: NetworkCalls, { port, protocol, address }: HostPort): boolean {
  const type = (protocol === "tcp" ? 1 : 2) | closeOnExec;
  const hosts = address === undefined ? ["0.0.0.0", "::"] : [address];
  return hosts.every((host) => {
    const name = socketAddress(host, port);
    const fd = libc.symbols.socket(name.readUInt16LE(0), type, 0);
    if (fd < 0) return false;
    const isBound = libc.symbols.bind(fd, name, name.length) === 0;
    // A port cannot be in use on an address that the machine does not have.
    const isFree = isBound || libc.errno() === constants.errno.EADDRNOTAVAIL;
    libc.symbols.close(fd);
    return isFree;
  });
}

/** Builds a sockaddr for bind(2) (ip(7), ipv6(7)). */
function socketAddress(host: string, port: number): Buffer {
  const bytes = addressBytes(host);
  const [family, size, at] = bytes.length === 4 ? [2, 16, 4] : [10, 28, 8];
  const name = Buffer.alloc(size);
  name.writeUInt16LE(family, 0);
  name.writeUInt16BE(port, 2);
  bytes.copy(name, at);
  return name;
}

/**
 * Finds the process that owns a socket. This scans the open files of all processes, so it runs only to name
 * the holder in a conflict.
 */
function socketOwner(inode: string): { readonly name: string; readonly groups: string } | undefined {
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name)))
    try {
      const files = `/proc/${pid}/fd`;
      for (const fd of readdirSync(files))
        if (readLink(`${files}/${fd}`) === `socket:[${inode}]`)
          return {
            name: `program ${readFileSync(`/proc/${pid}/comm`, "utf8").trim()} (pid ${pid})`,
            groups: readFileSync(`/proc/${pid}/cgroup`, "utf8"),
          };
    } catch {
      // The process has exited or cannot be inspected, so skip it.
    }
  return undefined;
}

function readLink(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined;
  }
}

/** Returns an empty string if the table is missing, as on a kernel without IPv6. */
function tableText(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
