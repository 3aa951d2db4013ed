/**
 * Routing of users' reads and writes of deployments from any node to the cohort's leader. A declaration
 * bootstraps a cohort if none exists yet.
 */
import type {
  DeclareOptions,
  DeploymentKey,
  DeploymentsApi,
  HistoryQuery,
  ListOptions,
  RolloutChange,
  VersionOptions,
  AbandonedView,
  ForgetDataOptions,
} from "../../../api/deployments.ts";
import type { WriteResponse, WriteOptions, WaitingClient } from "../../../api/writes.ts";
import type { RunsView, RunChange } from "../../../model/jobs/job.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { orFirstResponse } from "./first-response.ts";
import { withNodeCount } from "../../cohorts/find-nodes.ts";
import type { NodeId } from "../../../model/ids.ts";
import {
  declarationProblem,
  specProblem,
  unknownReachProblem,
  type Confinement,
} from "../../../model/permissions/confinement.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { byField, type HistoryEvent } from "../../../model/cohort/event.ts";
import { refused, ok, type Outcome } from "../../../model/outcome.ts";
import type { ResolvedTag } from "../../../model/images/pin.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { isSameVersion } from "../../../model/deployment/spec-version.ts";
import type { CohortView, DeploymentView } from "../../../model/views.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import { requestChange, attemptId } from "../../cohorts/routing/change-request.ts";
import { bootstrapCohort, type BootstrapPorts } from "../../bootstrap/bootstrap-node.ts";
import {
  reusingCiphertexts,
  omitsContent,
  unmatchableVersion,
  sealedSpec,
  versionOf,
} from "../../cohorts/specs/sealed-spec.ts";
import { openHistory } from "../../cohorts/history/history-stream.ts";
import { editorChangeProblem } from "../admission/editor-dry-run.ts";
import { predictOpeningProblem } from "../admission/opening-dry-run.ts";
import { Admission, type AdmissionPorts, type AdmittedChange } from "../admission/admission.ts";
import { specAcceptanceProblem, withAdmittedExposure } from "./spec-acceptance.ts";
import { listDeployments, liveRecords } from "./list-records.ts";
import { DeploymentReads } from "./deployment-reads.ts";
import { restoreDeployment } from "./restore-deployment.ts";
import { awaitedDataProblem, rollbackProblem } from "./rollback-checks.ts";
import { runsOf } from "./job-runs.ts";
import { DataAbandonment } from "../volumes/abandon-data.ts";
import { absenceProblem, confirmedAbsence, liveRecord, lookUp, notFound } from "./look-up.ts";
import { successionOf } from "../../bootstrap/succession.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import type { SavedDeployment } from "../../identity/pending-restore.ts";
import type { Recovery } from "../../bootstrap/recovery.ts";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { QuotaGate } from "../quotas/quota-gate.ts";
import { asDeclared } from "./as-declared.ts";
import { resolveTags, nextPins, type CurrentDeployment, type TagsPorts } from "./image-tags.ts";
import type { FleetView } from "../../cohorts/views/deployment-views.ts";
import { fullIndexProblem } from "../../endpoints/index-writer.ts";
import { requestOffers } from "../../bootstrap/request-offers.ts";
import {
  isKnown,
  unknownProblem,
  type ListedDeployment,
} from "../../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { formatRollback, formatUpdate } from "./version-change.ts";
import { prepareSpec } from "./prepare-spec.ts";
import { unlistedPortProblem } from "../../../model/network/endpoint-access.ts";
import { withStoredReach } from "./stored-reach.ts";
import { withSource } from "./one-offs.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import type { CsiVolumesApi } from "../volumes/with-csi.ts";
import { deleteLost, isLost } from "./lost-deployment.ts";
import { placementProblem } from "./placement-check.ts";
import { verifyEvents } from "./history-requests.ts";
import { IngressConfirmation, type IngressConfirmationPorts } from "./ingress-confirmation.ts";
import { noLeader } from "./no-leader.ts";
import type { KeepCopyRequest } from "../../../api/volumes.ts";
import { keepCopy, verifyCopies } from "../volumes/verify-requests.ts";
import type { PendingWrites, WithDeadline } from "../../cohorts/routing/write-deadline.ts";
import { writeToCohort, writeToLeader } from "../../cohorts/routing/cohort-write.ts";
import { holderProblem } from "../volumes/holder-guard.ts";
import type { StorageSurveyPorts } from "../quotas/storage-survey.ts";
import type { VolumeLocations } from "../../fleet/directory/volume-locations.ts";
import type { VolumeStore } from "../../../ports/volume-store.ts";
import { pullAccessOf } from "../../promises/spec/pinned-images.ts";
import { reserveStop } from "../../cohorts/reserve-stop.ts";
import type { SecretKeys } from "../../fleet/trust/secret-keys.ts";
import { hasSecrets } from "../../../model/container/secret-file.ts";
import type { ReadOptions } from "../../../api/reads.ts";
import { splitProblem } from "../../../model/storage/split-volumes.ts";
import { checkClient } from "../../peers/deadlines.ts";

interface OwnPorts
  extends
    BootstrapPorts,
    Omit<TagsPorts, "deploymentsIn">,
    Pick<StorageSurveyPorts, "disks" | "snapshotBytesOf"> {
  readonly namespaces: BootstrapPorts["namespaces"] & StorageSurveyPorts["namespaces"];
  readonly csiVolumes: { readonly requests: CsiVolumesApi };
  /** Embeds the current content of the configs and secrets that the spec refers to. */
  readonly withInitialConfigs: (
    deployments: Pick<DeploymentsApi, "inspect">,
    spec: DeploymentSpec,
  ) => Promise<Outcome<DeploymentSpec, Problem>>;
  readonly recover: Recovery["recoverManually"];
  readonly writes: PendingWrites;
  readonly view: FleetView;
  readonly seal: FileSeal;
  readonly secretKeys: SecretKeys;
  readonly dataPlaces: DataLocations;
  readonly volumeLocations: VolumeLocations;
  readonly volumes: VolumeStore;
  readonly keyring: Pick<Keyring, "isForgotten">;
}

export type DeploymentRequestsPorts = OwnPorts & Omit<AdmissionPorts, "viewOf"> & IngressConfirmationPorts;

type Written = Outcome<WriteResponse, Problem>;

/**
 * Maximum number of attempts when racing with other declarations. More conflicts than this in a row suggest
 * that a client is declaring in a loop.
 */
const attemptsMax = 10;

export class DeploymentRequests implements DeploymentsApi {
  readonly dataAbandonment: DataAbandonment;
  readonly gate: QuotaGate;
  readonly #admission: Admission;
  readonly #confirmation: IngressConfirmation;
  readonly #ports: DeploymentRequestsPorts & TagsPorts;
  readonly #reads: DeploymentReads;
  /**
   * Serializes the directory lookup and bootstrap per deployment. Two concurrent requests would otherwise
   * create two cohorts.
   */
  readonly #bootstraps = new KeyedMutex();

  constructor(ports: DeploymentRequestsPorts) {
    this.#ports = { ...ports, deploymentsIn: (namespace) => this.list(namespace) };
    this.#reads = new DeploymentReads(ports);
    this.dataAbandonment = new DataAbandonment({
      ...ports,
      records: (namespace) => liveRecords(this.#ports, namespace),
      liveRecordOf: (key) => this.#liveRecordOf(key),
      specOf: async (record) => {
        const held = await this.#declaredIn(record);
        return held.ok ? held.value.spec : undefined;
      },
      viewOf: async (record) => {
        const found = await this.inspect(record);
        return found.ok ? found.value : undefined;
      },
      change: (record, options, change) =>
        this.#withDeadline(record, options, (timed) => this.#change(record, timed, change)),
    });
    const viewOf = (record: CohortRecord) => this.#reads.read(record);
    this.gate = new QuotaGate({ ...ports, viewOf });
    this.#admission = new Admission({ ...ports, viewOf }, this.gate);
    this.#confirmation = new IngressConfirmation(ports, this);
  }

  async declare(spec: DeploymentSpec, options: DeclareOptions): Promise<Written> {
    const written = await this.#withDeadline(spec, options, (timed) => this.#admitAndDeclare(spec, timed));
    if (!written.ok || written.value.isUnconfirmed !== true) return written;
    const { isUnconfirmed: _isUnconfirmed, ...stored } = written.value;
    const record = await this.#liveRecordOf(spec);
    const problem = await this.#confirmation.confirm(spec, record?.group, stored.index);
    return problem === undefined ? ok(stored) : refused({ ...problem, stored });
  }

  async #admitAndDeclare(declared: DeploymentSpec, options: WithDeadline<DeclareOptions>): Promise<Written> {
    const spec = await this.#admission.withKeptPorts(await withNodeCount(this.#ports, declared));
    const unfit = this.#acceptanceProblem(spec);
    if (unfit !== undefined) return refused(unfit);
    const full = this.#ports.discovery.isPartial && (await fullIndexProblem(this.#ports.directory, spec));
    if (full) return refused(full);
    const stale = hasSecrets(spec.template) && (await this.#ports.secretKeys.refresh());
    if (stale) return refused(stale);
    const sourced = await withSource(this.#ports, this, spec, options);
    const withCopies = sourced.ok ? await this.#ports.withInitialConfigs(this, sourced.value) : sourced;
    if (!withCopies.ok) return withCopies;
    const change = { kind: "declare", spec, createOnly: options.createOnly } as const;
    return this.#admission.pass(spec, change, options, () => this.#declare(withCopies.value, options));
  }

  #acceptanceProblem(spec: DeploymentSpec): Problem | undefined {
    return specAcceptanceProblem(spec, this.#ports.discovery);
  }

  #declare(spec: DeploymentSpec, options: WithDeadline<DeclareOptions>): Promise<Written> {
    const deployment = deploymentIdOf(spec.namespace, spec.name);
    const { createOnly, basis, requestId, by, deadline } = options;
    return writeToCohort(this.#ports.clock, deadline, {
      withLock: (steps) => this.#bootstraps.run(deployment, steps),
      lookUp: async () => {
        const lookup = lookUp(this.#ports, deployment);
        // Yield, so that the lookup is sent before this node works on the request for offers.
        await Promise.resolve();
        // A create-only request is usually for a new deployment, so request offers in parallel with the
        // directory lookup.
        const offerResults =
          createOnly && !this.#ports.isSearching() ? requestOffers(this.#ports, deployment, spec) : undefined;
        return ok({ ...(await lookup), offerResults });
      },
      ifAbsent: async ({ offerResults, ...lookedUp }) => {
        if (basis !== undefined) return refused(await confirmedAbsence(this.#ports, spec, lookedUp));
        const current = lookedUp.record === undefined ? "absent" : "deleted";
        const prepared = await prepareSpec(this.#ports, spec, current, options);
        if (!prepared.ok) return prepared;
        const creation = { deployment, ...prepared.value, requestId, offerResults, deadline };
        const succession = await successionOf(this.#ports, spec, lookedUp);
        return bootstrapCohort(this.#ports, { ...creation, ...succession, ...byField(by) });
      },
      ifPresent: (record) => this.#declareExisting(record, spec, options),
    });
  }

  /** Sends a declaration to an existing cohort. */
  async #declareExisting(
    record: CohortRecord,
    declared: DeploymentSpec,
    options: WithDeadline<DeclareOptions>,
  ): Promise<Written> {
    const { createOnly, basis } = options;
    if (!createOnly && omitsContent(declared)) return this.#declareKeepingContent(record, declared, options);
    const held = createOnly ? ok("unread" as const) : await this.#declaredIn(record);
    if (!held.ok) return held;
    const prepared = await prepareSpec(this.#ports, declared, held.value, options);
    if (!prepared.ok) return prepared;
    return this.#change(record, options, {
      kind: "declare",
      ...prepared.value,
      createOnly,
      ...omitUndefined({ basis }),
    });
  }

  /**
   * Declares a spec that omits some file contents, which are taken from the current spec. The write succeeds
   * only if the current spec is still the one that was read, so the contents come from exactly the spec that
   * the write replaces.
   */
  async #declareKeepingContent(
    record: CohortRecord,
    declared: DeploymentSpec,
    options: WithDeadline<DeclareOptions>,
  ): Promise<Written> {
    const { basis, requestId } = options;
    for (let attempt = 1; ; attempt += 1) {
      const response = await this.#reads.awaitLeader(record);
      if (!response.ok) return refused(await noLeader(this.#ports, record, response.error.tried));
      const held = response.value;
      const prepared = await prepareSpec(this.#ports, declared, held, options);
      if (!prepared.ok) return prepared;
      const version = versionOf(held);
      const outcome = await this.#change(
        record,
        { ...options, requestId: attemptId(requestId, attempt) },
        {
          kind: "declare",
          ...prepared.value,
          createOnly: false,
          basis: basis === undefined || isSameVersion(basis, version) ? version : unmatchableVersion,
        },
      );
      const isOvertaken = !outcome.ok && outcome.error.code === "changed" && basis === undefined;
      if (!isOvertaken || attempt === attemptsMax) return outcome;
    }
  }

  async sealed(
    spec: DeploymentSpec,
    confinement: Confinement = {},
  ): Promise<Outcome<DeploymentSpec, Problem>> {
    const stale = hasSecrets(spec.template) && (await this.#ports.secretKeys.refresh());
    if (stale) return refused(stale);
    const needsCurrent = omitsContent(spec) || (this.#ports.seal.isRotated && hasSecrets(spec.template));
    const found = needsCurrent || confinement.isConfined === true ? await this.inspect(spec) : undefined;
    if (found?.ok === false && found.error.code === "no-steward") return found;
    const view = found?.ok === true ? found.value : undefined;
    const held = view?.spec;
    const denial =
      declarationProblem(confinement, spec, held) ??
      (confinement.isConfined && found?.ok === true ? editorChangeProblem(found.value) : undefined) ??
      (await this.#admission.plan(spec, confinement));
    if (denial !== undefined) return refused(denial);
    const copied = await this.#ports.withInitialConfigs(this, spec);
    const seal = reusingCiphertexts(this.#ports.seal, spec, view);
    const sealed = copied.ok ? sealedSpec(spec, held, seal, confinement) : copied;
    if (!sealed.ok || confinement.isConfined !== true) return sealed;
    const lateDenial = specProblem(withStoredReach(this.#ports.discovery, sealed.value, view));
    return lateDenial === undefined ? sealed : refused(lateDenial);
  }

  async dryRun(declared: DeploymentSpec, caller: Confinement = {}): ReturnType<DeploymentsApi["dryRun"]> {
    const sealed = await this.sealed(declared, caller);
    if (!sealed.ok) return sealed;
    const spec = await withNodeCount(this.#ports, declared);
    const found = await this.inspect(spec);
    const view = found.ok ? found.value : undefined;
    const exposed = withAdmittedExposure(spec, view?.spec, this.#ports.discovery);
    if (!exposed.ok) return exposed;
    const stored = withStoredReach(this.#ports.discovery, sealed.value, view);
    const problem =
      this.#acceptanceProblem(spec) ??
      unlistedPortProblem(stored) ??
      (view && (await predictOpeningProblem(this.#ports.clock, this, stored, view))) ??
      (found.ok || found.error.code === "not-found" ? splitProblem(spec, view) : undefined) ??
      (await this.#admission.check(spec, caller)) ??
      (await placementProblem(this.#ports, spec, found));
    return problem === undefined ? ok({}) : refused(problem);
  }

  async dryRunRollback(
    key: DeploymentKey,
    to: number,
    caller: Confinement = {},
  ): ReturnType<DeploymentsApi["dryRun"]> {
    const view = await this.inspect(key);
    if (!view.ok) return view;
    const problem =
      rollbackProblem(view.value, to, caller) ?? (await this.#admission.planRollback(key, to, caller));
    return problem === undefined ? ok({}) : refused(problem);
  }

  /**
   * Like `#currentSpecOf`, for a write that depends on the current spec. If this node has no state of the
   * cohort, waits for the leader, and fails if none responds.
   */
  async #declaredIn(record: CohortRecord): Promise<Outcome<CurrentDeployment, Problem>> {
    const state = this.#ports.cohortMembers.get(record.group)?.state;
    if (state !== undefined) return ok(state);
    const response = await this.#reads.awaitLeader(record);
    return response.ok
      ? response
      : refused(await noLeader(this.#ports, record, response.error.tried, response.error));
  }

  /** Returns the current spec from this node's cohort member, or else from the leader. */
  async #currentSpecOf(record: CohortRecord): Promise<CurrentDeployment | undefined> {
    return (
      this.#ports.cohortMembers.get(record.group)?.state ??
      (await this.#reads.fromLeader(record, "deployment"))
    );
  }

  async tags(
    references: readonly string[],
    owner?: DeploymentKey,
  ): Promise<Outcome<readonly ResolvedTag[], Problem>> {
    const view = owner && (await this.inspect(owner));
    return resolveTags(
      this.#ports,
      references,
      view?.ok === true ? pullAccessOf(view.value.spec, this.#ports.seal) : undefined,
    );
  }

  restart(key: DeploymentKey, options: VersionOptions): Promise<Written> {
    return this.#withLiveRecord(key, options, async (record, timed) => {
      const held = await this.#declaredIn(record);
      if (!held.ok) return held;
      const pins = await nextPins(this.#ports, undefined, held.value, options);
      options.describe?.(formatUpdate(held.value, held.value.spec, pins.pins));
      const write = () => this.#change(record, timed, { kind: "restart", ...pins });
      return this.#admission.passRestart(held.value.spec, options, write);
    });
  }

  restore(saved: SavedDeployment): Promise<Written | undefined> {
    const deployment = deploymentIdOf(saved.spec.namespace, saved.spec.name);
    return this.#bootstraps.run(deployment, () => restoreDeployment(this.#ports, saved));
  }

  async recover(
    key: DeploymentKey,
    mayRunTwice: boolean,
    { isConfined, isGivenUp }: Confinement & WaitingClient = {},
  ): Promise<Written> {
    const living = await liveRecord(this.#ports, key);
    if (!living.ok) return living;
    const record = living.value;
    if (isConfined === true) {
      const spec = (await this.#currentSpecOf(record))?.spec ?? record.declaration?.spec;
      const denial = spec === undefined ? unknownReachProblem(deploymentName(key)) : specProblem(spec);
      if (denial !== undefined) return refused(denial);
    }
    return this.#bootstraps.run(record.deployment, async () => {
      await checkClient({ isGivenUp });
      return this.#ports.recover(record, mayRunTwice);
    });
  }

  scale(key: DeploymentKey, replicas: number, options: WriteOptions): Promise<Written> {
    const change = { kind: "scale", replicas } as const;
    return this.change(key, options, change, change);
  }

  async steer(key: DeploymentKey, change: RolloutChange, options: WriteOptions): Promise<Written> {
    if (change.kind === "replace-replica") {
      const { kind, promise, respectsBudget } = change;
      const problem =
        respectsBudget && (await reserveStop(this, key, (one) => one.promise === promise, options));
      return problem ? refused(problem) : this.change(key, options, { kind, promise });
    }
    if (change.kind !== "undo") return this.change(key, options, change);
    const found = await this.inspect(key);
    if (found.ok) options.describe?.(formatRollback(found.value, change.to));
    const problem = found.ok ? awaitedDataProblem(found.value) : undefined;
    return problem === undefined ? this.change(key, options, change, change) : refused(problem);
  }

  async runs(key: DeploymentKey, options?: ReadOptions): Promise<Outcome<RunsView, Problem>> {
    const living = await liveRecord(this.#ports, key);
    return living.ok
      ? runsOf(this.#ports, living.value, await this.#reads.read(living.value), options)
      : living;
  }

  steerRun(key: DeploymentKey, change: RunChange, options: WriteOptions): Promise<Written> {
    return this.change(key, options, change, change.kind === "begin-run" ? { kind: "run" } : undefined);
  }

  /** Deletes a deployment. If a deletion is already in progress, the cohort reports that nothing changed. */
  delete(key: DeploymentKey, options: WriteOptions): Promise<Written> {
    return this.#withDeadline(key, options, (timed) => this.#delete(key, timed));
  }

  async #delete(key: DeploymentKey, options: WithDeadline): Promise<Written> {
    const lookedUp = await lookUp(this.#ports, deploymentIdOf(key.namespace, key.name));
    const { record } = lookedUp;
    if (record && (await isLost(this.#ports, record))) {
      const problem = await holderProblem(this, key, { kind: "delete" });
      return problem === undefined ? deleteLost(this.#ports, record, options) : refused(problem);
    }
    const exists =
      record !== undefined &&
      (!record.deleted || (await this.#reads.readDeleted(record))?.status === "deleting");
    return exists
      ? this.#change(record, options, { kind: "delete" })
      : refused(await confirmedAbsence(this.#ports, key, lookedUp));
  }

  forgetData(
    key: DeploymentKey,
    node: string,
    options: ForgetDataOptions,
  ): Promise<Outcome<AbandonedView, Problem>> {
    return this.dataAbandonment.forgetData(key, node, options);
  }

  verifyCopies(key: DeploymentKey, replica: number | undefined, options: WriteOptions) {
    return verifyCopies({ ...this.#ports, deployments: this }, key, replica, options);
  }

  keepCopy(key: DeploymentKey, request: KeepCopyRequest, options: WriteOptions) {
    return keepCopy({ ...this.#ports, deployments: this }, key, request, options);
  }

  /** Sends a change to an existing deployment. Admission and quotas check only `toAdmit`, if it is given. */
  change(
    key: DeploymentKey,
    options: WriteOptions,
    change: UserChange,
    toAdmit?: AdmittedChange,
  ): Promise<Written> {
    return this.#withLiveRecord(key, options, (record, timed) => {
      const write = () => this.#change(record, timed, change);
      return toAdmit === undefined ? write() : this.#admission.pass(key, toAdmit, options, write);
    });
  }

  giveUpNode(node: NodeId, options: WriteOptions): ReturnType<DataAbandonment["giveUpNode"]> {
    return this.dataAbandonment.giveUpNode(node, options);
  }

  list(namespace: string | undefined, options?: ListOptions): Promise<readonly ListedDeployment[]> {
    return listDeployments(this.#ports, namespace, (record) => this.#reads.read(record), options);
  }

  /** Like `list`, for a request that acts on the result. Waits for each leader as long as a write does. */
  listAwaitingLeaders(namespace: string): Promise<readonly ListedDeployment[]> {
    return listDeployments(this.#ports, namespace, (record) => this.#reads.readAwaitingLeader(record));
  }

  async find(key: DeploymentKey): Promise<Outcome<ListedDeployment, Problem>> {
    const lookedUp = await lookUp(this.#ports, deploymentIdOf(key.namespace, key.name));
    const { record } = lookedUp;
    if (record === undefined) return refused(absenceProblem(this.#ports, key, lookedUp));
    const view = await (record.deleted ? this.#reads.readDeleted(record) : this.#reads.read(record));
    // A cohort member may still exist after the deletion has finished, but users must see the deployment as
    // gone.
    return view === undefined || view.status === "deleted" ? refused(notFound(key)) : ok(asDeclared(view));
  }

  async inspect(key: DeploymentKey): Promise<Outcome<DeploymentView, Problem>> {
    const found = await this.find(key);
    if (!found.ok) return found;
    return isKnown(found.value) ? ok(found.value) : refused(unknownProblem(key));
  }

  async cohort(key: DeploymentKey): Promise<Outcome<CohortView, Problem>> {
    const living = await liveRecord(this.#ports, key);
    return living.ok ? this.#reads.readCohort(living.value) : living;
  }

  readonly verifyEvents: DeploymentsApi["verifyEvents"] = (key, against) =>
    verifyEvents(this.#ports, key, against);

  async events(
    key: DeploymentKey,
    query: HistoryQuery,
  ): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem>> {
    const confirm = async (record: CohortRecord) =>
      (await this.#reads.fromLeader(record, "cohort"))?.freshness;
    const ports = { ...this.#ports, record: () => this.#liveRecordOf(key), confirm };
    const history = await openHistory(ports, query);
    if (history !== undefined) return history;
    return refused(absenceProblem(ports, key, await lookUp(ports, deploymentIdOf(key.namespace, key.name))));
  }

  async #liveRecordOf(key: DeploymentKey): Promise<CohortRecord | undefined> {
    const { record } = await lookUp(this.#ports, deploymentIdOf(key.namespace, key.name));
    return record === undefined || record.deleted ? undefined : record;
  }

  #withDeadline<Options extends WriteOptions>(
    key: DeploymentKey,
    options: Options,
    request: (options: WithDeadline<Options>) => Promise<Written>,
  ): Promise<Written> {
    return this.#ports.writes.run(deploymentName(key), options, async (timed) =>
      orFirstResponse(this.#ports, key, options.requestId, await request(timed)),
    );
  }

  #withLiveRecord(
    key: DeploymentKey,
    options: WriteOptions,
    write: (record: CohortRecord, options: WithDeadline) => Promise<Written>,
  ): Promise<Written> {
    return this.#withDeadline(key, options, async (timed) => {
      const live = await liveRecord(this.#ports, key);
      return live.ok ? write(live.value, timed) : live;
    });
  }

  async #change(record: CohortRecord, options: WithDeadline, input: UserChange): Promise<Written> {
    const problem = await holderProblem(this, record, input);
    if (problem !== undefined) return refused(problem);
    const { requestId, deadline, isConfined } = options;
    const change = isConfined === true ? { ...input, isConfined } : input;
    const request = { group: record.group, requestId, change, ...byField(options.by) };
    const response = await writeToLeader(this.#ports, record, deadline, (node, timeoutMs) =>
      requestChange(this.#ports.peers, node, request, timeoutMs),
    );
    if (response.ok) return response.value;
    return refused(await noLeader(this.#ports, record, response.error.tried, response.error));
  }
}
