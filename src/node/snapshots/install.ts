/**
 * Makes a draft the plain volumes of a target whose data no live node has (docs/internals/protocols/snapshots.md).
 * A stored record commits an installation. Until the record is removed, also after a crash, this node repeats the
 * remaining steps and starts no user of the volumes.
 */
import * as v from "valibot";
import type { SnapshotRequester } from "../../api/snapshots.ts";
import { slotKey, volumeKey } from "../../core/moving/move-records.ts";
import { byField } from "../../model/cohort/event.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { errorMessage } from "../../model/error-message.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import { pause } from "../../ports/clock.ts";
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import { placesOf, unfinished } from "../moving/fence.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";
import { downAmong, missingSharedVolumes } from "./find-data.ts";
import {
  claimData,
  entriesOf,
  forgetOthers,
  idOf,
  withdrawClaim,
  type InstallClaimPorts,
} from "./install-claim.ts";
import { installationSchema, slotsToBind, volumesToInstall, type Installation } from "./install-plan.ts";
import type { Data, Work } from "./steps.ts";

export interface InstallsPorts extends PersistedRecordPorts, InstallClaimPorts {
  readonly copier: Pick<VolumeCopier, "receiveDraft" | "takeIntoUse" | "drop">;
  readonly promiseTable: PromiseTableDriver;
  readonly membership: { readonly isSettled: boolean };
  readonly moves: { dropForwardings(keys: readonly string[]): Promise<void> };
}

const retryMs = 1_000;
/** How long an operation waits for a committed installation, which then continues in the background. */
const waitMs = 60_000;

export class Installs {
  readonly #ports: InstallsPorts;
  readonly #record: PersistedRecord<readonly Installation[]>;
  readonly #saves = new KeyedMutex();
  readonly #closed = new AbortController();
  /** The unfinished installations, each with its last error. */
  readonly #active = new Map<Installation, string>();
  #committed: readonly Installation[] = [];

  constructor(ports: InstallsPorts) {
    this.#ports = ports;
    const schema = v.array(installationSchema);
    this.#record = new PersistedRecord(ports, { key: "installs", schema, subject: "restored volumes" });
  }

  /** Must be called before the supervisor starts any container. */
  async start(): Promise<void> {
    this.#committed = (await this.#record.read()) ?? [];
    for (const installation of this.#committed) this.#hold(installation);
  }

  open(): void {
    for (const installation of this.#committed) void this.#complete(installation);
  }

  close(): void {
    this.#closed.abort();
  }

  /** Returns whether the copier's incoming volumes of this name are still needed. */
  has(id: string): boolean {
    return this.#active.keys().some((installation) => installation.id === id);
  }

  /** Throws ProblemError if an installation of the volume with this key is unfinished. */
  refuseUnfinished(key: string): void {
    for (const [{ volumes }, error] of this.#active)
      for (const volume of volumes)
        if (volumeKey(volume) === key)
          throw new ProblemError({
            code: "conflict",
            message: `the restore of volume ${volume.volume} has not finished: ${error}`,
            next: "wait, because the node continues that restore automatically",
          });
  }

  async install(data: Data, work: Work, { by }: SnapshotRequester): Promise<void> {
    const { clock, copier, promiseTable } = this.#ports;
    const volumes = volumesToInstall(data);
    if (volumes.size === 0) throw notRestored(data, "the snapshot contains none of the lost volumes");
    const slots = slotsToBind(data, await missingSharedVolumes(this.#ports, data));
    const entries = await entriesOf(this.#ports, slots);
    const installation: Installation = {
      id: `restore-${work.id}`,
      atMs: Math.max(Math.round(clock.wallMs()), ...entries.map(({ atMs }) => atMs + 1)),
      volumes: [...volumes.values()],
      ...slots,
      lost: [...data.lost],
      down: [...(await downAmong(this.#ports, data.lost))],
      ...byField(by),
    };
    for (const volume of volumes.values()) this.refuseUnfinished(volumeKey(volume));
    // A replica with copies may be waiting here for its data. Its cohort knows whether it has started.
    const user = unfinished(promiseTable).find((terms) => uses(terms, installation));
    if (user !== undefined && data.slot === undefined)
      throw notRestored(data, `a replica of ${user.name} uses the volumes by now`);
    this.#hold(installation);
    try {
      work.enter("syncing");
      await copier.receiveDraft(installation.id, work.id, volumes);
      work.signal.throwIfAborted();
      await this.#save((committed) => [...committed, installation]);
    } catch (error) {
      this.#release(installation);
      // The periodic cleanup of moves repeats a failed removal.
      await copier.drop(installation.id).catch(() => {});
      throw error;
    }
    work.enter("swapping");
    const timer = new AbortController();
    const conflict = await Promise.race([this.#complete(installation), pause(clock, waitMs, timer.signal)]);
    timer.abort();
    if (typeof conflict === "string") throw notRestored(data, conflict);
    for (const volume of volumes.values()) this.refuseUnfinished(volumeKey(volume));
    for (const name of data.intact?.volumes ?? [])
      work.note(`the volume ${name} is not lost, and keeps its data`);
  }

  /** Repeats the steps until they succeed or the agent stops. Returns the reason if the target has other data. */
  async #complete(installation: Installation): Promise<string | undefined> {
    const { clock, logger, membership } = this.#ports;
    const { signal } = this.#closed;
    const { id } = installation;
    for (; !signal.aborted; await pause(clock, retryMs, signal)) {
      if (!membership.isSettled) continue;
      try {
        const conflict = await this.#attempt(installation);
        await this.#save((committed) => committed.filter((one) => one !== installation));
        this.#release(installation);
        if (conflict !== undefined) logger.warn("discarded restored volumes", { id, reason: conflict });
        return conflict;
      } catch (cause) {
        const error = errorMessage(cause);
        if (error !== this.#active.get(installation))
          logger.warn("failed to install restored volumes; retrying", { id, error });
        this.#active.set(installation, error);
      }
    }
    return undefined;
  }

  async #attempt(installation: Installation): Promise<string | undefined> {
    const { copier, moves } = this.#ports;
    const { id, atMs, owner, volumes } = installation;
    // With a forwarding, this node would send the slots back to the lost node.
    const slots = owner?.slots.map((slot) => slotKey(idOf(owner), slot)) ?? [];
    await moves.dropForwardings([...slots, ...volumes.map(volumeKey)]);
    const conflict = await claimData(this.#ports, installation);
    if (conflict === undefined) {
      await copier.takeIntoUse(
        id,
        (owner?.slots ?? [0]).map((replica) => ({ replica, promise: id, atMs, isExpected: true })),
        atMs,
      );
      await forgetOthers(this.#ports, installation);
    } else {
      await withdrawClaim(this.#ports, installation);
      // A repeated attempt must never claim the data without the volumes.
      await this.#save((committed) => committed.filter((one) => one !== installation));
      await copier.drop(id).catch(() => {});
    }
    return conflict;
  }

  #save(change: (committed: readonly Installation[]) => readonly Installation[]): Promise<void> {
    return this.#saves.run("", async () => {
      const next = change(this.#committed);
      if (next.length !== this.#committed.length)
        await this.#record.save(next.length === 0 ? undefined : next);
      this.#committed = next;
    });
  }

  #hold(installation: Installation): void {
    this.#active.set(installation, "the disk or another node is slow");
    this.#renewHold();
  }

  #release(installation: Installation): void {
    this.#active.delete(installation);
    this.#renewHold();
  }

  #renewHold(): void {
    const active = [...this.#active.keys()];
    this.#ports.promiseTable.hold("install", (terms) => active.some((one) => uses(terms, one)));
  }
}

function uses(terms: PromiseTerms, { owner, volumes }: Installation): boolean {
  const isOwner =
    owner !== undefined && idOf(owner) === terms.deployment && owner.slots.includes(terms.replica);
  return isOwner || placesOf(terms).some(({ key }) => volumes.some((volume) => volumeKey(volume) === key));
}

function notRestored({ ref }: Data, reason: string): ProblemError {
  return new ProblemError({
    code: "conflict",
    message: `${formatData(ref)} was not restored: ${reason}`,
    next: "check its status, and run the command again when its replicas are running or stopped",
  });
}
