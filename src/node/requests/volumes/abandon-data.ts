/**
 * Abandonment of volume data that is lost or removed. A replica waits for the node that has its data. The
 * requests in this file tell the cohort to stop waiting, so that the replica can start elsewhere with empty
 * volumes.
 */
import type { DeploymentKey, AbandonedView, ForgetDataOptions } from "../../../api/deployments.ts";
import type { WriteOptions } from "../../../api/writes.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { advise, commandName } from "../../../model/problems/advice-text.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { byField } from "../../../model/cohort/event.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { sharedVolumesOf } from "../../../model/deployment/template.ts";
import { unknownProblem } from "../../../model/deployment/listed-deployment.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { requestIdLengthMax } from "../../../wire/schemas/scalars.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { hasDataAmong, hasOnly, lostData, type NamedVolume, type LostData } from "./lost-data.ts";
import { checkClient } from "../../peers/deadlines.ts";
import { missingVolumes } from "./missing-volumes.ts";
import { copyNodeNamed, lostCopies, type LostCopiesPorts } from "./lost-copies.ts";
import { usesCopies } from "../../../model/storage/replication.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { ForgottenView } from "../../../api/fleet.ts";
import { forgetAttachments, type CsiVolumesApi } from "./with-csi.ts";
import { unknownReachProblem, viewProblem } from "../../../model/permissions/confinement.ts";
import { formatPlainLoss } from "../../../format/volume-loss.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { replicaOf } from "../../../model/storage/volume-users.ts";
import { hasLocalData } from "../../../model/storage/replica-data.ts";

export interface DataAbandonmentPorts extends LostCopiesPorts {
  readonly csiVolumes: { readonly requests: CsiVolumesApi };
  readonly clock: Clock;
  readonly logger: Logger;
  readonly records: (namespace: string | undefined) => Promise<readonly CohortRecord[]>;
  readonly liveRecordOf: (key: DeploymentKey) => Promise<CohortRecord | undefined>;
  /** Resolves to undefined if no member of the cohort responds. */
  readonly specOf: (record: CohortRecord) => Promise<DeploymentSpec | undefined>;
  readonly viewOf: (record: CohortRecord) => Promise<DeploymentView | undefined>;
  readonly change: (
    record: CohortRecord,
    options: WriteOptions,
    change: UserChange,
  ) => Promise<Outcome<unknown, Problem>>;
}

export class DataAbandonment {
  readonly #ports: DataAbandonmentPorts;

  constructor(ports: DataAbandonmentPorts) {
    this.#ports = ports;
  }

  async forgetData(
    key: DeploymentKey,
    node: string,
    options: ForgetDataOptions,
  ): Promise<Outcome<AbandonedView, Problem>> {
    const { isDryRun = false } = options;
    if (isDryRun) await this.#authorize(key, options);
    const admit = (): Promise<void> => this.#authorize(key, options).then(() => checkClient(options));
    const forget = (): Promise<boolean> => this.#ports.csiVolumes.requests.forget(key, node, admit, isDryRun);
    return forgetAttachments(forget, node, await this.#forgetLocalData(key, node, options));
  }

  /** The cohort checks the permission for local data, but takes no part in a dry run or in a change of a CSI record. */
  async #authorize(key: DeploymentKey, { isConfined }: WriteOptions): Promise<void> {
    const record = isConfined === true ? await this.#ports.liveRecordOf(key) : undefined;
    if (record === undefined) return;
    const view = await this.#ports.viewOf(record);
    const problem = view === undefined ? unknownReachProblem(deploymentName(key)) : viewProblem(view);
    if (problem !== undefined) throw new ProblemError(problem);
  }

  /** An editor may mount the volume of an operator-only workload read-only, but must not make it start empty. */
  async #authorizeSharers(
    namespace: string,
    shared: readonly string[],
    options: WriteOptions,
  ): Promise<void> {
    if (options.isConfined !== true || shared.length === 0) return;
    for (const record of await this.#ports.records(namespace)) {
      const spec = (await this.#ports.specOf(record)) ?? record.declaration?.spec;
      const isProtected =
        spec?.template.document !== undefined && sharedVolumesOf(spec).some((one) => shared.includes(one));
      if (spec === undefined || isProtected) await this.#authorize(record, options);
    }
  }

  async #forgetLocalData(
    key: DeploymentKey,
    node: string,
    options: ForgetDataOptions,
  ): Promise<Outcome<AbandonedView, Problem>> {
    const record = await this.#ports.liveRecordOf(key);
    const spec = record === undefined ? undefined : await this.#ports.specOf(record);
    if (record !== undefined && spec === undefined)
      return refused(unknownProblem(key, "no data was abandoned"));
    const replicated = record && (await this.#replicatedView(record));
    const hasCopies = replicated?.copies?.some(({ copies }) => copies.length > 0) === true;
    const awaitsImport = spec?.template.copies !== undefined && !hasCopies;
    const missing = spec && (await missingVolumes(this.#ports, spec, node, { awaitsImport }));
    if (missing !== undefined) {
      await this.#authorize(key, options);
      await this.#authorizeSharers(key.namespace, missing.shared, options);
      await checkClient(options);
      return options.isDryRun === true ? ok({ notes: missing.notes }) : missing.forget();
    }
    if (record !== undefined && replicated !== undefined) {
      const id = await copyNodeNamed(this.#ports, replicated, node);
      const notes =
        id === undefined ? ok([]) : await this.#forgetCopies(record, replicated, { node: id, options });
      if (!notes.ok) return notes;
      if (notes.value.length > 0) return ok({ notes: notes.value });
      return refused({
        code: "conflict",
        message: `${deploymentName(key)} has no lost copy on ${node}: a copy can be abandoned only if its machine is down, or if the copy is unusable`,
        ...advise`${{ kind: "inspect", deployment: deploymentName(key) }} shows its copies`,
      });
    }
    const lost = await lostData(this.#ports, key, node, spec, record && (await this.#ports.viewOf(record)));
    if (!lost.ok) return lost;
    if (options.isDryRun === true) return ok({ notes: await this.#previewPlain(record, lost.value) });
    const change = { kind: "forget-data", node: lost.value.node } as const;
    if (record === undefined) await checkClient(options);
    else {
      const outcome = await this.#ports.change(record, options, change);
      if (!outcome.ok) return outcome;
    }
    await lost.value.giveUp();
    // Deployments that share the volumes must move together, so notify them too.
    const sharers = lost.value.volumes.length === 0 ? [] : await this.#ports.records(key.namespace);
    const missed = await Promise.all(
      sharers.map(async (other) => {
        if (!hasOnly((await this.#ports.specOf(other)) ?? other.declaration?.spec, lost.value.volumes))
          return [];
        const outcome = await this.#ports.change(other, partOf(options, other), change);
        return outcome.ok || outcome.error.code === "not-found" ? [] : [deploymentName(other)];
      }),
    );
    const [deployment] = missed.flat();
    if (deployment === undefined) return ok({});
    return refused({
      code: "no-steward",
      message: `the data of ${deploymentName(key)} was abandoned, but these deployments share the data, could not be notified, and may still wait for node ${node}: ${missed.flat().join(", ")}`,
      ...advise`when the deployment's leader responds, run ${{ kind: "forget-data", deployment, nodeName: node }}`,
      isOutcomeUnknown: true,
    });
  }

  /** Returns the consequences for the deployment, and for the deployments that share its volumes. */
  async #previewPlain(
    record: CohortRecord | undefined,
    { node, volumes }: LostData,
  ): Promise<readonly string[]> {
    if (record === undefined) return ["a new deployment of this name starts without the data"];
    const view = await this.#ports.viewOf(record);
    const notes = [(view && formatPlainLoss(view, node)) ?? "no replica is known to wait for the data"];
    for (const other of volumes.length === 0 ? [] : await this.#ports.records(record.namespace)) {
      if (other.deployment === record.deployment) continue;
      const spec = (await this.#ports.specOf(other)) ?? other.declaration?.spec;
      const shared = volumes.filter((volume) => spec !== undefined && sharedVolumesOf(spec).includes(volume));
      if (shared.length > 0)
        notes.push(`${deploymentName(other)} also loses the shared data in ${shared.join(", ")}`);
    }
    return notes;
  }

  /**
   * Called after a volume was removed from this node. Each deployment that used the volume stops waiting for
   * this node, unless the deployment still has data in the node's remaining volumes (`left`). In that case,
   * only the replica whose copy was removed stops waiting.
   */
  async volumeRemoved(removed: NamedVolume, left: readonly NamedVolume[]): Promise<void> {
    const { namespace, name } = removed;
    const { peers, clock, logger } = this.#ports;
    const records =
      name === undefined
        ? await this.#ports.records(namespace)
        : [await this.#ports.liveRecordOf({ namespace, name })];
    for (const record of records.filter((one) => one !== undefined)) {
      const spec = await this.#ports.specOf(record);
      if (spec === undefined || !hasDataAmong(spec, [removed])) continue;
      const requestId = `removed/${shortId(peers.self)}/${clock.wallMs()}`;
      const replicated = await this.#replicatedView(record);
      const hasOtherData = hasDataAmong(spec, left);
      const onlyReplica =
        hasOtherData && replicated !== undefined ? replicaOf(removed.volume.split(",")[0] ?? "") : undefined;
      if (hasOtherData && onlyReplica === undefined) continue;
      const outcome = await (replicated === undefined
        ? this.#ports.change(record, { requestId }, { kind: "forget-data", node: peers.self })
        : this.#forgetCopies(record, replicated, {
            node: peers.self,
            options: { requestId },
            mayUseOutdated: false,
            onlyReplica,
          }));
      if (!outcome.ok)
        logger.warn(
          `failed to notify a deployment that its data was removed: run ${commandName("forget-data")}`,
          {
            deployment: deploymentName(record),
            reason: outcome.error.message,
          },
        );
    }
  }

  /**
   * Makes all deployments stop waiting for data on a machine that is permanently gone. Resolves with the
   * names of the deployments that could not be notified.
   */
  async giveUpNode(node: NodeId, options: WriteOptions): Promise<Pick<ForgottenView, "waiting" | "notes">> {
    const notes: string[] = [];
    const results = (await this.#ports.records(undefined)).map(async (record) => {
      const spec = await this.#ports.specOf(record);
      const replicated = spec && (await this.#replicatedView(record));
      if (replicated !== undefined) {
        const done = await this.#forgetCopies(record, replicated, {
          node,
          options: partOf(options, record),
        });
        if (done.ok) notes.push(...done.value.map((note) => `${deploymentName(record)}: ${note}`));
        return done.ok ? [] : [deploymentName(record)];
      }
      const hasNoData = spec !== undefined && !hasLocalData(spec);
      if (hasNoData && (await this.#ports.viewOf(record))?.homes === undefined) return [];
      const outcome = await this.#ports.change(record, partOf(options, record), {
        kind: "forget-data",
        node,
      });
      return outcome.ok || outcome.error.code === "not-found" ? [] : [deploymentName(record)];
    });
    const waiting = (await Promise.all(results)).flat().toSorted();
    return notes.length === 0 ? { waiting } : { waiting, notes: notes.toSorted() };
  }

  async #replicatedView(record: CohortRecord): Promise<DeploymentView | undefined> {
    const view = await this.#ports.viewOf(record);
    return view !== undefined && usesCopies(view) ? view : undefined;
  }

  /**
   * Forgets the node's copies, and returns a note for each affected replica. Removing a volume is no consent
   * to continue from an outdated copy, so that caller clears `mayUseOutdated`.
   */
  async #forgetCopies(
    record: CohortRecord,
    view: DeploymentView,
    {
      node,
      options,
      mayUseOutdated = true,
      onlyReplica,
    }: {
      readonly node: NodeId;
      readonly options: ForgetDataOptions;
      readonly mayUseOutdated?: boolean;
      readonly onlyReplica?: number | undefined;
    },
  ): Promise<Outcome<readonly string[], Problem>> {
    const found = await lostCopies(this.#ports, view, node, onlyReplica);
    if (!found.ok) return found;
    const losses = found.value.filter(({ fallback }) => mayUseOutdated || fallback?.node === undefined);
    const notes = losses.map(({ note }) => note);
    if (losses.length === 0 || options.isDryRun === true) return ok(notes);
    const outcome = await this.#ports.change(record, options, {
      kind: "forget-data",
      node,
      fallbacks: losses.flatMap(({ fallback }) => fallback ?? []),
      ...omitUndefined({ onlyReplica }),
    });
    if (!outcome.ok) return outcome;
    const obsolete = losses.flatMap((loss) => loss.obsolete);
    await Promise.all(obsolete.map((place) => this.#ports.dataPlaces.unregister(view.id, place)));
    return ok(notes);
  }
}

/**
 * Returns the write options for one of several deployments that a request changes. The options omit
 * `isGivenUp`, so the change completes even if the caller stops waiting.
 */
function partOf({ requestId, by }: WriteOptions, { deployment }: CohortRecord): WriteOptions {
  const id = `${requestId}/${shortId(deployment)}`;
  // Every release must derive the same ID, because a request may be retried at another node.
  return { requestId: id.length <= requestIdLengthMax ? id : sha256Hex(id), ...byField(by) };
}
