/** Decides which clients a published port admits. */
import { anyPort, type PortSpec } from "../deployment/spec.ts";
import type { Exposure, PortExposure } from "./reach.ts";

/** The ports that are public by default, for TCP and UDP. */
export const webPorts: readonly number[] = [80, 443];

/** Returns text such as `5432/tcp`, or `auto:80/tcp` for a port whose number the node chooses. */
export function exposureKey({ published, container, protocol }: PortSpec): string {
  return `${published === anyPort ? `auto:${container}` : published}/${protocol}`;
}

/**
 * Returns the clients of a published port. The node that receives a declaration always adds `exposure`, so only
 * a spec that was stored before the whole fleet was upgraded lacks it.
 */
export function exposureOf(port: PortSpec, exposure: Exposure | undefined): PortExposure | "local" {
  if (port.local === true) return "local";
  if (port.address !== undefined) return "public";
  const stated = exposure?.[exposureKey(port)];
  if (stated !== undefined) return stated;
  if (webPorts.includes(port.published ?? anyPort)) return "public";
  return exposure === undefined ? "kept" : "private";
}

export function admitsEveryone(port: PortSpec, exposure: Exposure | undefined): boolean {
  return ["public", "kept"].includes(exposureOf(port, exposure));
}
