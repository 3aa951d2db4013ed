/**
 * Finds the volumes and snapshots of a namespace on all nodes. A node publishes a request before it surveys the
 * others, so of two concurrent requests, at least one counts the other.
 */
import type { NodeId } from "../../../model/ids.ts";
import { idAt, positionOf, wholeRing } from "../../../model/fleet/ring.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { joinCopies, type StorageDemand, type StoredVolume } from "../../../model/quota/storage.ts";
import { csiStoreName } from "../../../model/storage/csi.ts";
import type { CopyFiles } from "../../../ports/replicated-disks.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { unreachableIn } from "../../fleet/listings.ts";
import type { Peers } from "../../peers/peers.ts";
import type { CsiVolumesApi } from "../volumes/with-csi.ts";

export interface StorageSurveyPorts {
  readonly discovery: Discovery;
  readonly peers: Peers;
  readonly disks?: Pick<CopyFiles, "list">;
  readonly csiVolumes: { readonly requests: Pick<CsiVolumesApi, "created"> };
  /** Returns the space of this node's snapshots, including that of the operations that run at the call. */
  readonly snapshotBytesOf: (namespace: string) => Promise<number>;
}

export interface PendingRequest {
  readonly demand?: StorageDemand;
  readonly snapshotBytes?: number;
}

export interface FoundStorage {
  readonly volumes: readonly StoredVolume[];
  readonly snapshotBytes: number;
  /** The requests that other nodes are checking or writing. */
  readonly pending: readonly PendingRequest[];
  readonly unreachable: readonly string[];
}

const timeoutMs = 3_000;

export class StorageSurvey {
  readonly #ports: StorageSurveyPorts;
  readonly #pending = new Map<string, PendingRequest>();

  constructor(ports: StorageSurveyPorts) {
    this.#ports = ports;
    ports.discovery.serve(
      methods.storageUse,
      ({ copies, snapshotBytes, pending }) => copies.length > 0 || snapshotBytes > 0 || pending !== undefined,
    );
    ports.peers.handle(methods.storageUse, async (_from, { namespace }) => ({
      // In this order, a request that becomes an operation meanwhile is not missed.
      ...omitUndefined({ pending: this.#pending.get(namespace) }),
      snapshotBytes: await ports.snapshotBytesOf(namespace),
      copies: await this.#ownCopies(namespace),
    }));
  }

  /** Lets other nodes count `request` during `work`. The calls for one namespace must not overlap. */
  async publishing<T>(namespace: string, request: PendingRequest, work: () => Promise<T>): Promise<T> {
    this.#pending.set(namespace, request);
    try {
      return await work();
    } finally {
      this.#pending.delete(namespace);
    }
  }

  async find(namespace: string): Promise<FoundStorage> {
    const { peers, csiVolumes } = this.#ports;
    const [{ rows, unreachable }, csi] = await Promise.all([
      this.#queryAll(namespace),
      csiVolumes.requests.created(namespace).catch(() => undefined),
    ]);
    return {
      volumes: [...joinCopies(rows.flatMap(({ response }) => response.copies)), ...(csi ?? [])],
      snapshotBytes: rows.reduce((sum, { response }) => sum + response.snapshotBytes, 0),
      pending: rows.flatMap(({ member, response }) =>
        member.id === peers.self ? [] : (response.pending ?? []),
      ),
      unreachable: csi === undefined ? [...unreachable, `the store ${csiStoreName}`] : unreachable,
    };
  }

  async #queryAll(namespace: string) {
    const query = (first: NodeId) =>
      this.#ports.discovery.query(
        methods.storageUse,
        { namespace },
        { range: { ...wholeRing, first }, timeoutMs },
      );
    let page = await query(wholeRing.first);
    const pages = [page];
    for (let last = page.rows.at(-1); page.isTruncated && last !== undefined; last = page.rows.at(-1)) {
      page = await query(idAt(positionOf(last.member.id) + 1n));
      pages.push(page);
    }
    return {
      rows: pages.flatMap(({ rows }) => rows),
      unreachable: [...new Set(pages.flatMap(unreachableIn))],
    };
  }

  async #ownCopies(namespace: string): Promise<StoredVolume[]> {
    return ((await this.#ports.disks?.list()) ?? [])
      .filter(({ metadata }) => metadata.namespace === namespace)
      .map(({ metadata: { name, replica }, sizeBytes, setAsideMs }) => ({
        owner: name,
        bytes: sizeBytes,
        ...(setAsideMs === undefined && { replica }),
      }));
  }
}
