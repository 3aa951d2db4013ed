/**
 * Isolation between Muster namespaces in one node's fabric. Keeps an nftables table in sync with the local
 * replicas and the access settings.
 */
import type { DeploymentId, DeploymentName } from "../../../../model/ids.ts";
import type { OverlayService } from "../../../../ports/overlay.ts";
import { namespaceNumberOf } from "../../../../wire/encoding/digest.ts";
import { changesTo, type ElementChange } from "../services/managed-elements.ts";
import { ManagedTable, type NetfilterAccess } from "../services/managed-table.ts";
import { ruleElements, type LocalReplica, type NetworkIdOf, type RuleElements } from "./rule-elements.ts";
import { allRuleSets, openSenders, portSets, ruleSets, ruleTable } from "./rule-table.ts";
import { listIdOf } from "./port-lists.ts";

const openSets: ReadonlySet<string> = new Set([openSenders, ...ruleSets.open]);
const rangeSets: ReadonlySet<string> = new Set(Object.values(portSets));
const allowedSets: ReadonlySet<string> = new Set([
  ...ruleSets.allowed,
  ...ruleSets.limited,
  ...ruleSets.portList,
  ...rangeSets,
]);

export class NamespaceRules {
  readonly #table: ManagedTable;
  readonly #name: string;
  #localReplicas: readonly LocalReplica[] = [];
  #networkIdOf: NetworkIdOf = namespaceNumberOf;
  /** While undefined, the setting from the previous agent run stays in effect. */
  #openNamespaces: readonly string[] | undefined;
  #privateDeployments: ReadonlySet<DeploymentName> = new Set();
  readonly #services = new Map<DeploymentId, OverlayService>();
  #applied: RuleElements = new Map();
  #isWritten = false;
  #isSettled = false;

  constructor(fabric: NetfilterAccess, options: { readonly table: string }) {
    this.#name = options.table;
    this.#table = new ManagedTable(fabric, { table: options.table, sets: allRuleSets });
  }

  /** Writes the table, with the elements for this node's replicas. */
  async write(localReplicas: readonly LocalReplica[]): Promise<void> {
    await this.setLocalReplicas(localReplicas);
    await this.#table.write(ruleTable(this.#name));
    this.#isWritten = true;
    await this.#sync("local replicas");
  }

  /** Call this before a replica gets its link, and after its addresses change. */
  async setLocalReplicas(localReplicas: readonly LocalReplica[]): Promise<void> {
    const [before, after] = [new Set(this.#localReplicas), new Set(localReplicas)];
    this.#localReplicas = localReplicas;
    if (!this.#isWritten) return;
    const removed = this.#elementsOf([...before.difference(after)]);
    const added = this.#elementsOf([...after.difference(before)]);
    // Replicas share port lists. Each other element of a replica has that replica's address in its key.
    if ([...rangeSets].some((set) => removed.get(set)?.size !== 0 || added.get(set)?.size !== 0))
      return this.#sync("local replicas");
    const changes = [...added].flatMap(([set, wanted]) => changesTo(set, wanted, removed.get(set)?.keys()));
    for (const { set, key, value } of changes) {
      if (value === undefined) this.#applied.get(set)?.delete(key);
      else this.#applied.get(set)?.set(key, value);
    }
    await this.#table.change("update isolation rules for local replicas", changes);
  }

  async setNetworkIds(ids: ReadonlyMap<string, number>): Promise<void> {
    this.#networkIdOf = (namespace) => ids.get(namespace);
    await this.#sync("network IDs");
  }

  async setOpenNamespaces(namespaces: readonly string[]): Promise<void> {
    this.#openNamespaces = namespaces;
    await this.#sync("open namespaces");
  }

  async setPrivateDeployments(deployments: readonly DeploymentName[]): Promise<void> {
    this.#privateDeployments = new Set(deployments);
    await this.#sync("private deployments");
  }

  /** Applies a service's `allow` list. Call this before the balancer routes to the service. */
  async setService(service: OverlayService): Promise<void> {
    const before = this.#services.get(service.deployment);
    this.#services.set(service.deployment, service);
    if (this.#isSelective(before) || this.#isSelective(service))
      await this.#sync(`access to ${service.name}`);
  }

  async removeService(deployment: DeploymentId): Promise<void> {
    const before = this.#services.get(deployment);
    this.#services.delete(deployment);
    if (this.#isSelective(before)) await this.#sync("a removed service");
  }

  /**
   * Returns true if the service is private or has an `allow` list. Packets from the permitted callers of such
   * a service need `allowedMark`.
   */
  #isSelective(service: OverlayService | undefined): boolean {
    if (service === undefined) return false;
    const { name, allow = [], allowPorts = [] } = service;
    return allow.length + allowPorts.length > 0 || this.#privateDeployments.has(name);
  }

  /** Signals that all services have been set. Deletes leftover elements from the previous agent run. */
  async settled(): Promise<void> {
    this.#isSettled = true;
    await this.#sync("all services");
  }

  /** Undoes external changes, and returns a human-readable description of each. */
  async repair(): Promise<readonly string[]> {
    return this.#isWritten ? this.#table.repair() : [];
  }

  async remove(): Promise<void> {
    this.#isWritten = false;
    await this.#table.remove();
  }

  /** Closes the socket. The rules stay in effect. */
  close(): void {
    this.#table.close();
  }

  async #sync(what: string): Promise<void> {
    if (this.#isWritten) await this.#table.change(`update isolation rules for ${what}`, this.#changes());
  }

  #elementsOf(guests: readonly LocalReplica[]): RuleElements {
    return ruleElements({
      guests,
      networkIdOf: this.#networkIdOf,
      openNamespaces: this.#openNamespaces ?? [],
      privateDeployments: this.#privateDeployments,
      services:
        guests.length === 0 ? [] : [...this.#services.values()].filter((one) => this.#isSelective(one)),
    });
  }

  #changes(): readonly ElementChange[] {
    const wanted = this.#elementsOf(this.#localReplicas);
    const before = this.#applied;
    this.#applied = wanted;
    // The kernel rejects overlapping ranges, so a list from the previous agent run cannot keep a reused ID.
    const listIds = new Set(
      [...rangeSets].flatMap((set) => [...(wanted.get(set)?.keys() ?? [])]).map(listIdOf),
    );
    const isStale = (set: string, key: string): boolean =>
      wanted.get(set)?.has(key) !== true &&
      (before.get(set)?.has(key) === true ||
        this.#isKnown(set) ||
        (rangeSets.has(set) && listIds.has(listIdOf(key))));
    return [...wanted].flatMap(([set, elements]) => {
      const stale = [...this.#table.of(set).keys()].filter((key) => isStale(set, key));
      return changesTo(set, elements, stale);
    });
  }

  /**
   * Returns true if the set's desired contents are fully known. While they are not, elements from the
   * previous agent run stay in effect.
   */
  #isKnown(set: string): boolean {
    if (allowedSets.has(set)) return this.#isSettled;
    return !openSets.has(set) || this.#openNamespaces !== undefined;
  }
}
