/** The API for snapshots. The node that receives a request forwards it to the node with the data. */
import type { ArchiveKey, SnapshotRequester, SnapshotsApi, SnapshotSelection } from "../../api/snapshots.ts";
import { rangeOfPrefix } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Outcome } from "../../model/outcome.ts";
import { ProblemError, valueOf, type Problem } from "../../model/problems/problem.ts";
import {
  formatSnapshot,
  type ImportRequest,
  type RestoreRequest,
  type SnapshotKey,
  type SnapshotOperation,
  type SnapshotRequest,
  type SnapshotsView,
  type SnapshotView,
} from "../../model/storage/snapshot.ts";
import { TransportError } from "../../ports/transport.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import { unreachableIn } from "../fleet/listings.ts";
import type { Archives } from "./archives.ts";
import { checkReader, checkRemover, checkTarget, mappingOf, nodeOf, selectedPart } from "./checks.ts";
import { chooseNode, type ChooseNodePorts } from "./choose-node.ts";
import { findData, type FindDataPorts } from "./find-data.ts";
import { failedChange } from "../peers/deadlines.ts";

export type SnapshotRequestsPorts = FindDataPorts & ChooseNodePorts & { readonly view: FleetView };

/** A node measures the volumes before it responds. */
const beginTimeoutMs = 30_000;
const queryTimeoutMs = 3_000;

export class SnapshotRequests implements SnapshotsApi {
  readonly #ports: SnapshotRequestsPorts;
  readonly #archives: Archives;

  constructor(ports: SnapshotRequestsPorts, archives: Archives) {
    this.#ports = ports;
    this.#archives = archives;
  }

  async list({ namespace, node = "" }: SnapshotSelection): Promise<SnapshotsView> {
    const { discovery } = this.#ports;
    const selection = { range: rangeOfPrefix(node), timeoutMs: queryTimeoutMs };
    const result = await discovery.query(methods.listSnapshots, omitUndefined({ namespace }), selection);
    return {
      ...omitUndefined({ roomBytes: node === "" ? undefined : result.rows[0]?.response.roomBytes }),
      snapshots: result.rows
        .flatMap(({ response }) => response.snapshots)
        .toSorted((a, b) => a.atMs - b.atMs),
      operations: result.rows.flatMap(({ response }) => response.operations),
      unreachable: [
        ...unreachableIn(result),
        ...(result.isTruncated ? ["machines beyond the row limit"] : []),
      ],
    };
  }

  async find({ namespace, node, id }: SnapshotKey): Promise<SnapshotView> {
    const { peers, view } = this.#ports;
    const { snapshots } = await this.#reach(
      node,
      peers.call(node, methods.listSnapshots, { namespace }, queryTimeoutMs),
    );
    const found = snapshots.find((one) => one.id === id);
    if (found !== undefined) return found;
    throw new ProblemError({
      code: "not-found",
      message: `node ${nodeNameOf(view, node)} has no snapshot ${id} in namespace ${namespace}`,
    });
  }

  async take(
    request: SnapshotRequest,
    { isGivenUp, ...requester }: SnapshotRequester,
  ): Promise<SnapshotOperation> {
    const { peers, view } = this.#ports;
    const data = await findData(this.#ports, request.of);
    const node = request.empty === undefined ? nodeOf(view, data) : (data.node ?? peers.self);
    return this.#change(
      node,
      peers.call(node, methods.takeSnapshot, { ...request, ...requester }, beginTimeoutMs, { isGivenUp }),
    );
  }

  async restore(
    { node: wanted, ...request }: RestoreRequest,
    { isGivenUp, ...requester }: SnapshotRequester,
  ): Promise<SnapshotOperation> {
    const { peers, view } = this.#ports;
    const snapshot = selectedPart(await this.find(request.snapshot), request);
    checkReader(snapshot, requester);
    if (request.consume === true) checkRemover(snapshot, requester);
    const data = await findData(this.#ports, request.into, snapshot);
    checkTarget(view, data, request);
    const node =
      data.node ??
      (await chooseNode(this.#ports, data, {
        bytes: snapshot.bytes,
        wanted,
        preferred: snapshot.node,
        isConsumed: request.consume === true,
      }));
    return this.#change(
      node,
      peers.call(node, methods.restoreSnapshot, { ...request, ...requester }, beginTimeoutMs, { isGivenUp }),
    );
  }

  async beginImport(
    { node: wanted, ...request }: ImportRequest,
    { isGivenUp, ...requester }: SnapshotRequester,
  ): Promise<SnapshotOperation> {
    const data = await findData(this.#ports, request.of, { ...request, isImport: true });
    mappingOf(request, data);
    if (request.archive !== undefined) checkTarget(this.#ports.view, data, request.archive);
    // The upload then needs no second hop, and volumes that are imported one by one can have a common user.
    const preferred = request.archive && this.#ports.peers.self;
    const source = { bytes: request.bytes, wanted, ...omitUndefined({ preferred }) };
    const node = data.node ?? (await chooseNode(this.#ports, data, source));
    return this.#change(
      node,
      this.#ports.peers.call(
        node,
        methods.beginImport,
        { ...request, of: data.ref, ...requester },
        beginTimeoutMs,
        { isGivenUp },
      ),
    );
  }

  finishImport(key: SnapshotKey): Promise<SnapshotOperation> {
    return this.#change(
      key.node,
      this.#ports.peers.call(key.node, methods.finishImport, key, queryTimeoutMs),
    );
  }

  writeArchive(
    key: SnapshotKey,
    archive: AsyncIterable<Uint8Array>,
    requester: SnapshotRequester,
  ): Promise<void> {
    return this.#archives.write(key, archive, requester);
  }

  async readArchive(key: ArchiveKey, requester: SnapshotRequester): Promise<AsyncIterable<Uint8Array>> {
    const snapshot = await this.find(key);
    checkReader(snapshot, requester);
    if (!snapshot.volumes.includes(key.volume))
      throw new ProblemError({
        code: "not-found",
        message: `${formatSnapshot(snapshot)} has no volume ${key.volume}`,
      });
    return this.#archives.read(key);
  }

  operation(key: SnapshotKey): Promise<SnapshotOperation> {
    return this.#reach(
      key.node,
      this.#ports.peers.call(key.node, methods.snapshotOperation, key, queryTimeoutMs),
    ).then(valueOf);
  }

  cancel(key: SnapshotKey, { isGivenUp, ...requester }: SnapshotRequester): Promise<SnapshotOperation> {
    return this.#change(
      key.node,
      this.#ports.peers.call(key.node, methods.cancelSnapshot, { ...key, ...requester }, queryTimeoutMs, {
        isGivenUp,
      }),
    );
  }

  async remove(key: SnapshotKey, { isGivenUp, ...requester }: SnapshotRequester): Promise<void> {
    await this.#change(
      key.node,
      this.#ports.peers.call(key.node, methods.removeSnapshot, { ...key, ...requester }, beginTimeoutMs, {
        isGivenUp,
      }),
    );
  }

  async #change<T>(node: NodeId, call: Promise<Outcome<T, Problem>>): Promise<T> {
    return valueOf(await this.#reach(node, call, true));
  }

  async #reach<T>(node: NodeId, call: Promise<T>, isChange = false): Promise<T> {
    try {
      return await call;
    } catch (error) {
      if (!(error instanceof TransportError)) throw error;
      const name = nodeNameOf(this.#ports.view, node);
      const problem: Problem = {
        code: "unreachable",
        message: `node ${name} does not respond: ${error.message}`,
        next: `check ${name} and its disk, and try again`,
      };
      const next = `check ${name} and its disk, and list the snapshots and their operations before you try again`;
      throw new ProblemError(isChange ? failedChange(error, problem, { next }) : problem);
    }
  }
}
