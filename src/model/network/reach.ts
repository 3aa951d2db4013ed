/**
 * A deployment's DNS aliases and network access rules. These settings are not part of the template, so
 * changing them replaces no replica.
 */
import type { DeploymentName } from "../ids.ts";
import { omitUndefined } from "../omit-undefined.ts";
import type { Protocol } from "./protocol.ts";

/** A deployment, such as `shop/web`, or all of a namespace: `shop/*`. */
export type Caller = string;

/** Connections to `port` of an alias's address go to `target` of a replica. */
export interface AliasPort {
  /** The service label of the port's SRV name. */
  readonly name?: string;
  readonly port: number;
  readonly target: number;
  readonly protocol: Protocol;
  /** The ports of every node that lead to this port. */
  readonly published?: readonly number[];
}

/**
 * An alias that a manifest writes as a map. The alias has its own IPv4 address, which is balanced over the
 * replicas of all deployments that have the alias, and takes precedence over a deployment's name.
 */
export interface AliasMap {
  readonly name: string;
  /** Sorted by port and protocol. If undefined, every port is forwarded unchanged. */
  readonly ports?: readonly AliasPort[];
  /** The name resolves to the replicas' own addresses. */
  readonly each?: true;
  /** Includes replicas that have an address but are not ready. */
  readonly unready?: true;
  /** Includes only the replicas on the client's node. */
  readonly local?: true;
}

/** An inclusive range of ports. */
export interface PortRange {
  readonly first: number;
  readonly last: number;
  readonly protocol: Protocol;
}

/** A caller that may connect only to some of a replica's own ports. */
export interface AllowedPorts {
  readonly from: Caller;
  /** Sorted and disjoint. */
  readonly ports: readonly PortRange[];
}

/** `kept` is a port that was public before protocol 7, and whose file has not said `public` or `private` since. */
export const exposures = ["public", "private", "kept"] as const;
export type PortExposure = (typeof exposures)[number];

/** The ports that do not follow the default, or whose file states it, by `exposureKey`. */
export type Exposure = Readonly<Record<string, PortExposure>>;

export interface Reach {
  /**
   * Sorted list of additional callers that may connect, besides the deployment's own namespace. Defaults to
   * none.
   */
  readonly allow?: readonly Caller[];
  /** If set, even callers in the same namespace must be listed in `allow`. */
  readonly private?: true;
  /**
   * Sorted, lower-case additional host names within the namespace. An alias that several deployments share
   * resolves to all of those deployments.
   */
  readonly aliases?: readonly string[];
  /** The maps in a manifest's `aliases`, sorted by name. */
  readonly aliasMaps?: readonly AliasMap[];
  /** The maps in a manifest's `allow`, sorted by caller. */
  readonly allowPorts?: readonly AllowedPorts[];
  /** The clients of the published ports. Read it with `exposureOf`. */
  readonly exposure?: Exposure;
}

/** Limits per spec. */
export const callersMax = 64;
export const aliasesMax = 64;
/** Limit per entry of `aliases` or `allow`. */
export const entryPortsMax = 64;

/** Returns only the Reach fields of a larger object. */
export function reachOf({
  allow,
  private: isPrivate,
  aliases,
  aliasMaps,
  allowPorts,
  exposure,
}: Reach): Reach {
  return omitUndefined({ allow, private: isPrivate, aliases, aliasMaps, allowPorts, exposure });
}

export function aliasNamesOf({ aliases = [], aliasMaps = [] }: Reach): readonly string[] {
  return [...aliases, ...aliasMaps.map(({ name }) => name)];
}

/** Returns text such as `80:8080` or `53/udp`, without the port's name. */
export function formatAliasPort({ port, target, protocol }: AliasPort): string {
  return `${port}${target === port ? "" : `:${target}`}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

/** Returns text such as `5432` or `8000-8100/udp`. */
export function formatPortRange({ first, last, protocol }: PortRange): string {
  return `${first}${last === first ? "" : `-${last}`}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

export function formatAliasMap({ name, ports = [], each, unready, local }: AliasMap): string {
  const details = [
    each === true ? "each" : "balanced",
    ...(unready === true ? ["unready"] : []),
    ...ports.map((one) => `${one.name === undefined ? "" : `${one.name}=`}${formatAliasPort(one)}`),
    ...ports.flatMap(({ port, protocol, published }) =>
      published ? `published=${published.join()}:${port}/${protocol}` : [],
    ),
    ...(local === true ? ["local"] : []),
  ];
  return `${name} (${details.join(" ")})`;
}

export function formatAllowedPorts({ from, ports }: AllowedPorts): string {
  return `${from} (${ports.map(formatPortRange).join(" ")})`;
}

/** Returns all entries of `allow` and `aliases` as text. Histories and ETags depend on this text. */
export function formatReach(reach: Reach): Readonly<Record<"allow" | "aliases", string>> {
  const { allow = [], allowPorts = [], aliases = [], aliasMaps = [] } = reach;
  return {
    allow: [...allow, ...allowPorts.map(formatAllowedPorts)].join(", "),
    aliases: [...aliases, ...aliasMaps.map(formatAliasMap)].join(", "),
  };
}

/**
 * Describes the differences, such as `allow shop/web`, or returns an empty list. The text is stored in
 * histories, so it must not change.
 */
export function reachChanges(before: Reach, after: Reach): readonly string[] {
  const [old, recent] = [formatReach(before), formatReach(after)];
  const lists = (["allow", "aliases"] as const).flatMap((field) =>
    old[field] === recent[field] ? [] : [`${field} ${recent[field] || "none"}`],
  );
  if (before.private === after.private) return lists;
  return [...lists, after.private === true ? "private" : "no more private"];
}

export function isCaller(callers: readonly Caller[], deployment: DeploymentName): boolean {
  const namespace = deployment.slice(0, deployment.indexOf("/"));
  return callers.some((caller) => caller === deployment || caller === `${namespace}/*`);
}

/** Returns the same ports as sorted ranges that neither overlap nor touch. */
export function mergeRanges(ranges: readonly PortRange[]): readonly PortRange[] {
  const merged: PortRange[] = [];
  const rank = ({ protocol, first }: PortRange): number => (protocol === "tcp" ? 0 : 65_536) + first;
  for (const range of ranges.toSorted((a, b) => rank(a) - rank(b))) {
    const previous = merged.at(-1);
    if (previous?.protocol !== range.protocol || range.first > previous.last + 1) merged.push(range);
    else merged[merged.length - 1] = { ...previous, last: Math.max(previous.last, range.last) };
  }
  return merged;
}

/** Returns the ports that `allowPorts` opens to a replica that counts as any of `deployments`. */
export function portsAllowedTo(
  allowPorts: readonly AllowedPorts[],
  deployments: readonly DeploymentName[],
): readonly PortRange[] {
  return mergeRanges(
    allowPorts.flatMap(({ from, ports }) => (deployments.some((one) => isCaller([from], one)) ? ports : [])),
  );
}

export function includesPort(ranges: readonly PortRange[], port: number, protocol: Protocol): boolean {
  return ranges.some((range) => range.protocol === protocol && range.first <= port && port <= range.last);
}

/** Returns the replica's port to which a port of the alias's address leads, or undefined if there is none. */
export function targetOf({ ports }: AliasMap, port: number, protocol: Protocol): number | undefined {
  return ports === undefined
    ? port
    : ports.find((one) => one.port === port && one.protocol === protocol)?.target;
}
