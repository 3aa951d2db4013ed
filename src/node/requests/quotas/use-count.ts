/** The usage of a namespace at one time, from its specs and from its data on the disks. Pure. */
import {
  noUse,
  storageDemandOf,
  sumOf,
  useOf,
  type Demand,
  type DeploymentUse,
  type NamespaceUse,
  type Quota,
} from "../../../model/quota/quota.ts";
import { storageOf } from "../../../model/quota/storage.ts";
import { grows } from "../../../model/quota/verdict.ts";
import type { FoundStorage } from "./storage-survey.ts";

export class UseCount {
  readonly #demands: ReadonlyMap<string, Demand>;
  readonly #unreachable: readonly string[];
  readonly #storage: FoundStorage | undefined;

  /** Without `storage`, only the other resources are counted. */
  constructor(demands: readonly Demand[], unreachable: readonly string[], storage: FoundStorage | undefined) {
    this.#demands = new Map(demands.map((demand) => [demand.name, demand]));
    this.#unreachable = unreachable;
    this.#storage = storage;
  }

  /** Returns a deployment's usage with this demand or, without one, after its deletion. */
  useWith(name: string, demand?: Demand): DeploymentUse {
    const use = demand === undefined ? noUse(name) : useOf(demand);
    if (this.#storage === undefined) return use;
    const wanted = demand === undefined ? { name, replicas: 0, volumes: [] } : storageDemandOf(demand);
    return { ...use, ...storageOf(wanted, this.#storage.volumes) };
  }

  view(): NamespaceUse {
    const storage = this.#storage;
    const deployments = this.#deployments();
    return {
      ...sumOf([...deployments, ...this.#snapshots()]),
      deployments,
      ...(this.#unreachable.length > 0 && { unreachable: this.#unreachable }),
      ...(storage && { snapshotBytes: storage.snapshotBytes }),
      ...(storage && storage.unreachable.length > 0 && { storageUnreachable: storage.unreachable }),
    };
  }

  /** Returns everything that counts against a change. Names with a space cannot collide with a deployment's. */
  held(): readonly DeploymentUse[] {
    const { pending = [], volumes = [] } = this.#storage ?? {};
    const growth = pending.map(({ demand, snapshotBytes = 0 }) => ({
      ...noUse(""),
      storageBytes:
        demand === undefined
          ? snapshotBytes
          : Math.max(
              0,
              storageOf(demand, volumes).storageBytes - (this.#useOf(demand.name).storageBytes ?? 0),
            ),
    }));
    return [...this.#deployments(), ...this.#snapshots(), { ...sumOf(growth), name: "concurrent requests" }];
  }

  /** Returns the unresponsive nodes without which this change cannot be checked. */
  missingFor(quota: Quota, wanted: readonly DeploymentUse[]): readonly string[] {
    const growsIn = (limits: Quota): boolean =>
      wanted.some((use) => grows(limits, this.#useOf(use.name), use));
    const withData = growsIn({ storageBytes: 0 }) ? (this.#storage?.unreachable ?? []) : [];
    return [...new Set([...(growsIn(quota) ? this.#unreachable : []), ...withData])].toSorted();
  }

  #useOf(name: string): DeploymentUse {
    return this.useWith(name, this.#demands.get(name));
  }

  #deployments(): readonly DeploymentUse[] {
    const owners = this.#storage?.volumes.map(({ owner }) => owner) ?? [];
    return [...new Set([...this.#demands.keys(), ...owners])]
      .toSorted()
      .map((name) => this.#useOf(name))
      .filter(
        ({ replicas, storageBytes = 0, unsizedVolumes = 0 }) => replicas + storageBytes + unsizedVolumes > 0,
      );
  }

  #snapshots(): readonly DeploymentUse[] {
    return this.#storage === undefined
      ? []
      : [{ ...noUse("all snapshots"), storageBytes: this.#storage.snapshotBytes }];
  }
}
