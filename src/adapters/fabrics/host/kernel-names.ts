/**
 * Names, numbers and addresses of an agent's kernel objects. All are derived from `key`, eight hexadecimal
 * digits that identify the agent, so several agents on one machine do not clash.
 */

/** Prefix of the table names of all agents. */
export const tablePrefix = "muster-";

/** Prefix of Muster's interface names. */
export const interfacePrefix = "mstr-";

/** Interface names have at most 15 characters, the prefix included. */
const linkHashDigits = 10;

export function tableName(key: string): string {
  return tablePrefix + key;
}

/**
 * Returns the interface group ID of the agent's links. The top bit is clear, because tools parse the ID as
 * signed. The ID is never 0, which is the default group.
 */
export function interfaceGroup(key: string): number {
  return (Number.parseInt(key, 16) & 0x7fff_ffff) | 1;
}

/** Returns the name of the host's end of the veth pair to the fabric. */
export function machineLink(key: string): string {
  return interfacePrefix + key;
}

/**
 * Returns the WireGuard link's name. It must be unique on the machine, because the link is created in the
 * host namespace and then moved.
 */
export function wireguardLink(key: string): string {
  return `mstw-${key}`;
}

/** Returns the name of the node's end of a replica's veth pair. */
export function replicaLink(key: string, endpoint: string): string {
  const hash = new Bun.CryptoHasher("sha256").update(`${key} ${endpoint}`).digest("hex");
  return interfacePrefix + hash.slice(0, linkHashDigits);
}

/**
 * Returns the IPv6 addresses on the veth pair between host and fabric. They are unique local addresses (RFC
 * 4193), because link-local addresses are not forwarded.
 */
export function vethAddresses(key: string): Readonly<Record<"machine" | "fabric" | "loopback", string>> {
  const prefix = `fd6d:${key.slice(0, 4)}:${key.slice(4)}`;
  return { machine: `${prefix}::2`, fabric: `${prefix}::3`, loopback: `${prefix}::4` };
}
