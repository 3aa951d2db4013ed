/** The client for snapshots of volumes. `waiting/snapshot-operation.ts` waits for an operation's result. */
import type { Route } from "../api/routes.ts";
import type { ArchiveKey, SnapshotSelection } from "../api/snapshots.ts";
import type {
  ImportRequest,
  RestoreRequest,
  SnapshotKey,
  SnapshotRequest,
  SnapshotView,
} from "../model/storage/snapshot.ts";
import type { RequestOf } from "./http/calls.ts";
import { brokenSave, completeBody } from "./http/responses.ts";
import type { CallOptions, JsonRequest } from "./http/send.ts";

type StreamRequest = <const R extends Route>(
  route: R,
  sent: RequestOf<R>,
  options: CallOptions,
) => Promise<Response>;

/** Returns only the key's fields, because the API rejects all others. */
export function snapshotKeyOf(one: SnapshotKey | SnapshotView): SnapshotKey {
  return { namespace: "namespace" in one ? one.namespace : one.of.namespace, node: one.node, id: one.id };
}

export class SnapshotsClient {
  readonly #json: JsonRequest;
  readonly #stream: StreamRequest;

  constructor(json: JsonRequest, stream: StreamRequest) {
    this.#json = json;
    this.#stream = stream;
  }

  list(query: SnapshotSelection) {
    return this.#json("GET /v1/volumes/snapshots", { query });
  }

  take(body: SnapshotRequest) {
    return this.#json("POST /v1/volumes/snapshots", { body });
  }

  restore(request: RestoreRequest) {
    const body = { ...request, snapshot: snapshotKeyOf(request.snapshot) };
    return this.#json("POST /v1/volumes/snapshots/restores", { body });
  }

  beginImport(body: ImportRequest) {
    return this.#json("POST /v1/volumes/snapshots/imports", { body });
  }

  finishImport(key: SnapshotKey) {
    return this.#json("POST /v1/volumes/snapshots/imports/finish", { body: snapshotKeyOf(key) });
  }

  async writeArchive(
    key: SnapshotKey,
    archive: ReadableStream<Uint8Array>,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#json("PUT /v1/volumes/snapshots/archive", { query: snapshotKeyOf(key), archive }, { signal });
  }

  async readArchive(key: ArchiveKey, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    const query = { ...snapshotKeyOf(key), volume: key.volume };
    const { body } = await this.#stream("GET /v1/volumes/snapshots/archive", { query }, { signal });
    return completeBody(body ?? new ReadableStream<Uint8Array>(), brokenSave(signal));
  }

  operation(key: SnapshotKey) {
    return this.#json("GET /v1/volumes/snapshots/operations", { query: snapshotKeyOf(key) });
  }

  cancel(key: SnapshotKey) {
    return this.#json("DELETE /v1/volumes/snapshots/operations", { query: snapshotKeyOf(key) });
  }

  async remove(snapshot: SnapshotKey | SnapshotView): Promise<void> {
    await this.#json("DELETE /v1/volumes/snapshots", { query: snapshotKeyOf(snapshot) });
  }
}
