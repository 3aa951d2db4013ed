/**
 * Finds the volumes and snapshots under a quota on all nodes. A node publishes a request before it surveys the
 * others, so of two concurrent requests, at least one counts the other.
 */
import type { NodeId } from "../../../model/ids.ts";
import { idAt, positionOf, wholeRing } from "../../../model/fleet/ring.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { joinCopies, type StorageDemand, type StoredVolume } from "../../../model/quota/storage.ts";
import { csiStoreName } from "../../../model/storage/csi.ts";
import type { CopyFiles } from "../../../ports/replicated-disks.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { unreachableIn } from "../../fleet/listings.ts";
import type { Peers } from "../../peers/peers.ts";
import type { CsiVolumesApi } from "../volumes/with-csi.ts";
import { isPattern, selects } from "../../../model/permissions/namespace-pattern.ts";
import { inBatches } from "../../fleet/directory/forwarder.ts";
import { nameIn, namespacesIn, reservationsIn, type Scope, type ScopePorts } from "./scope.ts";

export interface StorageSurveyPorts extends ScopePorts {
  readonly peers: Peers;
  readonly disks?: Pick<CopyFiles, "list">;
  readonly csiVolumes: { readonly requests: Pick<CsiVolumesApi, "created"> };
  /** Returns the space of this node's snapshots, including that of the operations that run at the call. */
  readonly snapshotBytesOf: (selector: string) => Promise<number>;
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
  readonly #pending = new Map<string, PendingRequest & { readonly namespace?: string }>();

  constructor(ports: StorageSurveyPorts) {
    this.#ports = ports;
    ports.discovery.serve(
      methods.storageUse,
      ({ copies, snapshotBytes, pending }) => copies.length > 0 || snapshotBytes > 0 || pending !== undefined,
    );
    ports.peers.handle(methods.storageUse, async (_from, { namespace: selector }) => ({
      // In this order, a request that becomes an operation meanwhile is not missed.
      ...omitUndefined({ pending: this.#pending.get(selector) }),
      snapshotBytes: await ports.snapshotBytesOf(selector),
      copies: await this.#ownCopies(selector),
    }));
  }

  /** Lets other nodes count `request` during `work`. The calls for one quota must not overlap. */
  async publishing<T>(
    { selector, home }: Scope,
    request: PendingRequest,
    work: () => Promise<T>,
  ): Promise<T> {
    this.#pending.set(selector, { ...request, ...(isPattern(selector) && { namespace: home }) });
    try {
      return await work();
    } finally {
      this.#pending.delete(selector);
    }
  }

  async find(scope: Scope): Promise<FoundStorage> {
    const { peers } = this.#ports;
    const [{ rows, unreachable }, csi] = await Promise.all([
      this.#queryAll(scope.selector),
      this.#csiVolumes(scope).catch(() => undefined),
    ]);
    const copies = rows
      .flatMap(({ response }) => response.copies)
      .map(({ namespace, ...copy }) => ({ ...copy, owner: nameIn(scope, namespace, copy.owner) }));
    const pending = rows.flatMap(({ member, response }) =>
      member.id === peers.self ? [] : (response.pending ?? []),
    );
    return {
      volumes: [...joinCopies(copies), ...(csi ?? [])],
      snapshotBytes: rows.reduce((sum, { response }) => sum + response.snapshotBytes, 0),
      pending: pending.map(({ namespace, demand, ...request }) => {
        if (demand === undefined) return request;
        const volumes = reservationsIn(scope, namespace, demand.volumes);
        return { demand: { ...demand, name: nameIn(scope, namespace, demand.name), volumes } };
      }),
      unreachable: csi === undefined ? [...unreachable, `the store ${csiStoreName}`] : unreachable,
    };
  }

  async #csiVolumes(scope: Scope): Promise<readonly StoredVolume[]> {
    const { names } = await namespacesIn(this.#ports, scope);
    const lists = await inBatches(this.#ports.discovery, names, async (namespace) =>
      (await this.#ports.csiVolumes.requests.created(namespace)).map((volume) => ({
        ...volume,
        owner: nameIn(scope, namespace, volume.owner),
      })),
    );
    return lists.flat();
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

  async #ownCopies(selector: string): Promise<(StoredVolume & { readonly namespace?: string })[]> {
    return ((await this.#ports.disks?.list()) ?? [])
      .filter(({ metadata }) => selects(selector, metadata.namespace))
      .map(({ metadata: { namespace, name, replica }, sizeBytes, setAsideMs }) => ({
        ...(isPattern(selector) && { namespace }),
        owner: name,
        bytes: sizeBytes,
        ...(setAsideMs === undefined && { replica }),
      }));
  }
}
