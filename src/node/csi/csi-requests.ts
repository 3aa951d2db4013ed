/** The CSI part of `volume ls`, `volume rm` and `volume forget`. None of them needs the deployment. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { errorMessage } from "../../model/error-message.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import {
  csiStoreName,
  type CsiAttachment,
  type CsiRecord,
  type CsiVolumeView,
} from "../../model/storage/csi.ts";
import { CsiError, hasCsiCode } from "../../ports/csi.ts";
import type { Logger } from "../../ports/logger.ts";
import { warnOfOrphan } from "./claim.ts";
import { detach, isUp, requireDetachable, type AttachmentPorts } from "./attachments.ts";
import { ignoreNotFound, openDriver, type DriverPorts } from "./drivers.ts";
import { topologyProblem } from "./placement.ts";
import { recordKeyOfId, type CsiRecords, type RecordKey } from "./records.ts";
import type { CsiVolumesApi } from "../requests/volumes/with-csi.ts";
import type { StoredVolume } from "../../model/quota/storage.ts";

export interface CsiRequestsPorts extends AttachmentPorts, DriverPorts {
  readonly records: CsiRecords;
  readonly logger: Logger;
  /** Returns the namespaces that have CSI records, among all or only the given one. */
  readonly namespacesInUse: (namespace?: string) => Promise<readonly string[]>;
}

export class CsiRequests implements CsiVolumesApi {
  readonly #ports: CsiRequestsPorts;

  constructor(ports: CsiRequestsPorts) {
    this.#ports = ports;
  }

  async list(): Promise<{
    readonly volumes: readonly CsiVolumeView[];
    readonly unreachable: readonly string[];
  }> {
    const { records, namespacesInUse } = this.#ports;
    const lists = await Promise.all(
      (await namespacesInUse()).map((one) => records.list(one, true).catch(() => undefined)),
    );
    return {
      volumes: lists.flatMap((list) => list ?? []).map(({ namespace, record }) => viewOf(namespace, record)),
      unreachable: lists.includes(undefined) ? [`the store ${csiStoreName}`] : [],
    };
  }

  async created(namespace: string): Promise<readonly StoredVolume[]> {
    const { records, namespacesInUse } = this.#ports;
    if ((await namespacesInUse(namespace)).length === 0) return [];
    return (await records.list(namespace)).flatMap(({ record: { owner, name, creation, volume } }) =>
      creation === undefined
        ? []
        : { owner, csi: name, bytes: Math.max(creation.sizeBytes ?? 0, volume?.bytes ?? 0) },
    );
  }

  async forget(
    key: DeploymentKey,
    node: string,
    authorize: () => Promise<void>,
    isDryRun: boolean,
  ): Promise<boolean> {
    const isNamed = (one: CsiAttachment): boolean =>
      one.nodeName === node || (node.length >= 8 && one.node.startsWith(node));
    const found = (await this.#recordsOf(key)).filter(({ record }) => record.attachments.some(isNamed));
    if (found.length === 0) return false;
    await authorize();
    const lost = new Set<string>();
    for (const one of found.flatMap(({ record }) => record.attachments.filter(isNamed)))
      if (!(await isUp(this.#ports, one.node))) lost.add(one.node);
    if (lost.size === 0)
      throw new ProblemError({
        code: "conflict",
        message: `node ${node} is up, and detaches its CSI volumes itself`,
        next: "check that its CSI driver runs, or power the machine off first",
      });
    if (isDryRun) return true;
    for (const at of found)
      await this.#ports.records.update(
        at,
        (record) =>
          record && {
            ...record,
            attachments: record.attachments.map((one): CsiAttachment =>
              lost.has(one.node) ? { ...one, isForgotten: true } : one,
            ),
          },
      );
    return true;
  }

  async driverOf(key: DeploymentKey, volume: string): Promise<string | undefined> {
    return (await this.#recordsOf(key)).find(({ record }) => record.name === volume)?.record.driver;
  }

  async remove(key: DeploymentKey, volume: string, driver: string, force: boolean): Promise<boolean> {
    const found = (await this.#recordsOf(key)).filter(
      ({ record }) => record.name === volume && record.driver === driver,
    );
    // After a mount got an `id`, two records have its name, and both may be for the same data.
    const at = found.find(({ record }) => record.creation === undefined) ?? found[0];
    if (at === undefined) return false;
    try {
      const record = at.record.volume === undefined ? await this.#settleCreation(at, force) : at.record;
      if (record !== undefined) await this.#remove(at, record);
      return true;
    } catch (error) {
      const problem = removalProblem(error);
      const message = `cannot remove volume ${volume} of ${key.namespace}/${key.name}: ${problem.message}`;
      throw new ProblemError({ ...problem, message }, { cause: error });
    }
  }

  /** Repeats an unconfirmed CreateVolume, which alone can return the ID. Records the ID, or drops the record. */
  async #settleCreation(at: RecordKey, force: boolean): Promise<CsiRecord | undefined> {
    const { records, logger } = this.#ports;
    const { record } = await records.read(at);
    if (record?.creation === undefined || record.volume !== undefined) return record;
    const { creation, driver, owner, name } = record;
    await this.#requireUnused(at, record);
    const volume = await openDriver(this.#ports, driver, record.secret)
      .then(({ client, secrets }) => client.create(creation, secrets))
      .catch((error: unknown) => {
        if (force || hasCsiCode(error, "invalid", "exhausted")) return undefined;
        const command = removeVolumeCommand({ ...at, name: owner }, `${name}@${driver} --force`);
        const next = `try again, or drop the record with ${command}; the storage system may then keep an empty volume named ${creation.name}`;
        throw new ProblemError({ code: "conflict", message: errorMessage(error), next });
      });
    return records.update(at, async (current = record) => {
      if (current.volume !== undefined) return current;
      if (volume !== undefined) return { ...current, creation, volume };
      await this.#requireUnused(at, current);
      warnOfOrphan(logger, current);
      return undefined;
    });
  }

  async #requireUnused(at: RecordKey, { attachments, owner }: CsiRecord): Promise<void> {
    for (const one of attachments) await requireDetachable(this.#ports, at, one, { owner, mayFence: false });
  }

  async #remove(at: RecordKey, listed: CsiRecord): Promise<void> {
    const ports = this.#ports;
    const driver = await openDriver(ports, listed.driver, listed.secret);
    // A driver for local disks reports success for another machine's volume.
    const unreachable = topologyProblem(listed, driver.info);
    if (unreachable !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: unreachable,
        next: "run the command on such a machine",
      });
    await this.#refuseOtherUses(at, listed);
    let mayBeDeleted = false;
    const record = await ports.records.update(at, async (before) => {
      if (before?.volume === undefined) return before;
      await this.#requireUnused(at, before);
      mayBeDeleted = before.isDeleting === true;
      // The new time identifies this removal, so that a concurrent one does not clear its mark.
      return { ...before, isDeleting: true as const, usedAtMs: before.usedAtMs + 1 };
    });
    if (record?.volume === undefined) return;
    const { volume, creation, attachments, usedAtMs } = record;
    try {
      for (const one of attachments) await detach(ports, driver, volume.id, one);
      if (creation !== undefined)
        await driver.client.delete(volume.id, driver.secrets).catch((error: unknown) => {
          mayBeDeleted ||= !(error instanceof CsiError) || error.code === "unknown";
          ignoreNotFound(error);
        });
    } catch (error) {
      if (mayBeDeleted) throw new ProblemError(withUnknownOutcome(removalProblem(error)), { cause: error });
      await ports.records.update(at, (now) => (now?.usedAtMs === usedAtMs ? withoutDeletion(now) : now));
      throw error;
    }
    await ports.records.update(at, (current) => (current?.isDeleting === true ? undefined : current));
  }

  /** Another deployment may mount the volume by its ID, under a record of its own. */
  async #refuseOtherUses(at: RecordKey, { driver, volume, creation }: CsiRecord): Promise<void> {
    if (volume === undefined || creation === undefined) return;
    const { records, namespacesInUse } = this.#ports;
    for (const namespace of await namespacesInUse()) {
      const { record } = await records.read(recordKeyOfId(namespace, driver, volume.id), true);
      if (record === undefined) continue;
      const other =
        namespace === at.namespace ? `${record.owner}/${record.name}` : "a volume of another namespace";
      throw new ProblemError({
        code: "conflict",
        message: `${other} has the same data, through csi.id`,
        next: "to delete the data, remove that volume first",
      });
    }
  }

  async #recordsOf({ namespace, name }: DeploymentKey): ReturnType<CsiRecords["list"]> {
    if ((await this.#ports.namespacesInUse(namespace)).length === 0) return [];
    // Allow a stale list, so that the same commands work for local volumes while the store has no quorum.
    return (await this.#ports.records.list(namespace, true)).filter(({ record }) => record.owner === name);
  }
}

function withoutDeletion({ isDeleting: _isDeleting, ...record }: CsiRecord): CsiRecord {
  return record;
}

function viewOf(
  namespace: string,
  { owner, name, driver, volume, creation, attachments, usedAtMs, isDeleting }: CsiRecord,
): CsiVolumeView {
  return {
    namespace,
    name: owner,
    volume: name,
    driver,
    usedAtMs,
    attachedTo: attachments
      .flatMap(({ nodeName, isForgotten }) => (isForgotten === true ? [] : nodeName))
      .toSorted(),
    ...omitUndefined({
      id: volume?.id,
      bytes: volume?.bytes || undefined,
      isDeleting,
      storageName: creation?.name,
    }),
  };
}

function removalProblem(error: unknown): Problem {
  if (error instanceof ProblemError) return error.problem;
  const next = "run the command again, on a machine where the driver works";
  return { code: "conflict", message: errorMessage(error), next };
}
