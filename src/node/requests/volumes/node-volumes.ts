/** API requests and RPCs for this node's volumes. */
import { volumeKey } from "../../../core/moving/move-records.ts";
import type { RemovalKey, VolumesApi, VolumeKey, VolumeNodes } from "../../../api/volumes.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { shortId, type DeploymentId, type NodeId } from "../../../model/ids.ts";
import { outcomeOf, ProblemError } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { localVolumeMountsOf, type VolumeMount } from "../../../model/deployment/template.ts";
import type { VolumesView, VolumeView } from "../../../model/views.ts";
import type { VolumeCopier } from "../../../ports/volume-copier.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { VolumeError, type StoredVolume, type VolumeStore } from "../../../ports/volume-store.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { deploymentIdOf, volumeIdOf } from "../../../wire/encoding/digest.ts";
import { MissingDataError, type DataState } from "../../containers/volume-identities.ts";
import type { DataAbandonment } from "./abandon-data.ts";
import { placeOfVolume, sharedOwner } from "../../promises/spec/volume-locations.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import { addedMountsOf } from "../../promises/spec/image-volumes.ts";
import { listTimeoutMs } from "../../containers/volumes-on.ts";
import type { MoveSetVolume, OldCopyView } from "../../../model/storage/volume-move.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { heldCopyInUseProblem, NodeCopies, type NodeCopiesPorts } from "./node-copies.ts";
import { gather, type ListingPorts } from "../../fleet/listings.ts";
import type { NodeSelection } from "../../../model/fleet/listing.ts";
import { jsonAs, jsonOf } from "../../../wire/encoding/codec.ts";
import { volumeViewsSchema } from "../../../wire/views/deployments.ts";
import { declaredVolumeProblem } from "../../../model/storage/volume-users.ts";
import type { SharedVolume } from "../../../model/scheduling/offers.ts";
import { HeldRemoval, type HeldRemovalPorts } from "./held-removal.ts";
import type { WriteOptions, WaitingClient } from "../../../api/writes.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";
import { checkClient, failedChange } from "../../peers/deadlines.ts";
import type { DataRef } from "../../../model/storage/snapshot.ts";
import { DroppedMembers, type DroppedMembersSource } from "../../fleet/membership/dropped-members.ts";
import { sharedNodes, type FindDataPorts } from "../../snapshots/find-data.ts";

export interface NodeVolumesPorts
  extends NodeCopiesPorts, ListingPorts, Pick<FindDataPorts, "volumeLocations"> {
  readonly dataPlaces: NodeCopiesPorts["dataPlaces"] & FindDataPorts["dataPlaces"];
  readonly deployments: ListingPorts["deployments"] & HeldRemovalPorts["deployments"];
  readonly membership: DroppedMembersSource;
  readonly volumes: VolumeStore;
  readonly copier: Pick<VolumeCopier, "oldCopies" | "sizeOfOld" | "removeOld">;
  readonly promiseTable: { entries(): Iterable<Pick<PromiseEntryView, "terms" | "containers">> };
  readonly clock: Clock;
  readonly logger: Logger;
  readonly dataAbandonment: Pick<DataAbandonment, "volumeRemoved">;
}

const findVolumeHint = advise`${{ kind: "list-volumes" }} lists the volumes of all nodes`;

export class NodeVolumes implements VolumesApi {
  readonly #ports: NodeVolumesPorts;
  readonly #removalChecks: ((volume: MoveSetVolume) => void)[] = [];
  readonly #copies: NodeCopies;
  readonly #heldRemoval: HeldRemoval;

  constructor(ports: NodeVolumesPorts) {
    this.#ports = ports;
    this.#copies = new NodeCopies(ports);
    this.#heldRemoval = new HeldRemoval(ports, this);
    ports.discovery.serve(methods.volumes);
    ports.discovery.serve(methods.oldCopies);
    const dropped = new DroppedMembers(ports.membership);
    ports.peers.handle(methods.volumes, async () => ({
      json: jsonOf(volumeViewsSchema, await this.list()),
      dropped: dropped.records().map(({ id, name }) => ({ node: id, nodeName: name })),
    }));
    ports.peers.handle(methods.oldCopies, async () => ({ copies: await this.#oldCopies() }));
    ports.peers.handle(methods.removeVolume, async (_from, { volume, identity, ...key }, deadline) => {
      try {
        await this.#removeHere({ ...key, ...omitUndefined({ identity }) }, volume, () => deadline.check());
        return {};
      } catch (error) {
        if (!(error instanceof ProblemError)) throw error;
        const { code, message, next = [] } = error.problem;
        return code === "not-found" ? {} : { refusal: [message, next].flat().join("; ") };
      }
    });
    ports.peers.handle(methods.forgetVolume, async (_from, { volume, ...key }) => {
      await ports.identities.forget({ owner: { ...key, deployment: ownerOf(key, volume).owner }, volume });
      return {};
    });
    ports.peers.handle(methods.removeOldCopies, async (_from, { volume, ...key }) => {
      const outcome = await outcomeOf(this.removeOld(key, volume));
      return outcome.ok ? {} : { refusal: outcome.error.message };
    });
    ports.peers.handle(methods.keepsVolume, async (_from, { volume }) => ({
      isKept: await this.#keeps(volume),
    }));
    ports.peers.handle(methods.shareVolume, async (_from, { deployment, volume }) => {
      try {
        return { isShared: await this.#share(deployment, volume) };
      } catch (error) {
        if (!(error instanceof MissingDataError)) throw error;
        return { isShared: false, refusal: error.message };
      }
    });
  }

  /** `check` throws ProblemError to refuse the removal of a volume, or its conversion into a shared one. */
  addRemovalCheck(check: (volume: MoveSetVolume) => void): void {
    this.#removalChecks.push(check);
  }

  async listAll(selection: NodeSelection = {}): Promise<VolumesView> {
    const call = { request: () => ({}), timeoutMs: listTimeoutMs };
    const [{ rows, ...page }, old] = await Promise.all([
      gather(this.#ports, selection, {
        ...call,
        method: methods.volumes,
        row: ({ id, name }, { json, dropped = [] }) => ({
          dropped,
          node: id,
          nodeName: name,
          volumes: jsonAs(volumeViewsSchema, json),
        }),
      }),
      gather(this.#ports, selection, {
        ...call,
        method: methods.oldCopies,
        row: ({ id }, { copies }) => [id, copies] as const,
      }),
    ]);
    const [oldByNode, unreachable] = [new Map(old.rows), [...page.unreachable]];
    const nodes = rows.flatMap(({ dropped: _dropped, ...row }) => {
      const oldCopies = oldByNode.get(row.node);
      if (oldCopies === undefined) unreachable.push(row.nodeName);
      return oldCopies === undefined ? [] : { ...row, ...(oldCopies.length > 0 && { oldCopies }) };
    });
    // A machine that has joined since knows nothing of a lost one, so all nodes report them.
    const lost = new Map(rows.flatMap(({ dropped }) => dropped).map((one) => [one.node, one]));
    for (const { node } of rows) lost.delete(node);
    return {
      nodes: nodes.toSorted((a, b) => (a.nodeName < b.nodeName ? -1 : 1)),
      ...page,
      unreachable,
      ...(lost.size > 0 && { lost: [...lost.values()] }),
    };
  }

  async locate({ namespace, name, volume = "" }: DataRef): Promise<VolumeNodes> {
    const { dataPlaces, discovery } = this.#ports;
    const places = await dataPlaces.of(deploymentIdOf(namespace, name ?? holderNameOf(volume)));
    const shared = name === undefined ? await sharedNodes(this.#ports, [`${namespace}/${volume}`]) : [];
    const nodes = new Set([...places.map(({ node }) => node), ...shared]);
    return {
      nodes: [...nodes].map((node) => ({ node, nodeName: discovery.known(node)?.name ?? shortId(node) })),
    };
  }

  async list(): Promise<readonly VolumeView[]> {
    const stored = await withProblemErrors(this.#ports.volumes.list());
    const { identities } = this.#ports;
    const keys = new Set(stored.map(volumeKey));
    const absent = identities.recorded().filter((one) => !keys.has(volumeKey(one)));
    const plain: VolumeView[] = [];
    for (const one of [...stored, ...absent.map((volume): StoredVolume => ({ ...volume, usedAtMs: 0 }))]) {
      const {
        owner: { deployment, namespace, name },
        volume,
        bytes,
        usedAtMs,
        isNeverUsed,
      } = one;
      // An unreadable volume fails when it is used, and must not hide the others.
      const { identity, missing } = await identities.check(one).catch((): DataState => ({}));
      if (missing === undefined && !keys.has(volumeKey(one))) continue;
      const isInUse = this.#userOf(deployment, volume) !== undefined;
      plain.push({
        namespace,
        ...omitUndefined({ name }),
        volume,
        isInUse,
        ...omitUndefined({ bytes, identity, missing, isNeverUsed }),
        usedAtMs: isInUse ? Math.round(this.#ports.clock.wallMs()) : usedAtMs,
      });
    }
    return [...plain, ...(await withProblemErrors(this.#copies.list()))];
  }

  async #oldCopies(): Promise<readonly OldCopyView[]> {
    const { copier } = this.#ports;
    const views: OldCopyView[] = [];
    for (const old of await withProblemErrors(copier.oldCopies())) {
      const {
        owner: { namespace, name },
        volume,
        movedTo,
        atMs,
      } = old;
      const bytes = await withProblemErrors(copier.sizeOfOld(old));
      views.push({
        namespace,
        ...omitUndefined({ name }),
        volume,
        ...omitUndefined({ movedTo, bytes }),
        atMs,
      });
    }
    return [...views, ...(await withProblemErrors(this.#copies.listOld()))];
  }

  removeReplicated(namespace: string, volume: string, options: WriteOptions): Promise<void> {
    return this.#heldRemoval.remove(namespace, volume, options);
  }

  async #removeOldOn(node: NodeId, key: VolumeKey, volume: string): Promise<void> {
    const { peers, discovery } = this.#ports;
    const name = discovery.known(node)?.name ?? shortId(node);
    const { refusal } = await peers
      .call(node, methods.removeOldCopies, { ...key, volume }, listTimeoutMs)
      .catch((error: unknown) => {
        const message = `${name} has not confirmed the removal of the old copies of ${volume}`;
        const advice = { next: `run the command on ${name}` };
        throw new ProblemError(failedChange(error, { code: "unreachable", message, ...advice }, advice), {
          cause: error,
        });
      });
    if (refusal !== undefined) throw new ProblemError({ code: "conflict", message: `${name}: ${refusal}` });
  }

  async removeOld(key: VolumeKey, volume: string, node?: NodeId): Promise<void> {
    if (node !== undefined) return this.#removeOldOn(node, key, volume);
    const { owner, of } = ownerOf(key, volume);
    const volumes = volume.split(",");
    let isRemoved = await withProblemErrors(this.#copies.remove(owner, volumes, { isOld: true }));
    for (const one of volumes)
      if (await withProblemErrors(this.#ports.copier.removeOld(owner, one))) isRemoved = true;
    if (isRemoved) return;
    throw new ProblemError({
      code: "not-found",
      message: `this node has no old copy of volume ${volume} ${of}`,
      ...findVolumeHint,
    });
  }

  async remove(
    { isGivenUp, ...key }: RemovalKey & WaitingClient,
    volume: string,
    node?: NodeId,
  ): Promise<void> {
    if (node === undefined) return this.#removeHere(key, volume, () => checkClient({ isGivenUp }));
    const { refusal } = await this.#ports.peers
      .call(node, methods.removeVolume, { ...key, volume }, listTimeoutMs, { isGivenUp })
      .catch((error: unknown) => {
        const message = `the node of volume ${volume} has not confirmed its removal`;
        const problem = failedChange(
          error,
          { code: "unreachable", message, next: "try again" },
          findVolumeHint,
        );
        throw new ProblemError(problem, { cause: error });
      });
    if (refusal !== undefined) throw new ProblemError({ code: "conflict", message: refusal });
  }

  /** `checkCaller` runs before the first deletion, and throws to drop the request. */
  async #removeHere(
    { identity, ...key }: RemovalKey,
    volume: string,
    checkCaller: () => Promise<void> | void,
  ): Promise<void> {
    const { owner, of } = ownerOf(key, volume);
    const volumes = volume.split(",");
    for (const one of volumes) this.#refuseUsed(key, one);
    await this.#refuseDeclared(key, owner, volumes);
    if (identity !== undefined) await this.#refuseOtherData(key, volumes, identity.split(","));
    await checkCaller();
    let isRemoved = await withProblemErrors(this.#copies.remove(owner, volumes, { isOld: false }));
    for (const one of volumes) {
      // A replica may have started in the meantime.
      this.#refuseUsed(key, one);
      if (await withProblemErrors(this.#ports.volumes.remove(owner, one))) isRemoved = true;
    }
    if (!isRemoved)
      throw new ProblemError({
        code: "not-found",
        message: `this node has no volume ${volume} ${of}`,
        ...findVolumeHint,
      });
    const plain = (await withProblemErrors(this.#ports.volumes.owners())).flatMap((one) =>
      one.volumes.map((kept) => ({ ...one.owner, volume: kept })),
    );
    const recorded = this.#ports.identities.recorded().map((one) => ({ ...one.owner, volume: one.volume }));
    const left = [...plain, ...recorded, ...(await withProblemErrors(this.#copies.list()))];
    // The volume is already gone, so a failed notification does not fail the request.
    await this.#ports.dataAbandonment.volumeRemoved({ ...key, volume }, left).catch((error: unknown) => {
      this.#ports.logger.warn("failed to notify deployments that a volume was removed", {
        volume,
        error: String(error),
      });
    });
  }

  /** An idle replicated copy passes, because only a mount shows its identities. */
  async #refuseOtherData(
    key: VolumeKey,
    volumes: readonly string[],
    expected: readonly string[],
  ): Promise<void> {
    for (const volume of volumes) {
      const { owner, of } = ownerOf(key, volume);
      const place = { owner: { ...key, deployment: owner }, volume };
      const { identity, missing } = await withProblemErrors(this.#ports.identities.check(place));
      if (identity === undefined ? missing === "replaced" : !expected.includes(identity))
        throw new ProblemError({
          code: "conflict",
          message: `volume ${volume} ${of} was kept, because it now has other data`,
          ...advise`${{ kind: "list-volumes" }} shows the volume`,
        });
    }
  }

  /** Checks only plain volumes, because `NodeCopies` checks the replicated ones. */
  async #refuseDeclared(key: VolumeKey, owner: DeploymentId, names: readonly string[]): Promise<void> {
    const { volumes, deployments, peers } = this.#ports;
    const stored = (await withProblemErrors(volumes.owners())).find((one) => one.owner.deployment === owner);
    for (const volume of names.filter((name) => stored?.volumes.includes(name))) {
      const problem = declaredVolumeProblem(
        { ...key, volume, node: peers.self },
        await deployments.list(key.namespace),
      );
      if (problem !== undefined) throw new ProblemError(problem);
    }
  }

  #refuseUsed(key: VolumeKey, volume: string): void {
    const { namespace, name } = key;
    const { owner, of } = ownerOf(key, volume);
    for (const check of this.#removalChecks) check({ owner: { deployment: owner, namespace }, volume });
    const user = this.#userOf(owner, volume);
    if (user?.name === holderNameOf(volume)) throw new ProblemError(heldCopyInUseProblem(user));
    if (user !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: `volume ${volume} ${of} is in use by replica ${user.replica}${name === undefined ? ` of ${deploymentName(user)}` : ""}`,
        ...advise`remove the volume from the deployment, or stop the deployment first: ${{ kind: "stop", deployment: deploymentName(user) }} --wait`,
      });
  }

  /** Returns true if this node has the shared volume, or a promise that mounts it. */
  async #keeps(volume: SharedVolume): Promise<boolean> {
    const owner = volumeIdOf(volume);
    const name = volume.slice(volume.indexOf("/") + 1);
    if (this.#userOf(owner, name) !== undefined) return true;
    if (this.#ports.identities.recorded().some((one) => one.owner.deployment === owner)) return true;
    return (await withProblemErrors(this.#ports.volumes.owners())).some(
      (one) => one.owner.deployment === owner,
    );
  }

  /**
   * Converts a deployment's private volume into a shared volume of the namespace. Returns false if this node
   * has no such volume.
   */
  async #share(deployment: DeploymentId, volume: SharedVolume): Promise<boolean> {
    const [namespace = "", name = ""] = volume.split("/");
    for (const check of this.#removalChecks) check({ owner: { deployment, namespace }, volume: name });
    return withProblemErrors(this.#ports.volumes.share(deployment, name, sharedOwner(namespace, name)));
  }

  /**
   * Returns a promise that mounts the volume, if any. A promise counts for as long as it is in the promise
   * table.
   */
  #userOf(owner: DeploymentId, volume: string): PromiseTerms | undefined {
    const mountsVolume = (terms: PromiseTerms, mount: VolumeMount): boolean => {
      const place = placeOfVolume(terms, mount);
      return place.owner.deployment === owner && place.volume === volume;
    };
    for (const entry of this.#ports.promiseTable.entries()) {
      const { terms } = entry;
      const mounts = [...localVolumeMountsOf(terms.template), ...addedMountsOf(entry)];
      if (mounts.some((mount) => mountsVolume(terms, mount))) return terms;
    }
    return undefined;
  }
}

/** Returns the ID of the volume's owner, and a phrase (`of`) that follows the volume's name in messages. */
function ownerOf({ namespace, name }: VolumeKey, volume: string): { owner: DeploymentId; of: string } {
  return name === undefined
    ? { owner: volumeIdOf(`${namespace}/${volume}`), of: `shared in ${namespace}` }
    : {
        owner: deploymentIdOf(namespace, name),
        of: name === holderNameOf(volume) ? `replicated in ${namespace}` : `of ${namespace}/${name}`,
      };
}

async function withProblemErrors<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof VolumeError)) throw error;
    const code = error.info.code === "bad-volume" ? "invalid-request" : "internal";
    throw new ProblemError({ code, message: error.message }, { cause: error });
  }
}
