/** Streams a tar archive into the draft of an import, or out of a snapshot, on this node or another one. */
import type { ArchiveKey, SnapshotRequester } from "../../api/snapshots.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { SnapshotKey, SnapshotRecord } from "../../model/storage/snapshot.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { SnapshotStore } from "../../ports/snapshot-store.ts";
import { VolumeError } from "../../ports/volume-store.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { snapshotArchiveMethod, snapshotArchiveSchema } from "../../wire/rpc/snapshots.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import { receiveArchive, sendArchive, serveArchive } from "../containers/archive-streams.ts";
import { asUnreachable } from "../containers/failures.ts";
import type { Peers } from "../peers/peers.ts";
import { checkReader } from "./checks.ts";
import type { Leases } from "./leases.ts";
import type { Work } from "./steps.ts";
import type { Transfers } from "./transfers.ts";

export interface ArchivesPorts {
  readonly peers: Peers;
  readonly view: FleetView;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly snapshots: SnapshotStore;
  readonly transfers: Transfers;
  readonly leases: Leases;
  /** Returns whether the operation's draft is still being created. */
  readonly isPreparing: (id: string) => boolean;
  readonly quota: { checkExcess(namespace: string, bytes: number): Promise<void> };
}

type Archive = AsyncIterable<Uint8Array>;

interface WaitingImport {
  readonly record: SnapshotRecord;
  /** Resolves when the draft has the archive's files. */
  readonly accept: (archive: Archive) => Promise<void>;
}

const openTimeoutMs = 3_000;
const draftPollMs = 10;
/** A check of the quota asks all nodes. */
const quotaIntervalMs = 1_000;

export class Archives {
  readonly #ports: ArchivesPorts;
  readonly #waiting = new Map<string, WaitingImport>();

  constructor(ports: ArchivesPorts) {
    this.#ports = ports;
    ports.peers.handleStream(snapshotArchiveMethod, (_from, header, stream) => {
      void serveArchive(stream, ports.logger, async (incoming) => {
        const { volume, ...key } = decodeAs(snapshotArchiveSchema, header);
        if (volume !== undefined) return this.#pack({ ...key, volume });
        await this.#accept(key, incoming);
        return undefined;
      });
    });
  }

  /** Waits for the archive of an import, and makes the draft a snapshot. The quota had room for `expectedBytes`. */
  async runImport(record: SnapshotRecord, expectedBytes: number, work: Work): Promise<void> {
    const { snapshots, leases, quota } = this.#ports;
    const unpacked = Promise.withResolvers<void>();
    const signal = AbortSignal.any([work.signal, leases.renew(work.id)]);
    const onAbort = (): void => {
      if (this.#waiting.delete(work.id)) unpacked.reject(signal.reason);
    };
    signal.throwIfAborted();
    signal.addEventListener("abort", onAbort);
    const accept = (archive: Archive): Promise<void> => {
      unpacked.resolve(this.#unpack(record, archive, expectedBytes, { ...work, signal }));
      return unpacked.promise;
    };
    this.#waiting.set(work.id, { record, accept });
    work.enter("importing");
    await unpacked.promise;
    work.enter("syncing");
    const { bytes } = await snapshots.finish(record);
    if (bytes > expectedBytes) await quota.checkExcess(record.of.namespace, bytes);
    work.signal.throwIfAborted();
  }

  async write(key: SnapshotKey, archive: Archive, { isConfined }: SnapshotRequester): Promise<void> {
    const { peers, view } = this.#ports;
    const header = { ...key, ...(isConfined && { isConfined }) };
    if (key.node === peers.self) return this.#accept(header, archive);
    try {
      await sendArchive(await peers.open(key.node, snapshotArchiveMethod, header, openTimeoutMs), archive);
    } catch (error) {
      throw asUnreachable("the import", nodeNameOf(view, key.node), error);
    }
  }

  /** The caller has checked the access to the snapshot. */
  async read(key: ArchiveKey): Promise<Archive> {
    const { peers, view } = this.#ports;
    if (key.node === peers.self) return this.#pack(key);
    const nodeName = nodeNameOf(view, key.node);
    try {
      return await receiveArchive(
        await peers.open(key.node, snapshotArchiveMethod, key, openTimeoutMs),
        nodeName,
      );
    } catch (error) {
      throw asUnreachable("the export", nodeName, error);
    }
  }

  async #accept(key: SnapshotKey & SnapshotRequester, archive: Archive): Promise<void> {
    while (this.#ports.isPreparing(key.id)) await pause(this.#ports.clock, draftPollMs);
    const waiting = this.#waiting.get(key.id);
    if (waiting?.record.of.namespace !== key.namespace)
      throw new ProblemError({
        code: "not-found",
        message: `no import ${key.id} waits for an archive`,
        next: "begin another import",
      });
    checkReader(waiting.record, key);
    this.#waiting.delete(key.id);
    await waiting.accept(archive);
  }

  async #unpack(
    { of, volumes: [volume = ""] }: SnapshotRecord,
    archive: Archive,
    expectedBytes: number,
    work: Work,
  ): Promise<void> {
    const { snapshots, leases, quota, clock } = this.#ports;
    const stop = new AbortController();
    const signal = AbortSignal.any([work.signal, stop.signal]);
    let bytes = 0;
    async function* counted(): AsyncGenerator<Uint8Array> {
      try {
        for await (const chunk of archive) {
          work.progress((bytes += chunk.length));
          leases.renew(work.id);
          yield chunk;
        }
      } catch {
        stop.abort(
          new ProblemError({
            code: "unreachable",
            message: "the connection was lost before the archive was complete",
          }),
        );
      }
    }
    const watchQuota = async (): Promise<void> => {
      for (; !signal.aborted; await pause(clock, quotaIntervalMs, signal))
        if (bytes > expectedBytes) await quota.checkExcess(of.namespace, bytes);
    };
    watchQuota().catch((error: unknown) => stop.abort(error));
    try {
      for (const note of await snapshots.unpack(work.id, volume, counted(), signal)) work.note(note);
      signal.throwIfAborted();
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof VolumeError && error.info.code === "bad-archive")) throw error;
      throw new ProblemError({
        code: "invalid-request",
        message: error.message,
        next: "check the program that made the archive, or import a folder instead",
      });
    } finally {
      stop.abort();
    }
  }

  /** Removes a temporary snapshot before the stream ends, so that a client need not. */
  async *#pack({ id, volume }: ArchiveKey): AsyncGenerator<Uint8Array> {
    const { snapshots, transfers, leases, logger } = this.#ports;
    const release = transfers.hold(id, false);
    const expired = leases.renew(id);
    // A client that has vanished never resumes this generator.
    expired.addEventListener("abort", release);
    try {
      for await (const chunk of snapshots.pack(id, volume, expired)) {
        leases.renew(id);
        yield chunk;
      }
    } catch (error) {
      logger.warn("failed to export a volume", { id, volume, error: errorMessage(error) });
      throw error;
    } finally {
      release();
      await leases.removeIfTemporary(id);
    }
  }
}
