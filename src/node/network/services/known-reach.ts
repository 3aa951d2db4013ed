/**
 * Persists the aliases of deployments, and which deployments are private. A restarted agent needs both before
 * any leader has sent endpoints. Aliases are needed because the fleet has no lookup by alias. Privacy is
 * needed because private replicas that start at boot must reject unauthorised clients immediately.
 * Published ports and floating IPs are persisted too, because they decide what a replica reaches on machines.
 */
import * as v from "valibot";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import { admitsEveryone } from "../../../model/network/exposure.ts";
import { placeOf, portsConflict, type HostPort } from "../../../model/network/host-port.ts";
import { protocols } from "../../../model/network/protocol.ts";
import { isDocument } from "../../../model/storage/document.ts";
import { isFixed } from "../../../core/placement/promise-table.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Overlay } from "../../../ports/overlay.ts";
import { idSchema, nameSchema, reachEntries } from "../../../wire/schemas/scalars.ts";
import type { Followed, EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

const claimSchema = v.object({
  place: v.object({
    port: v.number(),
    protocol: v.picklist(protocols),
    address: v.exactOptional(v.string()),
    local: v.exactOptional(v.literal(true)),
  }),
  isPublic: v.boolean(),
  /** For a direct port, the nodes with a ready replica. */
  nodes: v.exactOptional(v.array(idSchema)),
});
type Claim = v.InferOutput<typeof claimSchema>;
const recordSchema = v.array(
  v.object({
    deployment: idSchema,
    namespace: nameSchema,
    name: nameSchema,
    ...reachEntries,
    floatingIp: v.exactOptional(v.string()),
    claims: v.exactOptional(v.array(claimSchema)),
  }),
);
/**
 * Time after startup for leaders to push the endpoints of the persisted deployments. Afterwards, this node
 * subscribes to each deployment whose endpoints have not arrived, to find out whether it still exists.
 */
const pushWaitMs = 2_000;
/** Debounces writes, because an application creates several deployments together. */
const writeIntervalMs = 500;

type Known = Pick<
  DeploymentEndpoints,
  "deployment" | "namespace" | "name" | "aliases" | "aliasMaps" | "private" | "floatingIp"
> & { readonly claims?: readonly Claim[] };

/** The fleet's floating IPs and published ports. */
export interface Openings {
  readonly floatingIps: readonly string[];
  readonly balanced: readonly HostPort[];
  readonly direct: readonly (HostPort & { readonly nodes: readonly NodeId[] })[];
  readonly private: readonly Claim[];
}

export interface KnownReachPorts extends PersistedRecordPorts {
  readonly endpointsDriver: Pick<EndpointsDriver, "follow" | "unfollow">;
  readonly discovery: { readonly isPartial: boolean };
  readonly overlay: Pick<Overlay, "setPrivateDeployments">;
}

export class KnownReach {
  readonly #ports: KnownReachPorts;
  readonly #record: PersistedRecord<readonly Known[]>;
  readonly #known = new Map<DeploymentId, Known>();
  /** Deployment names by namespace and alias, built lazily. */
  #byAlias: ReadonlyMap<string, readonly string[]> | undefined;
  #byAliasMap: ReadonlyMap<string, readonly string[]> | undefined;
  #openings: Openings | undefined;
  /** Deployments that are known only from disk and may have been deleted. */
  readonly #unconfirmed = new Set<DeploymentId>();
  /** The unconfirmed deployments that this node has subscribed to, until their current state arrives. */
  readonly #verifying = new Set<DeploymentId>();
  #cancelVerify = (): void => {};
  /** The list of private deployments that was last sent to the overlay. */
  #synced: string | undefined;

  constructor(ports: KnownReachPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "known-reach",
      schema: recordSchema,
      subject: "the aliases and privacy settings of deployments",
      pauseMs: writeIntervalMs,
    });
  }

  async start(): Promise<void> {
    const { clock } = this.#ports;
    for (const one of (await this.#record.read()) ?? []) {
      this.#known.set(one.deployment, one);
      this.#unconfirmed.add(one.deployment);
    }
    this.#cancelVerify = clock.at(clock.now() + pushWaitMs, () => this.#verify());
  }

  close(): void {
    this.#record.close();
    this.#cancelVerify();
  }

  get openings(): Openings {
    return (this.#openings ??= openingsOf([...this.#known.values()]));
  }

  /** Returns the deployments in the namespace that have this alias. */
  aliased(namespace: string, alias: string): readonly string[] {
    this.#byAlias ??= namesOf(this.#known.values(), plainAliases);
    return this.#byAlias.get(`${namespace}/${alias}`) ?? [];
  }

  /** Returns the deployments in the namespace that have this alias as a map. */
  mapped(namespace: string, alias: string): readonly string[] {
    this.#byAliasMap ??= namesOf(this.#known.values(), mappedAliases);
    return this.#byAliasMap.get(`${namespace}/${alias}`) ?? [];
  }

  hasAliasBelow(namespace: string, ending: string): boolean {
    return this.#known
      .values()
      .some(
        (one) =>
          one.namespace === namespace &&
          [...plainAliases(one), ...mappedAliases(one)].some((alias) => alias.endsWith(`.${ending}`)),
      );
  }

  /**
   * Applies an endpoint update. An update without endpoints means that the deployment does not exist or is
   * irrelevant to this node.
   */
  update({ deployment, endpoints, isFresh }: Followed): void {
    if (isFresh) {
      this.#unconfirmed.delete(deployment);
      if (this.#verifying.delete(deployment)) this.#ports.endpointsDriver.unfollow(deployment);
    }
    const before = this.#known.get(deployment);
    const known = endpoints === undefined ? undefined : knownOf(endpoints, this.#ports.discovery.isPartial);
    if (JSON.stringify(known) === JSON.stringify(before)) return;
    if (known === undefined) this.#known.delete(deployment);
    else this.#known.set(deployment, known);
    this.#byAlias = undefined;
    this.#byAliasMap = undefined;
    this.#openings = undefined;
    this.#record.saveInBackground(() => [...this.#known.values()]);
  }

  /** Sends the list of private deployments to the overlay if it has changed. `awarded` adds to the list. */
  async sync(awarded: readonly string[] = []): Promise<void> {
    const listed = [...this.#known.values()].flatMap((one) =>
      one.private === true ? [deploymentName(one)] : [],
    );
    const names = [...new Set([...listed, ...awarded])];
    const text = names.toSorted().join();
    if (text === this.#synced) return;
    await this.#ports.overlay.setPrivateDeployments(names.toSorted());
    this.#synced = text;
  }

  #verify(): void {
    for (const deployment of this.#unconfirmed) {
      this.#verifying.add(deployment);
      this.#ports.endpointsDriver.follow(deployment);
    }
    this.#unconfirmed.clear();
  }
}

/** Returns the record to persist, or undefined if the deployment has nothing to persist. */
function knownOf(endpoints: DeploymentEndpoints, isPartial: boolean): Known | undefined {
  const { deployment, namespace, name, aliases, private: isPrivate, floatingIp } = endpoints;
  // With a partial view, a port that one deployment publishes may be another's on the next machine.
  const claims = isPartial || isDocument(endpoints) ? undefined : claimsOf(endpoints);
  const aliasMaps = endpoints.aliasMaps?.map((alias) => ({ name: alias.name }));
  if ((aliases ?? aliasMaps ?? isPrivate ?? floatingIp ?? claims) === undefined) return undefined;
  return {
    deployment,
    namespace,
    name,
    ...omitUndefined({ private: isPrivate, aliases, aliasMaps, floatingIp, claims }),
  };
}

function claimsOf({ ports, exposure, replicas }: DeploymentEndpoints): readonly Claim[] | undefined {
  const claims = ports
    .filter(({ published }) => isFixed(published))
    .map((port) => ({
      place: placeOf(port),
      isPublic: admitsEveryone(port, exposure),
      ...(port.direct && { nodes: replicas.map(({ node }) => node) }),
    }));
  return claims.length === 0 ? undefined : claims;
}

/** Omits a port whose rival claim is private or direct, because on some machines the port may not be the public one. */
function openingsOf(known: readonly Known[]): Openings {
  const all = known.flatMap(({ claims = [] }) => claims);
  const limited = Map.groupBy(
    all.filter(({ isPublic, nodes }) => !isPublic || nodes !== undefined),
    ({ place }) => place.port,
  );
  const open = all.filter(
    (claim) =>
      claim.isPublic &&
      limited.get(claim.place.port)?.some((one) => one !== claim && portsConflict(one.place, claim.place)) !==
        true,
  );
  return {
    floatingIps: known.flatMap(({ floatingIp }) => floatingIp ?? []),
    balanced: open.flatMap(({ place, nodes }) => (nodes === undefined ? [place] : [])),
    direct: open.flatMap(({ place, nodes }) => (nodes === undefined ? [] : [{ ...place, nodes }])),
    private: all.filter(({ isPublic, place }) => !isPublic && place.local !== true),
  };
}

function plainAliases({ aliases = [] }: Known): readonly string[] {
  return aliases;
}

function mappedAliases({ aliasMaps = [] }: Known): readonly string[] {
  return aliasMaps.map(({ name }) => name);
}

function namesOf(
  known: Iterable<Known>,
  aliasesOf: (one: Known) => readonly string[],
): ReadonlyMap<string, readonly string[]> {
  const names = new Map<string, readonly string[]>();
  for (const one of known)
    for (const alias of aliasesOf(one)) {
      const place = `${one.namespace}/${alias}`;
      names.set(place, [...(names.get(place) ?? []), one.name]);
    }
  return names;
}
