/** One attempt to make this node's copy the only current one (V3), before it is mounted or exported. */
import { checkpointOf } from "../../core/replication/secondary.ts";
import {
  adoptionOf,
  copyFault,
  isSolePrimary,
  type Doubt,
  type Witness,
} from "../../core/replication/start.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { commandOf, removeVolumeCommand } from "../../model/problems/advice-text.ts";
import {
  isSameGeneration,
  type CopiesRequest,
  type CopiesResponse,
  type CopyMetadata,
  type Generation,
  type SlotCopies,
} from "../../model/storage/replication.ts";
import type { CopyId } from "../../ports/replicated-disks.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { MachineMountError } from "../promises/mounts/volume-mounter.ts";
import { checkAdded, checkPerReplica, otherNameOf } from "./hidden-data.ts";
import { discardCopies, newCheckpoint, queryTimeoutMs } from "./link.ts";
import { copyIdOf, type LocalCopies } from "./local-copies.ts";
import { plainSinceMs, PlainVolumes, volumeNamesOf } from "./plain-volumes.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";

export class Promotion {
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #plain: PlainVolumes;
  readonly #terms: PromiseTerms;
  readonly #id: CopyId;
  readonly #signal: AbortSignal;

  constructor(ports: ReplicationPorts, copies: LocalCopies, terms: PromiseTerms, signal: AbortSignal) {
    this.#ports = ports;
    this.#copies = copies;
    this.#plain = new PlainVolumes(ports, copies, terms);
    this.#terms = terms;
    this.#id = copyIdOf(terms);
    this.#signal = signal;
  }

  /** Hands the slot to the other copy if that is current. */
  async reportUnusable(cause: string): Promise<void> {
    const { copies } = await this.#request({ kind: "status" });
    if (copies !== undefined)
      await this.#request({
        kind: "unusable",
        basis: copies.generation,
        cause: cause.slice(0, errorLengthMax),
      });
  }

  /** Claims and mounts the copy. */
  async mount(): Promise<{ readonly generation: Generation; readonly waitsForSecondary: boolean }> {
    const { disks } = this.#ports;
    const { copies: record, storageBytes } = await this.#claim();
    const found = record === undefined ? await this.#adoptOrCreate(storageBytes) : await this.#verify(record);
    const before = await this.#plain.settle(found);
    checkPerReplica(this.#terms, before.volumes);
    await checkAdded(this.#ports, this.#plain, this.#terms, before.volumes);
    const volumes = [...new Set([...before.volumes, ...volumeNamesOf(this.#terms)])];
    const { generation } = await this.#begin(record, { ...before, volumes });
    // The running primary retries, and reports a failure.
    await disks.reserve(this.#id, storageBytes).catch(() => {});
    const closed = before.state === "closed" ? checkpointOf(before) : undefined;
    this.#signal.throwIfAborted();
    await disks
      .mount(this.#id, closed ?? newCheckpoint(this.#ports))
      .catch((error: unknown) => this.#unusable(error));
    return { generation, waitsForSecondary: closed !== undefined || before.generation.number === 0 };
  }

  /** Claims the copy, and turns it into plain volumes for a template without `copies`. */
  async export(): Promise<void> {
    const { copies: record } = await this.#claim();
    const found = record === undefined ? await this.#adopt() : await this.#verify(record);
    if (found === undefined) return;
    checkPerReplica(this.#terms, found.volumes);
    const before = found.conversion === "importing" ? await this.#plain.settle(found) : found;
    const metadata = await this.#beginExport(record, before);
    await this.#plain.extract(metadata);
    if ((await this.#request({ kind: "exported", basis: metadata.generation })).copies !== undefined)
      throw new Error("the deployment's record of the copies changed during the export");
    await this.#retire(await this.#copies.update(this.#id, { conversion: "exported" }));
    void discardCopies(this.#ports, metadata);
  }

  /** Outdates the other copy. A failed extraction is retried in its generation, so that the log does not grow. */
  async #beginExport(record: SlotCopies | undefined, before: CopyMetadata): Promise<CopyMetadata> {
    const { generation, conversion } = before;
    if (conversion === "exporting" && isSameGeneration(generation, record?.generation ?? generation))
      return before;
    if (record !== undefined) return this.#begin(record, before);
    // A `begin` without a basis could arrive again after `exported`, and record a copy that no longer exists.
    await this.#request({ kind: "status" });
    const next = { ...generation, number: generation.number + 1 };
    return this.#copies.update(this.#id, { generation: next, state: "consistent", checkpoint: undefined });
  }

  /** Asks the leader first, so that a promise that has lost its slot does not end another primary's link. */
  async #claim(): Promise<CopiesResponse> {
    const { peers, nameOf } = this.#ports;
    const response = await this.#request({ kind: "status" });
    const current = response.copies?.current ?? [peers.self];
    if (!current.includes(peers.self))
      throw new MachineMountError(`the current data is on ${current.map(nameOf).join(" and ")}`);
    await this.#copies.claim(this.#id);
    return response;
  }

  /** Returns the metadata of a copy that matches the record. */
  async #verify(record: SlotCopies): Promise<CopyMetadata> {
    const found = (await this.#copies.find(this.#id).catch((error: unknown) => this.#unusable(error)))
      ?.metadata;
    const fault = copyFault(record, found);
    if (fault?.isUnusable === false) {
      await this.#request({ kind: "stale", basis: record.generation });
      throw new Error(fault.cause);
    }
    try {
      if (fault !== undefined || found === undefined) throw new Error(fault?.cause);
      await this.#checkMachine();
      // `begin` makes the other copy outdated, so first find out whether this disk still takes writes.
      if (record.current.length > 1) await this.#ports.disks.writeMetadata(this.#id, found);
      return found;
    } catch (error) {
      return this.#unusable(error);
    }
  }

  async #unusable(error: unknown): Promise<never> {
    await this.reportUnusable(errorMessage(error));
    throw new Error(`this node's copy is unusable: ${errorMessage(error)}`, { cause: error });
  }

  async #checkMachine(): Promise<void> {
    const capacity = await this.#ports.disks.capacity();
    if ("missing" in capacity) throw new MachineMountError(capacity.missing);
  }

  /** Starts the next generation, first in the log and then on disk. */
  async #begin(record: SlotCopies | undefined, before: CopyMetadata): Promise<CopyMetadata> {
    const basis = record?.generation;
    const stored = before.generation;
    const { copies: after } = await this.#request({ kind: "begin", ...omitUndefined({ basis }), stored });
    if (
      after === undefined ||
      !isSolePrimary(after, this.#ports.peers.self) ||
      isSameGeneration(after.generation, basis) ||
      !isSameGeneration(after.stored, stored)
    )
      throw new Error("the deployment's record of the copies changed during the start");
    const { generation } = after;
    // No other node has a copy of a new lineage.
    const peer = generation.lineage === stored.lineage ? before.peer : undefined;
    const change = { generation, peer, volumes: before.volumes, checkpoint: undefined };
    return this.#copies.update(this.#id, { ...change, state: "consistent" });
  }

  async #adoptOrCreate(sizeBytes: number): Promise<CopyMetadata> {
    const { peers, nameOf } = this.#ports;
    const adopted = await this.#adopt();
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
    await this.#checkMachine();
    return this.#plain.import(sources, this.#newLineage(), sizeBytes);
  }

  /**
   * For a slot without a record. Returns this node's copy if that has the latest data. Returns undefined if
   * plain volumes have the data, or nothing has, and this node then has no copy.
   */
  async #adopt(): Promise<CopyMetadata | undefined> {
    const own = (await this.#copies.find(this.#id))?.metadata;
    const volumes = volumeNamesOf(this.#terms);
    // No copy is created beside a plain volume of the same name, so such a volume came later.
    const isPlain =
      own?.conversion === undefined
        ? (await plainSinceMs(this.#ports.volumes, this.#terms, volumes, own)) !== undefined
        : own.conversion === "exported";
    const adoption = isPlain ? undefined : adoptionOf(own, await this.#witnesses(own));
    if (adoption?.kind === "redirect") return this.#redirect(adoption.node);
    if (adoption?.kind === "wait") return this.#wait(adoption.node, adoption.doubt);
    if (own === undefined) return undefined;
    if (adoption?.kind !== "adopt") return this.#retire(own);
    if (!adoption.isForced) return own;
    const generation = { lineage: this.#newLineage(), number: own.generation.number };
    return this.#copies.update(this.#id, { generation, state: "consistent", peer: undefined });
  }

  async #retire(metadata: CopyMetadata): Promise<undefined> {
    if (metadata.conversion === "exported") await this.#plain.share(metadata);
    await this.#copies.setAside(metadata);
    return undefined;
  }

  async #witnesses(own: CopyMetadata | undefined): Promise<readonly Witness[]> {
    const { dataPlaces, peers, keyring } = this.#ports;
    const { deployment, namespace, replica } = this.#terms;
    const known: Witness[] = [...(await dataPlaces.ofReplica(deployment, replica))];
    if (own?.peer !== undefined && !known.some(({ node }) => node === own.peer))
      known.push({ node: own.peer, atMs: 0, isGone: keyring.isForgotten(own.peer) });
    const call = { deployment, namespace, replica, volumes: volumeNamesOf(this.#terms) };
    const ask = async (witness: Witness): Promise<Witness> => {
      if (witness.isGone && witness.node !== own?.peer) return witness;
      const response = await peers
        .call(witness.node, methods.inspectCopy, call, queryTimeoutMs)
        .catch(() => undefined);
      return response?.ok === true ? { ...witness, report: response.value } : witness;
    };
    return Promise.all(known.filter(({ node, isGone }) => isGone || node !== peers.self).map(ask));
  }

  async #redirect(node: NodeId): Promise<never> {
    await this.#ports.request(this.#terms.id, { kind: "redirect", node });
    throw new Error(`the latest data is on ${this.#ports.nameOf(node)}`);
  }

  async #wait(node: NodeId, doubt: Doubt): Promise<never> {
    const terms = this.#terms;
    const nodeName = this.#ports.nameOf(node);
    // A user can abandon only data that the directory lists. Any existing entry is later than this one.
    await this.#ports.dataPlaces.register(terms.deployment, { node, replica: terms.replica, atMs: 0 });
    const forget = commandOf({ kind: "forget-data", deployment: deploymentName(terms), nodeName });
    const remove = removeVolumeCommand(terms, volumeNamesOf(terms)[0] ?? "VOLUME");
    const reasons: Record<Doubt, string> = {
      unreachable: `${nodeName} may have later data, and does not respond; if it is lost for good, run ${forget}`,
      lost: `${nodeName} had a copy that may have been later, and has lost it; to continue without it, run ${forget}`,
      mounted: `an earlier replica on ${nodeName} still uses the volume`,
      diverged: `this node and ${nodeName} have data with different histories; stop the deployment, and run ${remove} on the node whose data you do not want`,
    };
    throw new Error(reasons[doubt]);
  }

  #newLineage(): string {
    return this.#ports.entropy.bytes(12).toHex();
  }

  async #request(request: CopiesRequest): Promise<CopiesResponse> {
    this.#signal.throwIfAborted();
    const response = await this.#ports.request(this.#terms.id, request);
    if (response === undefined) throw new Error("the deployment's leader does not respond");
    if (!response.isHolder) throw new Error("the deployment has replaced this replica");
    return response;
  }
}
