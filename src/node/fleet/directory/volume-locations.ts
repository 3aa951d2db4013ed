/**
 * Tracking of which node has a volume that several deployments share. That node is called the volume's home.
 * Two deployments that are created concurrently must not each create the volume on a different node. A node
 * therefore claims the volume before it promises a replica that mounts the volume, and only one claim
 * succeeds.
 *
 * Each shared volume has one directory record. Claims use the same mechanism as concurrent creations of a
 * deployment (`claims.ts`), and the higher epoch wins. The invariants are from
 * docs/internals/protocols/placement.md:
 *
 * - S1: Only the home creates the volume on disk, and only after the record marks it as created (`isMade`).
 * - S2: Before `isMade`, another node may become the home if the current home is dead or has no promise that
 *   mounts the volume.
 * - S3: Once created, the volume is abandoned only by a user, or when the fleet forgets the home.
 * - S4: A node that restarted before creating the volume may have been replaced as the home by a node that is
 *   now unreachable. The restarted node continues only if it sees more than half of the fleet.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { reachMax, type VolumeLocation } from "../../../core/directory/kinds/volume-location.ts";
import type { RecordRef } from "../../../core/directory/record.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import type { Refusal, SharedVolume } from "../../../model/scheduling/offers.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { VolumeError } from "../../../ports/volume-store.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { volumeIdOf } from "../../../wire/encoding/digest.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Directory } from "./directory.ts";
import type { ImageOwners } from "./image-owners.ts";
import { isUp } from "../../../model/fleet/member.ts";
import { hasQuorum, type WitnessQueryPorts } from "../witnesses/queries.ts";
import { unreachableDirectory } from "./forwarder.ts";
import { nearestIds } from "../../../core/directory/nearest-nodes.ts";
import { directoryDefaults } from "../../../core/directory/protocol.ts";

export interface VolumeLocationsPorts extends WitnessQueryPorts {
  readonly directory: Pick<Directory, "get" | "put" | "claimEntry">;
  readonly imageOwners: Pick<ImageOwners, "of">;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly keyring: Pick<Keyring, "isForgotten">;
  readonly membership: { readonly isSettled: boolean };
}

const requestTimeoutMs = 300;
const searchPauseMs = 20;

export class VolumeLocations {
  readonly #ports: VolumeLocationsPorts;
  readonly #self: NodeId;
  /** Volumes that this node has claimed since the agent started. They need no majority check (S4). */
  readonly #claimed = new Set<SharedVolume>();

  constructor(ports: VolumeLocationsPorts, self: NodeId) {
    this.#ports = ports;
    this.#self = self;
  }

  /** Returns the volume's directory record, or undefined if no node has the volume or a valid claim to it. */
  async of(volume: SharedVolume): Promise<VolumeLocation | undefined> {
    const location = await this.#known(volume);
    return location === undefined || (await this.#isVoid(location)) ? undefined : location;
  }

  /** Returns a refusal if one of the volumes is on another node, or in another deployment's image. */
  async elsewhere(volumes: readonly SharedVolume[], deployment: DeploymentId): Promise<Refusal | undefined> {
    return this.#firstElsewhere(volumes, deployment, async (_volume, known) => known);
  }

  /** Like `elsewhere`, but first claims the unassigned volumes for this node. */
  async claim(volumes: readonly SharedVolume[], deployment: DeploymentId): Promise<Refusal | undefined> {
    return this.#firstElsewhere(volumes, deployment, async (volume, known) =>
      known?.isMade === true ? this.#noted(known) : this.#claim(volume),
    );
  }

  /**
   * Marks the volume as created on this node. Call this before creating the volume on disk. Rejects with
   * VolumeError if another node has the volume by now, or if this node cannot rule that out yet.
   */
  async beforeCreate(volume: SharedVolume): Promise<void> {
    const { clock, membership } = this.#ports;
    if (!this.#claimed.has(volume)) {
      while (!membership.isSettled) await pause(clock, searchPauseMs);
      if (!(await this.#seesMajority(volume)))
        throw failure(volume, "another machine may have it, and too few machines are up to find out");
    }
    const claimed = await this.#claim(volume);
    const isToMake = claimed.node === this.#self && !claimed.isMade;
    const location = isToMake ? await this.#publish({ ...claimed, isMade: true }) : claimed;
    if (location.node === this.#self) return;
    throw new VolumeError(
      causeText("volume-elsewhere", { volume, node: await this.#nameOf(location.node) }),
      {
        code: "elsewhere",
        volume,
      },
    );
  }

  /**
   * Registers this node as the home of a volume that already exists on its disk, unless the volume has a
   * directory record that does not come from a backup.
   */
  async registerExisting(volume: SharedVolume): Promise<void> {
    if (((await this.#known(volume))?.epoch ?? 0) === 0)
      await this.#publish({ ...this.#here(volume, 1), isMade: true });
  }

  /** Records that the volume has moved to this node. Rejects if the directory nodes cannot be updated. */
  async arrived(volume: SharedVolume, epoch: number): Promise<void> {
    this.#noted(await this.#publish({ ...this.#here(volume, epoch), isMade: true }));
  }

  /** Makes this node the home of restored data. Returns false if a node that is not lost has the volume. */
  async claimRestored(volume: SharedVolume, lost: readonly NodeId[]): Promise<boolean> {
    const { node, epoch } = await this.#claim(volume);
    if (node !== this.#self && !lost.includes(node)) return false;
    // A restored fleet does not know the epoch that an old machine may bring back. The time exceeds that epoch.
    const next = Math.max(epoch + 1, Math.floor(this.#ports.clock.wallMs() / 1_000));
    return (
      this.#noted(await this.#publish({ ...this.#here(volume, next), isMade: true })).node === this.#self
    );
  }

  /** Records the home from a fleet's backup. The record has epoch 0, so any other record takes precedence. */
  async registerSaved(volume: SharedVolume, node: NodeId): Promise<void> {
    await this.#publish({ volume, node, epoch: 0, reach: 0, isMade: true, isGivenUp: false });
  }

  /**
   * Marks the data as deleted or abandoned, so that the volume can be created elsewhere. Does nothing unless
   * `node` has the volume.
   */
  async abandon(volume: SharedVolume, node: NodeId): Promise<void> {
    this.#claimed.delete(volume);
    const location = await this.#known(volume);
    if (location?.node === node && !location.isGivenUp) await this.#publish({ ...location, isGivenUp: true });
  }

  /** Publishes a location again that the tombstone of another one has replaced, if its node still has the volume. */
  async restoreIfKept(location: VolumeLocation): Promise<void> {
    const { volume, node, isMade } = location;
    if (!isMade || this.#ports.keyring.isForgotten(node)) return;
    const { isKept } = await this.#ports.peers.call(node, methods.keepsVolume, { volume }, requestTimeoutMs);
    const known = isKept ? await this.#known(volume) : undefined;
    if (known?.isGivenUp === true) await this.#publish({ ...location, epoch: known.epoch + 1 });
  }

  async #firstElsewhere(
    volumes: readonly SharedVolume[],
    deployment: DeploymentId,
    resolveHome: (
      volume: SharedVolume,
      known: VolumeLocation | undefined,
    ) => Promise<VolumeLocation | undefined>,
  ): Promise<Refusal | undefined> {
    for (const volume of volumes) {
      const refuse = (reason: Refusal["reason"], detail: Cause): Refusal => ({
        node: this.#self,
        reason,
        detail,
      });
      try {
        const known = await this.of(volume);
        const [namespace = "", name = ""] = volume.split("/");
        const owners = known?.isMade === true ? [] : await this.#ports.imageOwners.of(namespace, name);
        // Only an owner may claim the volume, because its export creates the volume on the primary's node.
        if (owners[0] !== undefined && !owners.some((owner) => owner.deployment === deployment))
          return refuse("path", owners[0].reason);
        const location = await resolveHome(volume, known);
        if (location === undefined || location.node === this.#self) continue;
        const refusal = refuse(
          "policy",
          causeText("volume-elsewhere", { volume, node: await this.#nameOf(location.node) }),
        );
        return location.isMade ? { ...refusal, home: location.node } : refusal;
      } catch (error) {
        if (!(error instanceof ProblemError)) throw error;
        return refuse("busy", causeText("volume-lookup-failed", { volume, error: error.message }));
      }
    }
    return undefined;
  }

  /** Returns the volume's record, after claiming the volume for this node if it was unassigned. */
  async #claim(volume: SharedVolume): Promise<VolumeLocation> {
    const {
      entries: [known],
      isComplete,
      evictedEpoch = 0,
    } = await this.#ports.directory.get(refOf(volume));
    if (known !== undefined && !(await this.#isVoid(known))) return this.#noted(known);
    // With partial views, both sides of a partition refill their views, so `reach` cannot pick the larger one.
    if (this.#ports.discovery.isPartial && !(await this.#seesMajority(volume)))
      throw new ProblemError(unreachableDirectory);
    if (known === undefined && (await this.#isCutOff(volume))) throw new ProblemError(unreachableDirectory);
    // A claim must not outrank a volume that the lookup has missed, for example behind a partition.
    const floor = evictedEpoch > 0 && isComplete && (await this.#seesMajority(volume)) ? evictedEpoch : 0;
    const claim = await this.#ports.directory.claimEntry(
      refOf(volume),
      this.#here(volume, (known?.epoch ?? floor) + 1),
    );
    if (claim === undefined)
      throw new ProblemError({
        code: "unreachable",
        message: `timed out looking up which node has the volume ${volume}`,
      });
    return this.#noted(claim.entry.node === this.#self ? await this.#publish(claim.entry) : claim.entry);
  }

  async #known(volume: SharedVolume): Promise<VolumeLocation | undefined> {
    return (await this.#ports.directory.get(refOf(volume))).entries[0];
  }

  /** Publishes the record, and resolves with the one that the directory nodes hold afterwards. */
  async #publish(location: VolumeLocation): Promise<VolumeLocation> {
    return (await this.#ports.directory.put(refOf(location.volume), location))[0] ?? location;
  }

  #noted(location: VolumeLocation): VolumeLocation {
    if (location.node === this.#self) this.#claimed.add(location.volume);
    return location;
  }

  async #isVoid({ volume, node, isMade, isGivenUp }: VolumeLocation): Promise<boolean> {
    if (isGivenUp || this.#ports.keyring.isForgotten(node)) return true;
    if (isMade || node === this.#self) return false;
    const { discovery } = this.#ports;
    const located = await discovery.locate(node);
    // With a partial view, a node that no lookup finds may be alive behind a partition.
    if (located.kind === "found" ? !isUp(located.member) : !discovery.isPartial) return true;
    try {
      return !(await this.#ports.peers.call(node, methods.keepsVolume, { volume }, requestTimeoutMs)).isKept;
    } catch {
      return false;
    }
  }

  /** Builds a record that assigns the volume to this node. */
  #here(volume: SharedVolume, epoch: number): VolumeLocation {
    const alive = this.#ports.discovery.sample().filter(({ status }) => status === "alive").length;
    return {
      volume,
      node: this.#self,
      epoch,
      reach: Math.min(alive, reachMax),
      isMade: false,
      isGivenUp: false,
    };
  }

  /** Returns whether all nodes that would have the record are down, so that its absence proves nothing. */
  async #isCutOff(volume: SharedVolume): Promise<boolean> {
    const { discovery, witnessList } = this.#ports;
    const { key } = refOf(volume);
    const members = discovery.sample().filter(({ status }) => status !== "left");
    const ids = new Set([...members, ...witnessList.absent()].map(({ id }) => id));
    const nearest = nearestIds(key, [...ids].toSorted(), directoryDefaults.directoryNodes);
    return (
      !members.some((one) => isUp(one) && nearest.includes(one.id)) && !(await hasQuorum(this.#ports, key))
    );
  }

  /** With a partial view, the witnesses of the volume's record stand for the fleet. */
  async #seesMajority(volume: SharedVolume): Promise<boolean> {
    const { discovery } = this.#ports;
    const count = discovery.isPartial ? directoryDefaults.directoryNodes : Infinity;
    const nearest = (await discovery.nearest(refOf(volume).key, count)) ?? [];
    const fleet = nearest.filter(({ id }) => !discovery.isOff(id));
    const isMajority = fleet.filter(({ status }) => status === "alive").length * 2 > fleet.length;
    // The member list drops the other side of a long partition, and the witness lists do not.
    return isMajority && hasQuorum(this.#ports, refOf(volume).key);
  }

  async #nameOf(node: NodeId): Promise<string> {
    const located = await this.#ports.discovery.locate(node);
    return located.kind === "found" ? located.member.name : node.slice(0, 8);
  }
}

function refOf(volume: SharedVolume): RecordRef<"volume-home"> {
  return { kind: "volume-home", key: volumeIdOf(volume) };
}

function failure(volume: SharedVolume, detail: string): VolumeError {
  return new VolumeError(`${volume} cannot be created: ${detail}`, { code: "failed", volume, detail });
}
