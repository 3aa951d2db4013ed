/** The host address and port of a published port. */
import { anyPort, type PortSpec } from "../deployment/spec.ts";
import { omitUndefined } from "../omit-undefined.ts";
import type { Protocol } from "./protocol.ts";

export interface HostPort {
  readonly port: number;
  readonly protocol: Protocol;
  /** If undefined, the port is on every host address. */
  readonly address?: string;
  /** The port is reachable only from the host itself. */
  readonly local?: true;
}

export function placeOf({ published = 0, protocol, address, local }: PortSpec): HostPort {
  return {
    port: published,
    protocol,
    ...omitUndefined({ address, local }),
  };
}

/** Returns whether the node chose the number of `chosen` for a template's port. */
export function isChosenFor({ published, container, protocol }: PortSpec, chosen: PortSpec): boolean {
  return published === anyPort && container === chosen.container && protocol === chosen.protocol;
}

/** Returns whether two host ports conflict, so that no node can publish both. */
export function portsConflict(a: HostPort, b: HostPort): boolean {
  if (a.port !== b.port || a.protocol !== b.protocol) return false;
  if ((a.local === true && b.address !== undefined) || (b.local === true && a.address !== undefined))
    return false;
  return a.address === undefined || b.address === undefined || a.address === b.address;
}

/**
 * Returns the ports whose address none of `machines` has. Returns none if a machine does not report its
 * addresses, because that machine might have any address.
 */
export function absentPlaces<Place extends HostPort>(
  places: readonly Place[],
  machines: readonly { readonly addresses?: readonly string[] }[],
): readonly (Place & { readonly address: string })[] {
  if (machines.some(({ addresses }) => addresses === undefined)) return [];
  const known = new Set(machines.flatMap(({ addresses = [] }) => addresses));
  return places.flatMap((place) => {
    const { address } = place;
    return address === undefined || known.has(address) ? [] : [{ ...place, address }];
  });
}

/** Formats a port as `5432/tcp`, or as `192.0.2.7:5432/tcp` if it has a specific address. */
export function formatHostPort({
  port,
  protocol,
  address,
}: Omit<HostPort, "protocol"> & { readonly protocol: string }): string {
  return `${address === undefined ? "" : `${formatHostAddress(address)}:`}${port}/${protocol}`;
}

/** Puts an IPv6 address in brackets, for use before a port. */
export function formatHostAddress(address: string): string {
  return address.includes(":") ? `[${address}]` : address;
}
