/** The listing and removal of this node's copies of replicated volumes. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import { unknownProblem } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Outcome } from "../../../model/outcome.ts";
import { advise, removeVolumeCommand } from "../../../model/problems/advice-text.ts";
import { isActiveSlot } from "../../../model/problems/copies-diagnosis.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import { compareLineages, type RegisteredPlace } from "../../../model/storage/found-copies.ts";
import { isDiverged, type CopyMetadata } from "../../../model/storage/replication.ts";
import { hasWritesOf, type VolumeCopyView } from "../../../model/storage/volume-copy.ts";
import type { OldCopyView } from "../../../model/storage/volume-move.ts";
import type { DeploymentView, VolumeView } from "../../../model/views.ts";
import type { Clock } from "../../../ports/clock.ts";
import { mayRespond, nodeNameOf } from "../../cohorts/views/deployment-views.ts";
import { volumesOn } from "../../containers/volumes-on.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Peers } from "../../peers/peers.ts";
import type { ListedCopy, Replication } from "../../replication/replication.ts";
import { confirmedView, type LocatingPorts } from "../../cohorts/views/located-view.ts";
import { formatSubject, isHolderName } from "../../../format/volume-names.ts";
import type { VolumeIdentities } from "../../containers/volume-identities.ts";

export interface NodeCopiesPorts extends LocatingPorts {
  readonly replication: Pick<Replication, "list" | "remove" | "mountedImage"> | undefined;
  readonly inspect: (key: DeploymentKey) => Promise<Outcome<DeploymentView, Problem>>;
  readonly dataPlaces: Pick<DataLocations, "ofReplica">;
  readonly keyring: Pick<Keyring, "isForgotten">;
  readonly identities: VolumeIdentities;
  readonly peers: Peers;
  readonly clock: Clock;
}

export class NodeCopies {
  readonly #ports: NodeCopiesPorts;

  constructor(ports: NodeCopiesPorts) {
    this.#ports = ports;
  }

  /** Returns an entry for each volume of each copy. */
  async list(): Promise<readonly VolumeView[]> {
    return (await this.#copies({ isOld: false })).flatMap((copy) => {
      const { namespace, name, volumes, writtenMs } = copy.metadata;
      const isInUse = copy.role !== undefined;
      const usedAtMs = isInUse ? Math.round(this.#ports.clock.wallMs()) : writtenMs;
      const mount = this.#ports.replication?.mountedImage(copy.metadata);
      return volumes.map((volume) => ({
        namespace,
        name,
        volume,
        isInUse,
        usedAtMs,
        copy: viewOf(copy),
        ...omitUndefined({ identity: mount && this.#ports.identities.inImage(mount, volume) }),
      }));
    });
  }

  async listOld(): Promise<readonly OldCopyView[]> {
    return (await this.#copies({ isOld: true })).map(({ metadata, sizeBytes, setAsideMs = 0 }) => {
      const { namespace, name, volumes } = metadata;
      return { namespace, name, volume: volumes.join(), bytes: sizeBytes, atMs: setAsideMs };
    });
  }

  /**
   * Removes the copies with these volumes, and returns false if there are none. Rejects with ProblemError unless
   * `volumes` names all volumes of such a copy, because they are one file system.
   */
  async remove(
    deployment: DeploymentId,
    volumes: readonly string[],
    { isOld }: { readonly isOld: boolean },
  ): Promise<boolean> {
    const copies = (await this.#copies({ isOld })).filter(
      ({ metadata }) =>
        metadata.deployment === deployment && metadata.volumes.some((one) => volumes.includes(one)),
    );
    for (const copy of copies) {
      const problem = (isOld ? undefined : await this.#removalProblem(copy)) ?? partialProblem(copy, volumes);
      if (problem !== undefined) throw new ProblemError(problem);
    }
    for (const { id, metadata } of copies)
      if ((await this.#ports.replication?.remove(id)) === "in-use")
        throw new ProblemError(inUseProblem(metadata));
    return copies.length > 0;
  }

  async #copies({ isOld }: { readonly isOld: boolean }): Promise<readonly ListedCopy[]> {
    const all = (await this.#ports.replication?.list()) ?? [];
    return all.filter(({ setAsideMs }) => (setAsideMs !== undefined) === isOld);
  }

  /** An idle copy may be the one on which a replica is about to start, so the deployment's leader must respond. */
  async #removalProblem(copy: ListedCopy): Promise<Problem | undefined> {
    const { inspect, peers } = this.#ports;
    const { namespace, name, replica } = copy.metadata;
    if (copy.role !== undefined) return inUseProblem(copy.metadata);
    const found = await inspect({ namespace, name });
    if (!found.ok && found.error.code !== "not-found") return found.error;
    if (!found.ok || found.value.status === "deleted")
      return this.#olderCopyProblem(copy, { mayChooseLineage: false });
    const view = found.value;
    if (view.freshness.source !== "steward") return unknownProblem(view, "no copy was removed");
    const slot = view.copies?.find((one) => one.replica === replica);
    if (slot?.copies.some(({ node, state }) => node === peers.self && state === "current") === false)
      return undefined;
    const runsPlain =
      view.spec.template.copies === undefined &&
      view.replicas.some((one) => one.replica === replica && one.ready);
    if (isActiveSlot(view, replica) && (slot !== undefined || !runsPlain)) return inUseProblem(copy.metadata);
    // A replica that finds two lineages asks the user to remove one of them.
    return this.#olderCopyProblem(copy, { mayChooseLineage: slot === undefined });
  }

  /** Refuses to remove the latest data while an older copy may exist, because a replica would adopt that copy. */
  async #olderCopyProblem(
    copy: ListedCopy,
    { mayChooseLineage }: { readonly mayChooseLineage: boolean },
  ): Promise<Problem | undefined> {
    const { dataPlaces, peers } = this.#ports;
    const { metadata } = copy;
    const own = viewOf(copy);
    if (!own.isConsistent) return undefined;
    const deployment = deploymentName(metadata);
    let problem: Problem | undefined;
    const places = await dataPlaces.ofReplica(metadata.deployment, metadata.replica);
    for (const node of await this.#otherNodes(metadata, places)) {
      const view = await confirmedView(this.#ports, [node]);
      const nodeName = nodeNameOf(view, node);
      const volumes = mayRespond(view, node)
        ? await volumesOn(peers, node).catch(() => undefined)
        : undefined;
      if (volumes === undefined)
        problem ??= {
          code: "conflict",
          message: `${formatCopy(metadata)} was kept: ${nodeName} does not respond, and may have an older copy on which a later replica would start`,
          ...advise`start ${nodeName} again; or, if it is lost for good, first run ${{ kind: "forget-data", deployment, nodeName }}`,
        };
      const other = volumes?.find(
        (one) =>
          one.namespace === metadata.namespace &&
          one.name === metadata.name &&
          one.copy?.replica === own.replica,
      );
      if (other?.copy?.isConsistent !== true) continue;
      if (hasWritesOf(other.copy, own)) return undefined;
      const order = compareLineages(
        places,
        { ...metadata, node: peers.self },
        { node, writtenMs: other.usedAtMs },
      );
      if (hasWritesOf(own, other.copy) || (!mayChooseLineage && order < 0))
        problem = {
          code: "conflict",
          message: `${formatCopy(metadata)} was kept: ${nodeName} has an older copy, on which a later replica would start`,
          next: `first run on ${nodeName}: ${removeVolumeCommand(metadata, metadata.volumes.join())}`,
          helps: [{ kind: "remove-data", nodeName }],
        };
    }
    return problem;
  }

  /** Returns the other nodes that may have a copy, without those whose data a user has removed or abandoned. */
  async #otherNodes({ peer }: CopyMetadata, places: readonly RegisteredPlace[]): Promise<readonly NodeId[]> {
    const { keyring, peers } = this.#ports;
    const isGone = (node: NodeId): boolean =>
      keyring.isForgotten(node) || places.some((place) => place.node === node && place.isGone === true);
    const nodes = new Set([peer ?? peers.self, ...places.map(({ node }) => node)]);
    const view = await confirmedView(this.#ports, nodes);
    return [...nodes].filter((node) => node !== peers.self && (mayRespond(view, node) || !isGone(node)));
  }
}

function viewOf({ metadata, sizeBytes, role, usage }: ListedCopy): VolumeCopyView {
  const { replica, generation, state, peer } = metadata;
  return {
    replica,
    isConsistent: state !== "inconsistent",
    generation,
    sizeBytes: usage?.sizeBytes ?? sizeBytes,
    ...omitUndefined({
      role,
      peer,
      usedBytes: usage?.usedBytes,
      isDiverged: isDiverged(metadata) || undefined,
    }),
  };
}

function formatCopy(metadata: CopyMetadata): string {
  return `this node's copy of ${deploymentName(metadata)}/${metadata.volumes.join()}`;
}

export function heldCopyInUseProblem(holder: DeploymentKey): Problem {
  return {
    code: "conflict",
    message: `this node's copy of ${formatSubject(holder)} is in use`,
    ...advise`first stop the volume's users, and then the volume: ${{ kind: "stop", deployment: deploymentName(holder) }} --wait`,
  };
}

function inUseProblem(metadata: CopyMetadata): Problem {
  if (isHolderName(metadata.name)) return heldCopyInUseProblem(metadata);
  return {
    code: "conflict",
    message: `${formatCopy(metadata)} is in use by replica ${metadata.replica}`,
    ...advise`stop the deployment first: ${{ kind: "stop", deployment: deploymentName(metadata) }} --wait`,
  };
}

function partialProblem({ metadata, setAsideMs }: ListedCopy, named: readonly string[]): Problem | undefined {
  if (metadata.volumes.every((volume) => named.includes(volume))) return undefined;
  const all = [...new Set([...metadata.volumes, ...named])];
  return {
    code: "conflict",
    message: `the volumes ${metadata.volumes.join(", ")} of ${deploymentName(metadata)} are in one copy, and can only be removed together`,
    next: `to remove them all, run ${removeVolumeCommand(metadata, all.join())}${setAsideMs === undefined ? "" : " --old"}`,
  };
}
