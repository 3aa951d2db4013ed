/** The client for snapshots of volumes. `waiting/snapshot-operation.ts` waits for an operation's result. */
import type { Route } from "../api/routes.ts";
import type { SnapshotSelection } from "../api/snapshots.ts";
import type {
  ImportRequest,
  RestoreRequest,
  SnapshotKey,
  SnapshotRequest,
  SnapshotView,
} from "../model/storage/snapshot.ts";
import type { RequestOf, ResponseOf } from "./http/calls.ts";

type JsonRequest = <const R extends Route>(route: R, sent: RequestOf<R>) => Promise<ResponseOf<R>>;

/** Returns only the key's fields, because the API rejects all others. */
export function snapshotKeyOf(one: SnapshotKey | SnapshotView): SnapshotKey {
  return { namespace: "namespace" in one ? one.namespace : one.of.namespace, node: one.node, id: one.id };
}

export class SnapshotsClient {
  readonly #json: JsonRequest;

  constructor(json: JsonRequest) {
    this.#json = json;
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
