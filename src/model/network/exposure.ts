/** Decides which clients a published port admits. */
import { anyPort, type DeploymentSpec, type PortSpec } from "../deployment/spec.ts";
import type { Exposure, PortExposure } from "./reach.ts";
import { allPortsOf } from "./published-aliases.ts";

/** The ports that are public by default, for TCP and UDP. */
export const webPorts: readonly number[] = [80, 443];

/** Returns text such as `5432/tcp`, or `auto:80/tcp` for a port whose number the node chooses. */
export function exposureKey({ published, container, protocol }: PortSpec): string {
  return `${published === anyPort ? `auto:${container}` : published}/${protocol}`;
}

/**
 * Returns the clients of a published port. The node that receives a declaration adds `exposure` if the spec
 * publishes a port, so only a spec that was stored before the whole fleet was upgraded lacks it then.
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

type Publisher = Pick<DeploymentSpec, "template" | "aliasMaps" | "exposure">;

/** Returns whether the port is published on every address. Only such a port has an entry in `exposure`. */
export function isOnEveryAddress({ published, local, address }: PortSpec): boolean {
  return published !== undefined && (local ?? address) === undefined;
}

/** Returns the clients of each port that is published on every address, by `exposureKey`. */
export function exposuresOf(spec: Publisher | undefined): ReadonlyMap<string, PortExposure | "local"> {
  const ports = spec === undefined ? [] : allPortsOf(spec).filter(isOnEveryAddress);
  return new Map(ports.map((port) => [exposureKey(port), exposureOf(port, spec?.exposure)]));
}

/** Returns `CohortRef.exposure`. */
export function exposureForNodes(spec: Publisher): Exposure | undefined {
  const open = (): readonly string[] =>
    [...exposuresOf(spec)].flatMap(([key, one]) => (one === "private" ? [] : key));
  return spec.exposure && Object.fromEntries(open().map((key) => [key, "public"]));
}

/** Returns the spec with the entry that `entryOf` gives for each of its ports. */
function withEntries<Spec extends Publisher>(
  spec: Spec,
  entryOf: (key: string, byDefault: PortExposure | "local") => PortExposure | "local" | undefined,
): Spec {
  const exposure: Record<string, PortExposure> = {};
  for (const [key, byDefault] of exposuresOf({ ...spec, exposure: {} })) {
    const entry = entryOf(key, byDefault);
    if (entry !== undefined && entry !== "local") exposure[key] = entry;
  }
  return { ...spec, exposure };
}

/**
 * Returns a declaration as it is stored in place of `held`. A port without a statement stays `kept`. A declared
 * `kept`, as in a copy of a stored spec, counts only for a port that `held` lacks.
 */
export function withExposure<Spec extends Publisher>(declared: Spec, held: Publisher | undefined): Spec {
  // Replicas of `held` may still publish ports that the declaration lacks.
  if ((declared.exposure ?? held?.exposure) === undefined && exposuresOf(declared).size === 0)
    return declared;
  const before = exposuresOf(held);
  return withEntries(declared, (key) => {
    const stated = declared.exposure?.[key];
    if (stated === "public" || stated === "private") return stated;
    return (before.get(key) ?? stated) === "kept" ? "kept" : undefined;
  });
}

/** Declares as `kept` the ports that the spec takes over from `others` of its namespace, or shares with them. */
export function withKeptPorts(spec: DeploymentSpec, others: readonly DeploymentSpec[]): DeploymentSpec {
  const own = exposuresOf(spec);
  const kept = others
    .flatMap((other) => (other.namespace === spec.namespace ? [...exposuresOf(other)] : []))
    .flatMap(([key, one]) =>
      one === "kept" && own.has(key) && !key.startsWith("auto") ? [[key, one] as const] : [],
    );
  return kept.length === 0 ? spec : { ...spec, exposure: { ...Object.fromEntries(kept), ...spec.exposure } };
}

/**
 * Returns a spec that Muster derives from two others, as in a rollback. A port is private if it is private in either
 * of them, and otherwise follows the first that has it.
 */
export function withStricterExposure<Spec extends Publisher>(
  spec: Spec,
  first: Publisher,
  second: Publisher,
): Spec {
  if ((first.exposure ?? second.exposure) === undefined) return spec;
  const [some, others] = [exposuresOf(first), exposuresOf(second)];
  return withEntries(spec, (key, byDefault) => {
    const entry = others.get(key) === "private" ? "private" : (some.get(key) ?? others.get(key));
    return entry === byDefault && entry !== spec.exposure?.[key] ? undefined : entry;
  });
}

export function hasPrivatePort(spec: Publisher | undefined): boolean {
  return exposuresOf(spec)
    .values()
    .some((one) => one === "private");
}

/** Returns a declaration for a fleet in which a machine has protocol 6, or undefined if it needs a private port. */
export function withoutExposure(declared: DeploymentSpec, held?: Publisher): DeploymentSpec | undefined {
  const { exposure = {}, ...spec } = declared;
  return Object.values(exposure).includes("private") || hasPrivatePort(held) ? undefined : spec;
}

/** Returns the ports that both specs publish, but to different clients. */
export function exposureChanges(
  before: Publisher,
  after: Publisher,
): readonly { readonly key: string; readonly from: string; readonly to: string }[] {
  const old = exposuresOf(before);
  return [...exposuresOf(after)].flatMap(([key, to]) => {
    const from = old.get(key) ?? to;
    return from === to ? [] : { key, from, to };
  });
}
