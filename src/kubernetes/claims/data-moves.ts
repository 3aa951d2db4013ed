/**
 * Moves the data of a claim such as `data-db-0` between the StatefulSet's own volume and a shared volume. The
 * StatefulSet has no pods meanwhile. See docs/internals/protocols/kubernetes.md.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { CommandFailure } from "../../client/failures.ts";
import { snapshotKeyOf } from "../../client/snapshots-client.ts";
import { waitForOperation } from "../../client/waiting/snapshot-operation.ts";
import { defined } from "../../model/assert.ts";
import { isCause } from "../../model/causes/parse.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import { formatKey, keyOf, type KubernetesObject } from "../object.ts";
import type { DeploymentChange } from "../objects/deployment-change.ts";
import { documentKeyOf } from "../objects/records.ts";
import type { NamespaceSnapshot } from "../objects/snapshot.ts";
import {
  bindingOf,
  claimKind,
  heldNameOf,
  volumeOf,
  withBinding,
  type Binding,
  type DataMove,
  type Member,
} from "./binding.ts";
import { identityOf, isBoundTo, listVolumes } from "./bound-data.ts";
import {
  addGeneration,
  checkUnchanged,
  isVolumeOf,
  mountsClaim,
  objectsOf,
  obstacle,
  putObject,
  readGenerations,
  stopWaitMs,
} from "./stored-claims.ts";
import { memberOfName } from "./template-claims.ts";

/** Returns the reasons to reconcile again without a further write. */
export function waitingReasons(changes: readonly DeploymentChange[]): readonly string[] {
  return changes
    .filter(({ data }) => data !== undefined && (data.awaitsRun || data.dataMoves.length > 0))
    .map(({ key, spec }) => `${formatKey(key)} waits for ${spec.template.missing}`);
}

export class DataMoves {
  readonly #client: MusterClient;
  readonly #snapshot: NamespaceSnapshot;

  constructor(client: MusterClient, snapshot: NamespaceSnapshot) {
    this.#client = client;
    this.#snapshot = snapshot;
  }

  /** Makes the moves that are not in `tried`, and adds their claims to it. Returns whether there were any. */
  async run(changes: readonly DeploymentChange[], tried: Set<string>): Promise<boolean> {
    for (const claim of objectsOf(this.#snapshot)) await this.#removeLeftData(claim).catch(ignoreRefusal);
    const moves = changes
      .flatMap(({ before, data }) =>
        before?.spec.replicas === 0 && before.spec.template.missing ? (data?.dataMoves ?? []) : [],
      )
      .filter(({ claim }) => !tried.has(claim));
    for (const move of moves) {
      tried.add(move.claim);
      await this.#move(move).catch((error: unknown) => {
        if (!(error instanceof ProblemError || error instanceof CommandFailure)) throw error;
        // This write fails if the cause was a concurrent writer of the claim.
        return this.#update(move.claim, { moveProblem: error.message });
      });
    }
    return moves.length > 0;
  }

  async #move({ claim: name, member }: DataMove): Promise<void> {
    const claim = this.#claim(name);
    const binding = bindingOf(claim);
    const mayReplace = (binding.isMoving ?? binding.leftIdentity) !== undefined;
    const generation =
      binding.member === undefined || mayReplace ? binding.generation : await this.#generationOf(claim);
    const place = { member: binding.member ? undefined : member, generation };
    const moved = withBinding(claim, place);
    await this.#awaitStops(binding.member ? moved : claim, member);
    const listing = await listVolumes(this.#client, this.#snapshot.namespace);
    const hasData = listing.all.some((one) => isVolumeOf(claim, one));
    const isTaken = listing.all.some((one) => isVolumeOf(moved, one));
    if (!hasData && listing.down.length > 0)
      throw obstacle(`it may be on ${listing.down.join(", ")}, which does not respond`);
    // A new claim of a pod gets the data that an earlier claim of that name has left.
    if (isTaken && !mayReplace && (hasData || binding.member !== undefined))
      throw obstacle(
        `${formatData(this.#refOf(moved))} has other data: remove that with muster volume rm, or delete the claim`,
      );
    if (hasData) await this.#copy(claim, moved);
    await this.#update(name, {
      ...place,
      leftIdentity: hasData ? identityOf(claim, this.#snapshot, listing) : undefined,
      isMoving: undefined,
      moveProblem: undefined,
      isUnused: undefined,
      identity: undefined,
    });
  }

  async #copy(claim: KubernetesObject, moved: KubernetesObject): Promise<void> {
    const [client, { name }] = [this.#client, claim.metadata];
    const watch = { signal: new AbortController().signal };
    const { generation } = bindingOf(moved);
    await this.#update(name, { isMoving: true, leftIdentity: undefined, generation });
    const snapshot = snapshotKeyOf(await waitForOperation(client, await this.#beginSnapshot(claim), watch));
    try {
      // After another writer's move, a pod may already use the target.
      await this.#checkUnchanged(claim);
      const request = { snapshot, into: this.#refOf(moved), replace: true, consume: true };
      const replaced = await waitForOperation(client, await client.snapshots.restore(request), watch);
      // If that move came just before this restore, the replaced data has the pod's writes.
      await this.#checkUnchanged(claim);
      if (replaced.name !== undefined) await client.snapshots.remove(replaced).catch(ignoreRefusal);
    } finally {
      await client.snapshots.remove(snapshot).catch(ignoreRefusal);
    }
  }

  /** Waits while another writer, which may have died, has an operation on the volume. */
  async #beginSnapshot(claim: KubernetesObject) {
    for (const untilMs = performance.now() + stopWaitMs; ; await this.#checkUnchanged(claim))
      try {
        return await this.#client.snapshots.take({ of: this.#refOf(claim), temporary: true });
      } catch (error) {
        if (!(error instanceof ProblemError) || !hasCode(error, "forbidden", "conflict")) throw error;
        const isBusy = isCause(error.message, "operation-in-progress");
        if (isBusy && performance.now() < untilMs) await Bun.sleep(2_000);
        else if (isBusy || error.problem.lacksRoom || bindingOf(claim).member) throw error;
        else
          throw obstacle(
            `${error.message}; if no workload mounts the claim, run a Job that does, and keep that Job`,
          );
      }
  }

  /** Waits until the pods of the StatefulSet, and those of the shared volume's deleted users, have stopped. */
  async #awaitStops(shared: KubernetesObject, { set }: Member): Promise<void> {
    for (const untilMs = performance.now() + stopWaitMs; ; await Bun.sleep(250)) {
      const listed = await this.#client.deployments(this.#snapshot.namespace, { complete: true });
      const unknown = listed.find((one) => !isKnown(one));
      if (unknown !== undefined) throw obstacle(`${unknown.name} may use it, and does not respond`);
      const users = listed
        .filter(isKnown)
        .filter(({ name, spec }) => name === set || mountsClaim(spec, shared));
      const other = users.find(
        ({ status, spec }) => status === "active" && spec.template.document === undefined,
      );
      if (other !== undefined) throw obstacle(`the deployment ${other.name} mounts its volume`);
      const busy = users.find(({ running, status }) => running > 0 || status === "deleting");
      if (busy === undefined) return;
      if (performance.now() > untilMs) throw obstacle(`a pod of ${busy.name} still uses it`);
    }
  }

  /** Removes the source of a finished move. The agent refuses that while a finished Job declares the volume. */
  async #removeLeftData(claim: KubernetesObject): Promise<void> {
    const { member, generation, leftIdentity: identity } = bindingOf(claim);
    if (identity === undefined) return;
    const { namespace, deployments } = this.#snapshot;
    const former = member
      ? undefined
      : memberOfName(objectsOf(this.#snapshot, "StatefulSet"), claim.metadata.name);
    const left = withBinding(claim, { member: former, generation, identity });
    if (member === undefined && former === undefined) return;
    if (member !== undefined && deployments.values().some(({ spec }) => mountsClaim(spec, left))) {
      // Pruning may remove this claim first, and no later claim may get the outdated data.
      if ((await this.#generationOf(claim)) === generation) await addGeneration(this.#client, keyOf(claim));
      return;
    }
    const { all, down } = await listVolumes(this.#client, namespace);
    const found = all.filter((one) => isVolumeOf(left, one) && isBoundTo(left, one));
    if (found.length === 0 && down.length > 0) return;
    await this.#checkUnchanged(claim);
    const [copy] = found.filter((one) => one.copy !== undefined);
    if (copy !== undefined) await this.#client.removeReplicatedVolume(namespace, copy.volume);
    for (const one of copy === undefined ? found : [])
      await this.#client.removeVolume(one, one.volume, {
        node: one.node,
        ...omitUndefined({ identity: one.identity }),
      });
    await this.#update(claim.metadata.name, { leftIdentity: undefined });
  }

  /** Returns the generation that a new claim of this name would get. */
  async #generationOf(claim: KubernetesObject): Promise<number | undefined> {
    const { namespace, name } = documentKeyOf(keyOf(claim));
    return (await readGenerations(this.#client, namespace))[name];
  }

  #refOf(claim: KubernetesObject): DataRef {
    const { namespace, deployments } = this.#snapshot;
    const { member, ...binding } = bindingOf(claim);
    if (member !== undefined) return { namespace, name: member.set, replica: member.replica };
    const volume = volumeOf(claim.metadata.name, binding);
    return {
      namespace,
      volume: deployments.has(holderNameOf(heldNameOf(volume))) ? heldNameOf(volume) : volume,
    };
  }

  #claim(name: string): KubernetesObject {
    const { namespace } = this.#snapshot;
    return defined(this.#snapshot.get({ kind: claimKind, namespace, name }), "the claim").object;
  }

  #update(name: string, fields: Binding): Promise<void> {
    const claim = this.#claim(name);
    return putObject(this.#client, this.#snapshot, withBinding(claim, { ...bindingOf(claim), ...fields }));
  }

  #checkUnchanged(claim: KubernetesObject): Promise<void> {
    return checkUnchanged(this.#client, this.#snapshot, claim);
  }
}
