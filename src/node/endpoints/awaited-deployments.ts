/**
 * Reporting of dependencies' progress to the deployment leaders on this node that wait for those
 * dependencies.
 */
import type { Followed } from "../../core/endpoints/machine.ts";
import type { DeploymentId, DeploymentName, GroupId } from "../../model/ids.ts";
import type { Dependencies, DependencyStatus } from "../../model/deployment/start-order.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import type { AwaitedVersions } from "../../model/deployment/update-order.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export interface AwaitedPorts {
  follow(deployment: DeploymentId): void;
  unfollow(deployment: DeploymentId): void;
  current(deployment: DeploymentId): Followed | undefined;
}

interface Waiting {
  readonly member: Pick<CohortMember, "feed">;
  /** The leader's Raft term. When it changes, the progress of all dependencies is reported again. */
  readonly term: number;
  readonly awaits: Dependencies;
  readonly versions: AwaitedVersions;
  readonly names: ReadonlyMap<DeploymentId, DeploymentName>;
}

export class AwaitedDeployments {
  readonly #ports: AwaitedPorts;
  readonly #waiting = new Map<GroupId, Waiting>();

  constructor(ports: AwaitedPorts) {
    this.#ports = ports;
  }

  /**
   * Called after each step of a group, because this node may have gained or lost leadership, or the
   * deployment may have started or stopped waiting.
   */
  stepped(member: Pick<CohortMember, "id" | "state" | "isCurrentLeader" | "feed">): void {
    const { id, state, isCurrentLeader } = member;
    const before = this.#waiting.get(id);
    const waits = isCurrentLeader && state !== undefined && awaitedIn(state).length > 0;
    if (!waits) {
      if (before !== undefined) this.#stopWaiting(id, before);
      return;
    }
    const { awaits, awaitedVersions: versions, stewardTerm: term } = state;
    if (before?.awaits === awaits && before.versions === versions && before.term === term) return;
    const names = new Map(
      awaitedIn(state).map((name) => {
        const [namespace = "", own = ""] = name.split("/");
        return [deploymentIdOf(namespace, own), name];
      }),
    );
    const waiting = { member, term, awaits, versions, names };
    for (const deployment of names.keys()) this.#ports.follow(deployment);
    if (before !== undefined) this.#stopWaiting(id, before);
    this.#waiting.set(id, waiting);
    for (const deployment of names.keys()) {
      const followed = this.#ports.current(deployment);
      if (followed !== undefined) notify(waiting, followed);
    }
  }

  changed(followed: Followed): void {
    for (const waiting of this.#waiting.values()) notify(waiting, followed);
  }

  #stopWaiting(id: GroupId, { names }: Waiting): void {
    this.#waiting.delete(id);
    for (const deployment of names.keys()) this.#ports.unfollow(deployment);
  }
}

function notify({ member, names }: Waiting, followed: Followed): void {
  const deployment = names.get(followed.deployment);
  // Ignore endpoints that are not fresh: they came from a former leader of the dependency, which may have
  // been deleted since.
  if (deployment === undefined || !followed.isFresh) return;
  const other = { kind: "other", deployment, status: dependencyStatusOf(followed) } as const;
  if (followed.endpoints === undefined) return member.feed(other);
  const { epoch, index, version } = followed.endpoints;
  member.feed({ ...other, reported: { epoch, index, ...omitUndefined({ version }) } });
}

/** Returns the dependencies that a first start or a held update is waiting for. */
function awaitedIn({ awaits, awaitedVersions }: CohortState): readonly DeploymentName[] {
  return Object.keys({ ...awaits, ...awaitedVersions });
}

function dependencyStatusOf({ endpoints }: Followed): DependencyStatus {
  if (endpoints === undefined) return "missing";
  return endpoints.replicas.length > 0 ? "ready" : (endpoints.progress ?? "idle");
}
