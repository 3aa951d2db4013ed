/**
 * Deletes claims with their data. A claim is first marked, and its document goes last, so any later
 * reconciliation finishes an interrupted deletion. See docs/internals/protocols/kubernetes.md.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { snapshotKeyOf } from "../../client/snapshots-client.ts";
import { waitForOperation } from "../../client/waiting/snapshot-operation.ts";
import { defined } from "../../model/assert.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { dataVolumesOf } from "../../model/deployment/template.ts";
import { viewProblem } from "../../model/permissions/confinement.ts";
import { hasCode, ProblemError, ignoreRefusal } from "../../model/problems/problem.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { DeploymentView } from "../../model/views.ts";
import { formatKey, keyOf, type KubernetesObject } from "../object.ts";
import type { DeploymentChange } from "../objects/deployment-change.ts";
import { documentKeyOf, objectInDeployment } from "../objects/records.ts";
import {
  readChangeContext,
  readNamespace,
  type ChangeContext,
  type NamespaceSnapshot,
} from "../objects/snapshot.ts";
import { ownersOf } from "./bind.ts";
import { bindingOf, heldNameOf, storageClassOf, volumeOf, withBinding, withoutDeletion } from "./binding.ts";
import { retainsData } from "./retention.ts";
import {
  addGeneration,
  checkUnchanged,
  isVolumeOf,
  mountsClaim,
  objectsOf,
  obstacle,
  putObject,
  stopWaitMs,
} from "./stored-claims.ts";
import { claimsOfPod, claimsOfSet, deletesClaims, storeTemplateClaims } from "./template-claims.ts";
import {
  currentVolumesOf,
  identityOf,
  isBoundTo,
  listVolumes,
  workloadsOf,
  type FoundVolume,
  type Listing,
} from "./bound-data.ts";
import { hasCustomFinalizer } from "../finalizers.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export function isDeleted(claim: KubernetesObject): boolean {
  return bindingOf(claim).deletedAt !== undefined;
}

/** Applies `whenScaled` after a write of the StatefulSet, so that `muster stop` deletes no data. */
export async function deleteScaledClaims(
  client: MusterClient,
  { spec, before, isWritten }: DeploymentChange,
): Promise<void> {
  const end = before?.spec.replicas ?? 0;
  const set = isWritten && spec.replicas < end ? objectInDeployment(spec)?.object : undefined;
  if (!deletesClaims(set, "whenScaled")) return;
  const deletion = await ClaimDeletion.open(client, spec.namespace);
  await deletion.markMembers(set, spec.replicas, end);
}

export class ClaimDeletion {
  readonly #client: MusterClient;
  readonly #snapshot: NamespaceSnapshot;
  readonly #context: ChangeContext;
  /** Serves all claims that get their identity in one request. */
  #listing: Promise<Listing> | undefined;

  constructor(client: MusterClient, snapshot: NamespaceSnapshot, context: ChangeContext) {
    this.#client = client;
    this.#snapshot = snapshot;
    this.#context = context;
  }

  static async open(client: MusterClient, namespace: string): Promise<ClaimDeletion> {
    const snapshot = await readNamespace(client, namespace, { skipsHelmReleases: true });
    return new ClaimDeletion(client, snapshot, await readChangeContext(client, []));
  }

  async mark(claim: KubernetesObject, isScaledDown?: true): Promise<void> {
    const deletedAt = new Date(this.#context.nowMs).toISOString().replace(/\.\d+/, "");
    const isFixed =
      workloadsOf(claim, this.#snapshot).length === 0 ||
      (isDeleted(claim) && bindingOf(claim).identity !== undefined);
    const bound = isFixed ? claim : await this.#withIdentity(claim);
    await putObject(
      this.#client,
      this.#snapshot,
      withBinding(bound, { deletedAt, ...bindingOf(bound), isScaledDown }),
    );
  }

  /** Records which data the claims of a workload have, before it is deleted or its `next` spec drops them. */
  async recordData(workload: string, next?: DeploymentSpec): Promise<void> {
    for (const claim of objectsOf(this.#snapshot)) {
      const isKept =
        next !== undefined && (bindingOf(claim).member !== undefined || mountsClaim(next, claim));
      if (!isKept && workloadsOf(claim, this.#snapshot).some(({ name }) => name === workload))
        await this.#storeIdentity(claim);
    }
  }

  /** Records which data the claims have that have lost their last workload since this command read `before`. */
  async recordLeftData(before: NamespaceSnapshot): Promise<void> {
    for (const claim of objectsOf(this.#snapshot))
      if (workloadsOf(claim, this.#snapshot).length === 0) await this.#storeIdentity(claim, before);
  }

  async #withIdentity(claim: KubernetesObject, users = this.#snapshot): Promise<KubernetesObject> {
    const binding = bindingOf(claim);
    if (binding.hostVolumes !== undefined) return claim;
    const listing = await (this.#listing ??= listVolumes(this.#client, this.#snapshot.namespace));
    return withBinding(claim, { ...binding, identity: identityOf(claim, users, listing) });
  }

  /**
   * Only a workload in `users` shows that the volume of the claim's name has the claim's data. A refusal is no
   * obstacle, because the deletion of a claim without an identity removes no data.
   */
  async #storeIdentity(claim: KubernetesObject, users = this.#snapshot): Promise<void> {
    if (workloadsOf(claim, users).length === 0) return;
    if (isDeleted(claim) && bindingOf(claim).identity !== undefined) return;
    await this.#withIdentity(claim, users)
      .then((bound) => putObject(this.#client, this.#snapshot, bound))
      .catch(ignoreRefusal);
  }

  /** Marks the claims of the set's current templates: those that it owns, or those of a scale-down from `end` to `first`. */
  async markMembers(set: KubernetesObject, first?: number, end?: number): Promise<void> {
    await storeTemplateClaims(this.#client, this.#snapshot, this.#context);
    for (const claim of claimsOfSet(this.#snapshot, set.metadata.name, first, end)) {
      const own = claimsOfPod(set, bindingOf(claim).member?.replica ?? 0);
      if (!own.some(({ metadata }) => metadata.name === claim.metadata.name)) continue;
      if (end === undefined && bindingOf(claim).deletedWith === set.metadata.uid) await this.mark(claim);
      if (end !== undefined && !isDeleted(claim)) await this.mark(claim, true);
    }
  }

  /** Deletes the marked claims that no deployment mounts. Returns the reasons why some of those stay. */
  async finish(waitsForPods = true): Promise<readonly string[]> {
    const { deployments, unknown } = this.#snapshot;
    const reasons: string[] = [];
    const untilMs = performance.now() + (waitsForPods ? stopWaitMs : 0);
    const marked = () => objectsOf(this.#snapshot).filter((one) => this.#isMarked(one));
    // The data's machine was down at the time of the mark, or the mark was stored without an identity.
    for (const claim of marked()) await this.#storeIdentity(claim);
    for (const claim of marked()) {
      const { member, hostVolumes, isScaledDown, isUnused } = bindingOf(claim);
      const users = [...deployments.values()].filter(({ spec }) => !member && mountsClaim(spec, claim));
      const set = deployments.get(member?.set ?? "");
      const isUsed = member
        ? set !== undefined &&
          member.replica < set.spec.replicas &&
          (dataVolumesOf(set.spec.template).includes(member.volume) || mountsClaim(set.spec, claim))
        : users.some(({ spec }) => spec.template.document !== undefined);
      try {
        if (isUsed && isScaledDown) await putObject(this.#client, this.#snapshot, withoutDeletion(claim));
        if (isUsed) continue;
        if (hasCustomFinalizer(claim)) throw obstacle("it has a finalizer; remove metadata.finalizers");
        if (member !== undefined && bindingOf(claim).leftIdentity !== undefined)
          throw obstacle(
            "its earlier volume belongs to a finished Job or Pod, or is on a machine that is down; delete that workload",
          );
        if (unknown.size > 0) throw obstacle(`${[...unknown].join(", ")} may use it, and does not respond`);
        // A deployment from a manifest or Compose file keeps the volume, and may have left it behind.
        if (users.length > 0 || isUnused) await addGeneration(this.#client, keyOf(claim));
        else if (hostVolumes === undefined) await this.#deleteData(claim, set, untilMs);
        // The cohort may still list the replica's node, from which the claim would be stored again.
        if (set !== undefined) await addGeneration(this.#client, keyOf(claim));
        await this.#removeDocument(claim);
      } catch (error) {
        if (!(error instanceof ProblemError)) throw error;
        reasons.push(`${formatKey(keyOf(claim))} stays Terminating: ${error.message}`);
      }
    }
    return reasons;
  }

  /** Gives a pod new, empty claims in place of its marked ones. Returns whether that has replaced the pod. */
  async resetMember(name: string, replica: number): Promise<boolean> {
    const set = this.#snapshot.deployments.get(name);
    const claims = claimsOfSet(this.#snapshot, name, replica, replica + 1).filter(
      (one) => this.#mayDelete(one) && !bindingOf(one).isScaledDown,
    );
    if (set === undefined || claims.length === 0) return false;
    const isReplaced = await this.#restoreEmpty(set, replica, claims).catch((error: unknown) => {
      if (!(error instanceof ProblemError)) throw error;
      const message = `${error.problem.message}; to repeat the reset, delete the claim again, and then the pod`;
      throw new ProblemError({ ...error.problem, message });
    });
    for (const claim of claims) {
      if (bindingOf(claim).leftIdentity !== undefined) await addGeneration(this.#client, keyOf(claim));
      await this.#removeDocument(claim);
    }
    await storeTemplateClaims(this.#client, this.#snapshot, this.#context);
    return isReplaced;
  }

  #mayDelete(claim: KubernetesObject): boolean {
    return this.#isMarked(claim) && !hasCustomFinalizer(claim);
  }

  /** An editor can store any mark, which an operator must not apply to an operator-only workload. */
  #isMarked(claim: KubernetesObject): boolean {
    const { documents, deployments } = this.#snapshot;
    const set = deployments.get(bindingOf(claim).member?.set ?? "");
    const isByEditor = documents.get(documentKeyOf(keyOf(claim)).name)?.byEditor === true;
    return (
      isDeleted(claim) &&
      ((this.#context.isOperator && !isByEditor) || (set && viewProblem(set)) === undefined)
    );
  }

  /** Makes sure that a new claim of this name starts empty. Data that must stay is left under the old name. */
  async #deleteData(
    claim: KubernetesObject,
    set: DeploymentView | undefined,
    untilMs: number,
  ): Promise<void> {
    const { namespace, deployments } = this.#snapshot;
    const { member, ...binding } = bindingOf(claim);
    const holder = deployments.get(holderNameOf(heldNameOf(volumeOf(claim.metadata.name, binding))));
    if (member === undefined && holder?.spec.holder !== undefined) await this.#deleteHolder(claim, holder);
    const { found, others, all, down } = await this.#findUnused(claim, untilMs);
    // An existing StatefulSet does not return to data that it has abandoned.
    const hasOtherData =
      (member && set ? currentVolumesOf(claim, this.#snapshot, others) : others).length > 0;
    const isRetained = found.length > 0 && (await retainsData(this.#client, claim, this.#context));
    const isAway = down.length > 0 && found.length < (storageClassOf(claim) === "replicated" ? 2 : 1);
    const members = member ? claimsOfSet(this.#snapshot, member.set) : [];
    // A restore keeps retained data as a snapshot, and frees the replica from a lost node.
    if (
      member &&
      set?.homes?.some(({ replica }) => replica === member.replica) &&
      (isRetained || isAway || hasOtherData) &&
      set.spec.template.copies === undefined
    ) {
      const own = members.filter(
        (one) => bindingOf(one).member?.replica === member.replica && this.#mayDelete(one),
      );
      if (await this.#restoreEmpty(set, member.replica, own)) return;
    }
    const isRemoved =
      !isRetained &&
      (await this.#removeVolumes(found, all, [claim, ...members.filter((one) => this.#mayDelete(one))]));
    if (isRemoved && !hasOtherData && down.length === 0) return;
    if (member === undefined) return addGeneration(this.#client, keyOf(claim));
    if (set === undefined && members.every(isDeleted)) {
      await addGeneration(this.#client, { kind: "StatefulSet", namespace, name: member.set });
      for (const node of down)
        await this.#client.forgetData({ namespace, name: member.set }, node).catch((error: unknown) => {
          if (!hasCode(error, "not-found")) throw error;
        });
    } else if (hasOtherData)
      throw obstacle(
        `its volume may have other data now; delete all claims of ${member.set}, or use muster volume rm`,
      );
    else if (!isRemoved || isAway)
      throw obstacle(
        `its data ${isAway ? `may be on ${down.join(", ")}, which does not respond` : "is retained, or shares a copy with another claim"}; delete all claims of ${member.set}, or use muster volume rm`,
      );
  }

  /** A pod of an earlier version may still mount the volume. Only the agent's removal can check that. */
  async #deleteHolder(claim: KubernetesObject, holder: DeploymentView): Promise<void> {
    const copies = (await listVolumes(this.#client, this.#snapshot.namespace)).all.filter(
      ({ name }) => name === holder.name,
    );
    const bound = copies.filter((one) => isBoundTo(claim, one));
    if (copies.length > 0 && bound.length === 0) return;
    await checkUnchanged(this.#client, this.#snapshot, claim);
    const nodes = new Set(holder.replicas.filter(({ phase }) => phase !== "broken").map(({ node }) => node));
    const updating = this.#snapshot.deployments
      .values()
      .find(({ replicas, templateHash }) =>
        replicas.some((one) => one.templateHash !== templateHash && nodes.has(one.node)),
      );
    if (updating === undefined) await this.#client.delete(holder);
    else if (bound.length < copies.length || (await retainsData(this.#client, claim, this.#context)))
      throw obstacle(`a pod of an earlier version of ${updating.name} may still use it`);
    else
      await this.#client.removeReplicatedVolume(
        holder.namespace,
        defined(heldVolumeOf(holder.spec), "the holder's volume"),
      );
  }

  /** Returns the claim's volumes, once their last user has stopped. `others` have only its name. */
  async #findUnused(claim: KubernetesObject, untilMs: number) {
    for (; ; await Bun.sleep(250)) {
      const { all, down } = await listVolumes(this.#client, this.#snapshot.namespace);
      // An existing deployment's own volume may only happen to have the claim's name.
      const owners = storageClassOf(claim) === "replicated" ? ownersOf(claim, all) : undefined;
      const named = all.filter((one) => isVolumeOf(withBinding(claim, { ...bindingOf(claim), owners }), one));
      const found = named.filter((one) => isBoundTo(claim, one));
      if (found.some(({ name = "", isInUse }) => isInUse && !owners?.includes(name))) {
        if (performance.now() < untilMs) continue;
        throw obstacle("a pod still uses it");
      }
      await checkUnchanged(this.#client, this.#snapshot, claim);
      return { found, others: named.filter((one) => !found.includes(one)), all, down };
    }
  }

  /** Removes only volumes that certainly belong to `claims`. Returns whether all of `found` are gone. */
  async #removeVolumes(
    found: readonly FoundVolume[],
    all: readonly FoundVolume[],
    claims: readonly KubernetesObject[],
  ): Promise<boolean> {
    const left = new Set(found);
    const certain = claims.map((claim) => withBinding(claim, { ...bindingOf(claim), owners: undefined }));
    // A node keeps the latest copy while an older one exists, so each copy gets a second attempt.
    for (const one of [...found, ...found]) {
      const together = one.copy
        ? all.filter(
            ({ node, name, copy }) =>
              node === one.node && name === one.name && copy?.replica === one.copy?.replica,
          )
        : [one];
      if (
        !left.has(one) ||
        !together.every((volume) =>
          certain.some((claim) => isVolumeOf(claim, volume) && isBoundTo(claim, volume)),
        )
      )
        continue;
      try {
        await this.#client.removeVolume(one, together.map(({ volume }) => volume).join(), {
          node: one.node,
          // The name may have come to mean other data since the listing.
          ...omitUndefined({ identity: one.copy ? undefined : one.identity }),
        });
        left.delete(one);
      } catch (error) {
        if (!hasCode(error, "conflict")) throw error;
      }
    }
    return left.size === 0;
  }

  /** Restores an empty snapshot, which stops the replica first. Returns false if the claims are not mounted. */
  async #restoreEmpty(
    { namespace, name, spec }: DeploymentView,
    replica: number,
    claims: readonly KubernetesObject[],
  ): Promise<boolean> {
    const [client, of, mounted] = [this.#client, { namespace, name, replica }, dataVolumesOf(spec.template)];
    const empty = mounted.filter((volume) =>
      claims.some((claim) => bindingOf(claim).member?.volume === volume),
    );
    if (empty.length === 0) return false;
    const { all } = await listVolumes(this.#client, this.#snapshot.namespace);
    const keepsData = async (claim: KubernetesObject): Promise<boolean> =>
      !currentVolumesOf(claim, this.#snapshot, all).every((one) => isBoundTo(claim, one)) ||
      retainsData(this.#client, claim, this.#context);
    const isRetained = (await Promise.all(claims.map(keepsData))).includes(true);
    const watch = { signal: new AbortController().signal };
    const snapshot = snapshotKeyOf(
      await waitForOperation(client, await client.snapshots.take({ of, empty }), watch),
    );
    const forgetLost = empty.length === mounted.length;
    // The pod gets new data even if this writer dies, and no mark may apply to that data.
    const unmarked = replica < spec.replicas ? claims.map(withoutDeletion) : [];
    const begun = await Promise.all(unmarked.map((claim) => putObject(client, this.#snapshot, claim)))
      .then(() =>
        client.snapshots.restore({
          snapshot,
          into: of,
          replace: true,
          consume: true,
          newInstance: true,
          forgetLost,
        }),
      )
      .catch(async (error: unknown) => {
        await client.snapshots.remove(snapshot);
        throw error;
      });
    const replaced = await waitForOperation(client, begun, watch);
    if (replaced.name !== undefined && !isRetained) await client.snapshots.remove(replaced);
    return true;
  }

  async #removeDocument(claim: KubernetesObject): Promise<void> {
    const key = documentKeyOf(keyOf(claim));
    const { etag } = defined(this.#snapshot.documents.get(key.name), "the claim's document");
    await this.#client.documents.delete(key, { ifMatch: etag });
    this.#snapshot.setDocument(key.name, undefined);
  }
}
