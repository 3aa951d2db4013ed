/** Resolves the fleet's names and addresses to DNS records. */
import { isIPv4 } from "node:net";
import { addressFamilies, type AddressFamily } from "../../model/network/endpoints.ts";
import { withoutLossy } from "../../model/network/lossy-replicas.ts";
import { replicaGateway } from "../../ports/fabric.ts";
import type { DnsRecord } from "../../wire/network/dns-message.ts";
import {
  addressOfLabel,
  addressOfReverse,
  isReverseIn,
  labelOfAddress,
  reverseNameOf,
} from "./reverse-names.ts";
import { isKubernetesBranch, kubernetesRecord } from "./kubernetes-names.ts";
import type { NameDirectory, NamedAlias, NamedDeployment, NamedReplica } from "./name-directory.ts";
import {
  fleetZone,
  kubernetesZone,
  nameOf,
  candidatesOf,
  type AliasCandidate,
  type NameCandidate,
} from "./name-candidates.ts";
import { aliasNamesAt, aliasRecords, selectReplicas } from "./alias-records.ts";

export interface Lookup {
  /** The queried name, in any letter case and without a trailing dot. */
  readonly name: string;
  readonly type: string;
  /**
   * The client's namespace. Undefined if the client is not a replica, in which case the name must include the
   * namespace.
   */
  readonly home: string | undefined;
}

export type Resolution =
  /** The name exists. `answers` is empty if it has no record of the queried type. */
  | {
      readonly kind: "found";
      readonly answers: readonly DnsRecord[];
      readonly additionals?: readonly DnsRecord[];
      /** The alias map that gave the answer, with the replicas that the name selects. */
      readonly alias?: NamedAlias;
    }
  /** An empty non-terminal: the name has no records, but names below it exist (RFC 8020). */
  | { readonly kind: "branch" }
  /**
   * NXDOMAIN. A short name whose last label matches a fleet namespace is not forwarded upstream, even though
   * it could be external. `namespace` then holds that label.
   */
  | { readonly kind: "no-such-name"; readonly namespace?: string; readonly alias?: NamedAlias }
  /** The name belongs to the fleet, but the lookup failed. */
  | { readonly kind: "unavailable" }
  | { readonly kind: "outside" };

/**
 * The TTL of DNS records, in seconds. The TTL is short because a deployment's replicas, and the address
 * families that they listen on, can change.
 */
export const ttlSeconds = 5;

interface Target {
  readonly ipv4: string;
  readonly ipv6: string;
  readonly families: readonly AddressFamily[];
}

export class FleetNames {
  readonly #directory: NameDirectory;

  constructor(ports: { readonly directory: NameDirectory }) {
    this.#directory = ports.directory;
  }

  /** Never rejects. */
  async find({ name: written, type, home }: Lookup): Promise<Resolution> {
    const name = written.toLowerCase();
    const query = { written, type };
    const reverse = this.#reverse(name, query);
    if (reverse !== undefined) return reverse;
    const known = kubernetesRecord(name, written);
    if (known !== undefined) return { kind: "found", answers: known.type === type ? [known] : [] };
    if (isKubernetesBranch(name)) return { kind: "branch" };

    const { mapped, readings, aliased, namespace, labels } = candidatesOf(name, home);
    // Look in the client's own namespace first. Even a failed lookup there is final, so that the client is
    // never sent to a deployment of the same name in another namespace.
    const search = async (isOwn: boolean): Promise<Resolution | undefined> => {
      const isSearched = (one: { readonly namespace: string }): boolean => (one.namespace === home) === isOwn;
      return (
        (await this.#byAliasMap(mapped.filter(isSearched), query)) ??
        this.#byNameOrAlias(readings.filter(isSearched), aliased.filter(isSearched), query)
      );
    };
    const found = (await search(true)) ?? (await search(false));
    if (found !== undefined && found.kind !== "unavailable") return found;
    if (labels !== undefined) return found ?? this.#inZone(labels, query);
    // A short name that does not end in a fleet namespace may be external. Forward it even if the fleet
    // lookup failed, because external names must resolve regardless of the state of the fleet.
    if (namespace === undefined || !(await this.#directory.hasNamespace(namespace)))
      return { kind: "outside" };
    return found ?? { kind: "no-such-name", namespace };
  }

  /** Returns undefined if the name is neither an alias map nor the name of one of its replicas. */
  async #byAliasMap(candidates: readonly AliasCandidate[], query: Query): Promise<Resolution | undefined> {
    let missing: Resolution | undefined;
    for (const { namespace, name, host, port } of candidates) {
      const whole = await this.#directory.findAliasMap(namespace, name).catch(() => "unavailable" as const);
      if (whole === "unavailable") {
        // A name that does not look like a replica's may have another meaning, such as `db.shop`.
        if (/^$|\d$/.test(host)) missing = { kind: whole };
        continue;
      }
      const alias = whole && selectReplicas(whole, host);
      if (alias === undefined) continue;
      const records = aliasRecords(alias, port, { ...query, ttl: ttlSeconds });
      if (records !== undefined) return { kind: "found", ...records, alias };
      missing ??= { kind: "no-such-name", alias };
    }
    return missing;
  }

  /** Resolves by deployment name first, then by alias. Returns undefined if neither exists. */
  async #byNameOrAlias(
    readings: readonly NameCandidate[],
    aliased: readonly NameCandidate[],
    query: Query,
  ): Promise<Resolution | undefined> {
    const named = await this.#first(readings, query, (one) => this.#named(one));
    if (named !== undefined && named.kind !== "unavailable") return named;
    const byAlias = await this.#first(aliased, query, (one) =>
      this.#directory.findAliased(one.namespace, one.name),
    );
    return byAlias ?? named;
  }

  /**
   * Returns the records for the first interpretation of the name in `readings` that exists. Returns undefined
   * if none exists.
   */
  async #first(
    readings: readonly NameCandidate[],
    query: Query,
    find: (reading: NameCandidate) => Promise<readonly NamedDeployment[]>,
  ): Promise<Resolution | undefined> {
    let isKnown = false;
    let isUnavailable = false;
    for (const reading of readings) {
      let deployments: readonly NamedDeployment[] = [];
      try {
        deployments = await find(reading);
      } catch {
        isUnavailable = true;
      }
      const found = deployments.flatMap((one) => recordsOf(one, reading, query) ?? []);
      if (found.length > 0) return merge(found);
      isKnown ||= deployments.length > 0;
    }
    if (isKnown) return { kind: "no-such-name" };
    return isUnavailable ? { kind: "unavailable" } : undefined;
  }

  /** Resolves a name in a fleet zone that is not a deployment. `labels` are the labels before the zone. */
  async #inZone(labels: readonly string[], { written, type }: Query): Promise<Resolution> {
    const last = labels.at(-1);
    // The zone apex exists, but has no records.
    if (last === undefined) return { kind: "found", answers: [] };
    const address = labels.length === 1 ? addressOfLabel(last) : undefined;
    if (address !== undefined && this.#isOwn(reverseNameOf(address))) {
      const target = { ipv4: address, ipv6: address, families: [isIPv4(address) ? "ipv4" : "ipv6"] } as const;
      return { kind: "found", answers: addressRecords(written, type, target) };
    }
    const isBranch =
      labels.length === 1
        ? await this.#directory.hasNamespace(last)
        : await this.#directory.hasAliasBelow(last, labels.slice(0, -1).join("."));
    return { kind: isBranch ? "branch" : "no-such-name" };
  }

  async #named({ namespace, name }: NameCandidate): Promise<readonly NamedDeployment[]> {
    const deployment = await this.#directory.find(namespace, name);
    return deployment === undefined ? [] : [deployment];
  }

  /** Resolves a reverse name. Returns undefined unless it is the reverse name of a fleet address. */
  #reverse(name: string, { written, type }: Query): Resolution | undefined {
    const address = addressOfReverse(name);
    const owner = address === undefined ? undefined : this.#directory.ownerOf(address);
    if (owner === undefined && !this.#isOwn(name)) return undefined;
    if (address === undefined) return { kind: "branch" };
    if (type !== "PTR") return { kind: "found", answers: [] };
    const pointer = (data: string): DnsRecord => ({ type, name: written, ttl: ttlSeconds, data });
    const aliases = this.#directory.aliasesAt(address);
    if (aliases[0] !== undefined)
      return {
        kind: "found",
        answers: aliases.flatMap((one) => aliasNamesAt(one, address)).map(pointer),
        alias: aliases[0],
      };
    const replica = owner?.replicas.find(({ ipv4, ipv6 }) => ipv4 === address || ipv6 === address);
    // Many servers do a reverse lookup of every client. The client may be a replica that is not ready, and so
    // is not known to this node. Such an address gets a generic name, which avoids a query to other nodes.
    const names =
      owner === undefined
        ? [`${labelOfAddress(address)}.${fleetZone}`]
        : ([fleetZone, kubernetesZone] as const).map((zone) =>
            nameOf({ ...owner, part: replica?.replica ?? "service", zone }),
          );
    return { kind: "found", answers: names.map(pointer) };
  }

  /**
   * Returns whether the reverse name is in one of the fleet's networks. The gateway address counts too,
   * because it is the source of the node's own connections to its replicas.
   */
  #isOwn(reverseName: string): boolean {
    return isReverseIn(reverseName, () => [...this.#directory.networks(), `${replicaGateway.ipv4}/32`]);
  }
}

interface Query {
  readonly written: string;
  readonly type: string;
}

type Found = Extract<Resolution, { readonly kind: "found" }>;

/** Merges the records of all deployments that share a name. */
function merge(found: readonly Found[]): Found {
  return {
    kind: "found",
    answers: found.flatMap(({ answers }) => answers),
    additionals: found.flatMap(({ additionals = [] }) => additionals),
  };
}

/** Returns the records for one deployment, or undefined if it lacks the requested replica or port. */
function recordsOf(
  deployment: NamedDeployment,
  reading: NameCandidate,
  { written, type }: Query,
): Found | undefined {
  const parts = partsOf(deployment, reading);
  if (parts.length === 0) return undefined;
  if (reading.port === undefined)
    return { kind: "found", answers: parts.flatMap(({ target }) => addressRecords(written, type, target)) };

  const { label, protocol } = reading.port;
  if (label === undefined)
    return deployment.ports.some((one) => one.protocol === protocol)
      ? { kind: "found", answers: [] }
      : undefined;
  const port = portOf(deployment, { label, protocol });
  if (port === undefined) return undefined;
  if (type !== "SRV") return { kind: "found", answers: [] };
  const named = parts.map(({ part, target }) => ({
    name: nameOf({ ...reading, name: deployment.name, part }),
    target,
  }));
  return {
    kind: "found",
    answers: named.map(({ name }) => ({
      type,
      name: written,
      ttl: ttlSeconds,
      data: { priority: 0, weight: 0, port, target: name },
    })),
    additionals: named.flatMap(({ name, target }) => addressRecords(name, "ANY", target)),
  };
}

function partsOf(
  { service, replicas, formerReplicas }: NamedDeployment,
  { part }: NameCandidate,
): readonly { readonly part: NameCandidate["part"]; readonly target: Target }[] {
  // For the service address, return only the address families that all replicas listen on. A connection may
  // go to any replica, so connections of another family would fail intermittently.
  const families = addressFamilies.filter((family) =>
    (formerReplicas ?? replicas).every((one) => familiesOf(one).includes(family)),
  );
  if (part === "service")
    return [{ part, target: { ...service, families: families.length === 0 ? addressFamilies : families } }];
  return withoutLossy(replicas.filter(({ replica }) => part === "replicas" || part === replica)).map(
    (one) => ({ part: one.replica, target: { ...one, families: familiesOf(one) } }),
  );
}

/**
 * Returns the address families that the replica listens on. Defaults to both if they are not known yet,
 * because most clients fall back to the other family.
 */
function familiesOf({ families }: NamedReplica): readonly AddressFamily[] {
  return families === undefined || families.length === 0 ? addressFamilies : families;
}

const recordTypes = { ipv4: "A", ipv6: "AAAA" } as const;

function addressRecords(name: string, type: string, target: Target): readonly DnsRecord[] {
  return target.families
    .filter((family) => type === recordTypes[family] || type === "ANY")
    .map((family) => ({ type: recordTypes[family], name, ttl: ttlSeconds, data: target[family] }));
}

/**
 * Returns the port number for the service label of an SRV name. Muster's ports have no names, so a
 * non-numeric label matches only if the deployment has exactly one port of that protocol.
 */
function portOf(
  { ports }: NamedDeployment,
  wanted: Required<NonNullable<NameCandidate["port"]>>,
): number | undefined {
  const numbers = new Set(
    ports.filter(({ protocol }) => protocol === wanted.protocol).map(({ container }) => container),
  );
  if (/^\d+$/.test(wanted.label)) return numbers.has(Number(wanted.label)) ? Number(wanted.label) : undefined;
  return numbers.size === 1 ? [...numbers][0] : undefined;
}
