/**
 * A simulated next protocol version, for testing that a new feature is held back until all nodes support it.
 */
import { protocolVersions } from "../../../model/fleet/protocol.ts";
import { replicaSince } from "../../../model/deployment/field-versions.ts";

export const nextVersion: number = protocolVersions[1] + 1;

/** The range of protocol versions that an agent of the simulated release gossips. */
export const nextVersions: typeof protocolVersions = [protocolVersions[0], nextVersion];

/** Marks the template field `hostname` as an addition of `nextVersion`, until the result is disposed. */
export function simulateNewHostnameField(): Disposable {
  const { hostname } = replicaSince;
  Object.assign(replicaSince, { hostname: nextVersion });
  return { [Symbol.dispose]: () => void Object.assign(replicaSince, { hostname }) };
}
