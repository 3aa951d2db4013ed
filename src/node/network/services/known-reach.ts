/**
 * Persists the aliases of deployments, and which deployments are private. A restarted agent needs both before
 * any leader has sent endpoints. Aliases are needed because the fleet has no lookup by alias. Privacy is
 * needed because private replicas that start at boot must reject unauthorised clients immediately.
 */
import * as v from "valibot";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Overlay } from "../../../ports/overlay.ts";
import { idSchema, nameSchema, reachEntries } from "../../../wire/schemas/scalars.ts";
import type { Followed, EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

const recordSchema = v.array(
  v.object({ deployment: idSchema, namespace: nameSchema, name: nameSchema, ...reachEntries }),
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
  "deployment" | "namespace" | "name" | "aliases" | "aliasMaps" | "private"
>;

export interface KnownReachPorts extends PersistedRecordPorts {
  readonly endpointsDriver: Pick<EndpointsDriver, "follow" | "unfollow">;
  readonly overlay: Pick<Overlay, "setPrivateDeployments">;
}

export class KnownReach {
  readonly #ports: KnownReachPorts;
  readonly #record: PersistedRecord<readonly Known[]>;
  readonly #known = new Map<DeploymentId, Known>();
  /** Deployment names by namespace and alias, built lazily. */
  #byAlias: ReadonlyMap<string, readonly string[]> | undefined;
  #byAliasMap: ReadonlyMap<string, readonly string[]> | undefined;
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
    const known = endpoints === undefined ? undefined : knownOf(endpoints);
    if (JSON.stringify(known) === JSON.stringify(before)) return;
    if (known === undefined) this.#known.delete(deployment);
    else this.#known.set(deployment, known);
    this.#byAlias = undefined;
    this.#byAliasMap = undefined;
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

/** Returns the record to persist, or undefined if the deployment has no aliases and is not private. */
function knownOf(endpoints: DeploymentEndpoints): Known | undefined {
  const { deployment, namespace, name, aliases, private: isPrivate } = endpoints;
  const aliasMaps = endpoints.aliasMaps?.map((alias) => ({ name: alias.name }));
  if ((aliases ?? aliasMaps ?? isPrivate) === undefined) return undefined;
  return {
    deployment,
    namespace,
    name,
    ...omitUndefined({ private: isPrivate, aliases, aliasMaps }),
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
