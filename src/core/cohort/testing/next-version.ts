/**
 * A simulated next protocol version, for testing that a new feature is held back until all nodes support it.
 */
import { additions, protocolVersions, type Addition } from "../../../model/fleet/protocol.ts";

export const nextVersion: number = protocolVersions[1] + 1;

/** The range of protocol versions that an agent of the simulated release gossips. */
export const nextVersions: typeof protocolVersions = [protocolVersions[0], nextVersion];

/** Registers a feature as an addition of `nextVersion`, until the result is disposed. */
export function simulateAddition(feature: Omit<Addition, "since">): Disposable {
  const addition = { ...feature, since: nextVersion };
  additions.push(addition);
  return { [Symbol.dispose]: () => void additions.splice(additions.indexOf(addition), 1) };
}

/** Marks the template field `hostname` as an addition of `nextVersion`, until the result is disposed. */
export function simulateNewHostnameField(): Disposable {
  return simulateAddition({ template: ({ hostname }) => hostname !== undefined });
}
