import { deploymentOf, type DeploymentId, type GroupId } from "../../model/ids.ts";

/** A map keyed by group ID, with a secondary index for fast lookup by deployment. */
export class ByDeployment<T> extends Map<GroupId, T> {
  /**
   * A deployment usually has one group. It has several while lineages merge or a new epoch replaces the old
   * one.
   */
  readonly #groups = new Map<DeploymentId, Set<GroupId>>();

  override set(group: GroupId, value: T): this {
    const deployment = deploymentOf(group);
    const groups = this.#groups.get(deployment) ?? new Set();
    this.#groups.set(deployment, groups.add(group));
    return super.set(group, value);
  }

  override delete(group: GroupId): boolean {
    const deployment = deploymentOf(group);
    const groups = this.#groups.get(deployment);
    groups?.delete(group);
    if (groups?.size === 0) this.#groups.delete(deployment);
    return super.delete(group);
  }

  of(deployment: DeploymentId): readonly T[] {
    return Array.from(this.#groups.get(deployment) ?? [], (group) => this.get(group)).filter(
      (value) => value !== undefined,
    );
  }
}
