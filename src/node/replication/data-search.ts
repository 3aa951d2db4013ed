/** The search for the latest data of a slot that has no record in the log. */
import { lacksWritesOf } from "../../core/replication/ancestry.ts";
import { adoptionOf, type Adoption, type WaitReason, type Witness } from "../../core/replication/start.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { NodeId } from "../../model/ids.ts";
import { commandOf, removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { registeredMs } from "../../model/storage/found-copies.ts";
import type { CopyMetadata } from "../../model/storage/replication.ts";
import type { CopyId } from "../../ports/replicated-disks.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { MachineMountError } from "../promises/mounts/volume-mounter.ts";
import { checkPerReplica, otherNameOf, checkUnowned } from "./hidden-data.ts";
import { queryTimeoutMs } from "./link.ts";
import { copyIdOf, type LocalCopies } from "./local-copies.ts";
import { plainSinceMs, PlainVolumes, volumeNamesOf } from "./plain-volumes.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

/** Rejects if this machine lacks a program or a device that copies need. */
export async function checkMachine({ disks }: ReplicationPorts): Promise<void> {
  const capacity = await disks.capacity();
  if ("missing" in capacity) throw new MachineMountError(capacity.missing);
}

export class DataSearch {
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #plain: PlainVolumes;
  readonly #terms: PromiseTerms;
  readonly #id: CopyId;

  constructor(ports: ReplicationPorts, copies: LocalCopies, terms: PromiseTerms) {
    this.#ports = ports;
    this.#copies = copies;
    this.#plain = new PlainVolumes(ports, copies, terms);
    this.#terms = terms;
    this.#id = copyIdOf(terms);
  }

  async adoptOrCreate(sizeBytes: number): Promise<CopyMetadata> {
    const { peers, nameOf } = this.#ports;
    const adopted = await this.adopt();
    if (adopted !== undefined) return adopted;
    const volumes = volumeNamesOf(this.#terms);
    const sources = await this.#plain.sources(volumes);
    const others = await this.#plain.sources(volumes.map((one) => otherNameOf(one, this.#terms.replica)));
    // The shared volumes of other nodes were not this replica's.
    const shared = [...sources.shared, ...others.shared.filter(({ node }) => node === peers.self)];
    checkPerReplica(this.#terms, [...sources.own, ...others.own, ...shared.map(({ volume }) => volume)]);
    const away = sources.shared.find(({ node }) => node !== peers.self);
    if (away !== undefined) {
      if (sources.own.length === 0 && sources.shared.every(({ node }) => node === away.node))
        return this.#redirect(away.node);
      throw new Error(
        `the shared volume ${away.volume} is on ${nameOf(away.node)}, apart from the replica's other volumes; move them to one node before you add copies`,
      );
    }
    if (sources.own.length + sources.shared.length === 0) await checkUnowned(this.#ports, this.#terms);
    await checkMachine(this.#ports);
    return this.#plain.import(sources, this.#newLineage(), sizeBytes);
  }

  /**
   * Returns this node's copy if that has the latest data. Returns undefined if
   * plain volumes have the data, or nothing has, and this node then has no copy.
   */
  async adopt(): Promise<CopyMetadata | undefined> {
    const own = (await this.#copies.find(this.#id))?.metadata;
    const volumes = volumeNamesOf(this.#terms);
    // No copy is created beside a plain volume of the same name, so such a volume came later.
    const isPlain =
      own?.conversion === undefined
        ? (await plainSinceMs(this.#ports.volumes, this.#terms, volumes, own)) !== undefined
        : own.conversion === "exported";
    const adoption = isPlain ? undefined : await this.#adoptionOf(own);
    if (adoption?.kind === "redirect") return this.#redirect(adoption.node);
    if (adoption?.kind === "wait") return this.#wait(adoption.node, adoption.reason);
    if (own === undefined) return undefined;
    if (adoption?.kind !== "adopt") return this.retire(own);
    if (!adoption.isForced) return own;
    const generation = { lineage: this.#newLineage(), number: own.generation.number };
    return this.#copies.update(this.#id, { generation, state: "consistent", peer: undefined });
  }

  async #adoptionOf(own: CopyMetadata | undefined): Promise<Adoption> {
    const { dataPlaces, disks, peers } = this.#ports;
    const places = await dataPlaces.ofReplica(this.#terms.deployment, this.#terms.replica);
    const witnesses = await this.#witnesses(own, places);
    const isAbandoned = witnesses.some(({ node, isGone }) => node === peers.self && isGone);
    // A user who has abandoned a damaged copy wants to start without it.
    if (own !== undefined && isAbandoned && (own.damage ?? (await disks.check(this.#id))) !== undefined)
      return adoptionOf({ ...own, state: "inconsistent" }, witnesses);
    return adoptionOf(own, witnesses, registeredMs(places, peers.self));
  }

  async retire(metadata: CopyMetadata): Promise<undefined> {
    if (metadata.conversion === "exported") await this.#plain.share(metadata);
    await this.#copies.setAside(metadata);
    return undefined;
  }

  async #witnesses(own: CopyMetadata | undefined, places: readonly Witness[]): Promise<readonly Witness[]> {
    const { peers, keyring } = this.#ports;
    const { deployment, namespace, replica } = this.#terms;
    const known = [...places];
    if (own?.peer !== undefined && !known.some(({ node }) => node === own.peer))
      known.push({ node: own.peer, atMs: 0, isGone: keyring.isForgotten(own.peer) });
    const call = { deployment, namespace, replica, volumes: volumeNamesOf(this.#terms) };
    const ask = async (witness: Witness): Promise<Witness> => {
      if (witness.isGone && witness.node !== own?.peer) return witness;
      const response = await peers
        .call(witness.node, methods.inspectCopy, call, queryTimeoutMs)
        .catch(() => undefined);
      if (response?.ok !== true) return witness;
      return { ...witness, report: response.value, isSplit: lacksWritesOf(response.value.copy, own) };
    };
    return Promise.all(known.filter(({ node, isGone }) => isGone || node !== peers.self).map(ask));
  }

  async #redirect(node: NodeId): Promise<never> {
    await this.#ports.request(this.#terms.id, { kind: "redirect", node });
    throw new Error(`the latest data is on ${this.#ports.nameOf(node)}`);
  }

  async #wait(node: NodeId, reason: WaitReason): Promise<never> {
    const terms = this.#terms;
    const nodeName = this.#ports.nameOf(node);
    // A user can abandon only data that the directory lists. Any existing entry is later than this one.
    await this.#ports.dataPlaces.register(terms.deployment, { node, replica: terms.replica, atMs: 0 });
    const forget = commandOf({ kind: "forget-data", deployment: deploymentName(terms), nodeName });
    const remove = removeVolumeCommand(terms, volumeNamesOf(terms)[0] ?? "VOLUME");
    const reasons: Record<WaitReason, string> = {
      unreachable: `${nodeName} may have later data, and does not respond; if it is lost for good, run ${forget}`,
      lost: `${nodeName} had a copy that may have been later, and has lost it; to continue without it, run ${forget}`,
      mounted: `an earlier replica on ${nodeName} still uses the volume`,
      diverged: `this node and ${nodeName} have data with different histories; stop the deployment, and run ${remove} on the node whose data you do not want`,
    };
    throw new Error(reasons[reason]);
  }

  #newLineage(): string {
    return this.#ports.entropy.bytes(12).toHex();
  }
}
