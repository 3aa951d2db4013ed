/** Reads and writes single objects, for the API server. */
import { isCause } from "../../model/causes/parse.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { Leases } from "./leases.ts";
import { defined } from "../../model/assert.ts";
import { unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { ignoreRefusal, hasCode, ProblemError, hasUnknownOutcome } from "../../model/problems/problem.ts";
import { keyOf, type Diagnostic, type ObjectKey } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { planChanges, type DocumentChange, type PlannedChanges } from "./changes.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { NamespaceQueue } from "./namespace-queue.ts";
import { isConcurrentWrite, writeDeployment } from "./reconcile.ts";
import { documentKeyOf, objectInDeployment, objectInDocument, revisionOf } from "./records.ts";
import {
  findDeployment,
  isHelmRelease,
  NamespaceSnapshot,
  readChangeContext,
  readNamespace,
  type ChangeContext,
} from "./snapshot.ts";
import {
  InvalidObject,
  type ObjectRecord,
  type ObjectStore,
  type ObjectWrite,
  type StoredObject,
  type WriteOptions,
} from "./stored-object.ts";
import { demandOf } from "../../model/quota/quota.ts";
import { keepNewest } from "../../model/keep-newest.ts";
import { dryRunChanges, checkRemoval } from "./dry-run.ts";
import { isRestricting, writeRestrictions } from "./restrictions.ts";
import { isOperatorOnly } from "./operator-workloads.ts";
import { isReplaceable, ownedJobs } from "./job-settings.ts";
import { Binder } from "../claims/bind.ts";
import { claimKind } from "../claims/binding.ts";
import { ClaimDeletion, deleteScaledClaims, isDeleted } from "../claims/deletion.ts";
import { changedHolders, writeHolders } from "../claims/holders.ts";
import { recordRetention } from "../claims/retention.ts";
import { objectsOf } from "../claims/stored-claims.ts";
import { deletesClaims, storeTemplateClaims } from "../claims/template-claims.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { checkFinalizers } from "../finalizers.ts";

/** A write is retried for this long, which outlasts a recovery after quorum loss with default settings. */
const retryMsMax = 20_000;
/** A new workload waits this long for the replicas of a deleted one with its name to stop. */
const deletionWaitMs = 50_000;

type DeleteOptions = NonNullable<Parameters<ObjectStore["delete"]>[1]>;

export function openObjectStore(client: MusterClient, log: (line: string) => void): ObjectStore {
  return new FleetObjectStore(client, log);
}

/** The number of recently used namespaces whose queue stays although it has nothing to do. */
export const idleQueuesMax = 256;

class FleetObjectStore implements ObjectStore {
  readonly #client: MusterClient;
  readonly #log: (line: string) => void;
  readonly #leases: Leases;
  readonly #queues = new Map<string, NamespaceQueue>();

  constructor(client: MusterClient, log: (line: string) => void) {
    this.#client = client;
    this.#log = log;
    this.#leases = new Leases(client);
  }

  async get(key: ObjectKey): Promise<StoredObject | undefined> {
    if (key.kind === "Lease") return this.#leases.get(key);
    return (await this.#readOne(key)).get(key);
  }

  async write(
    key: ObjectKey,
    update: (current: StoredObject | undefined, isReplaceable?: boolean) => ObjectRecord,
    { dryRun = false, ...options }: WriteOptions = {},
  ): Promise<ObjectWrite> {
    if (key.kind === "Lease") return this.#leases.write(key, update, { dryRun });
    if (isWorkload(key) && !dryRun) await this.#awaitDeletion(key);
    let restricting: readonly DeploymentChange[] = [];
    const written = await this.#attempt(key, options, async (read, queue) => {
      const snapshot = dryRun ? read : await this.#updateClaims(key, read, queue);
      const current = snapshot.get(key);
      const { isReleasePending, createdWorkloads } = queue;
      const record = update(current, current && isReleasePending && isReplaceable(current.object, snapshot));
      const context = {
        ...(await readChangeContext(this.#client, [record.object])),
        isReleasePending,
        createdWorkloads,
      };
      const bindings = await new Binder(this.#client, context).bind(snapshot, [record.object]);
      const planned = planChanges(snapshot, { put: [record], remove: [] }, { ...context, bindings });
      await this.#check(planned, snapshot, context);
      const [document] = isWorkload(key) ? [] : planned.documents;
      const workload = planned.deployments.find((one) => isWorkload(key) && one.key.name === key.name);
      if (!dryRun) {
        options.signal?.throwIfAborted();
        if (isHelmRelease(key))
          queue.isReleasePending = record.object.metadata.labels?.["status"]?.startsWith("pending") === true;
        else queue.markDirty();
        // The release's Jobs may expire from now on.
        if (isReleasePending && !queue.isReleasePending) queue.requestRepair();
        for (const one of planned.documents) await this.#put(one, snapshot);
        if (workload !== undefined) {
          await new ClaimDeletion(this.#client, snapshot, context).recordData(key.name, workload.spec);
          await writeHolders(this.#client, snapshot, planned);
          await writeDeployment(this.#client, workload);
          await deleteScaledClaims(this.#client, workload);
          snapshot.isOutdated = true;
          queue.writtenWorkloads.add(key.name);
        }
        restricting = planned.deployments.filter((one) => one !== workload && isRestricting(one));
        snapshot.isOutdated ||= restricting.length > 0;
        const others = planned.deployments.filter((one) => !restricting.includes(one));
        if (key.kind === "ConfigMap" || key.kind === "Secret")
          await this.#updateStarting(others, snapshot, queue);
        if (context.isOperator) await this.#updateOperatorOnly(others, snapshot);
      }
      const stored = document
        ? objectInDocument(document.spec)
        : workload && objectInDeployment(workload.spec);
      if (!dryRun && stored?.isHeld && workload?.before === undefined)
        createdWorkloads.set(key.name, stored.object);
      const { diagnostics } = planned;
      return { stored: defined(stored, "the written object"), isCreated: current === undefined, diagnostics };
    });
    // The object is stored, so an error must not repeat its write.
    const queue = this.#queueOf(documentKeyOf(key).namespace);
    if (restricting.length > 0) await queue.run(() => writeRestrictions(this.#client, key, restricting));
    return written;
  }

  delete(key: ObjectKey, options: DeleteOptions = {}): Promise<ObjectWrite | undefined> {
    if (key.kind === "Lease") return this.#leases.delete(key, options);
    return this.#attempt(key, options, async (read, queue) => {
      const isNamespace = key.kind === "Namespace";
      const snapshot = isNamespace ? await readNamespace(this.#client, key.name) : read;
      const context = await readChangeContext(this.#client, []);
      if (options.dryRun !== true && (isNamespace || hasClaims(key)))
        await storeTemplateClaims(this.#client, snapshot, context);
      const stored = snapshot.get(key) ?? (isNamespace ? implicitNamespace(snapshot) : undefined);
      if (stored === undefined) return undefined;
      options.check?.(stored);
      const remove = isNamespace ? contentsOf(snapshot) : [...ownedJobs(stored.object, snapshot), key];
      for (const one of remove) checkFinalizers(snapshot.get(one)?.object);
      const planned = planChanges(snapshot, { put: [], remove }, context);
      await checkRemoval(this.#client, remove, { snapshot, context });
      if (options.dryRun !== true) {
        options.signal?.throwIfAborted();
        if (!isHelmRelease(key)) queue.markDirty();
        if (isNamespace) queue.snapshot = undefined;
        for (const one of remove) await this.#remove(one, snapshot, context);
        // A namespace can be deleted without a majority. Its Leases then stay.
        const leases = isNamespace ? await this.#leases.list(key.name).catch(ignoreRefusal) : undefined;
        for (const lease of leases ?? []) await this.#leases.deleteDeclared(lease);
        if (context.isOperator) await this.#updateOperatorOnly(planned.deployments, snapshot);
      }
      const finishes =
        options.dryRun !== true &&
        (isNamespace || key.kind === claimKind) &&
        objectsOf(snapshot).some(isDeleted);
      if (finishes) await queue.reconcilePending();
      const warnings: readonly Diagnostic[] = [
        ...planned.diagnostics.filter(
          ({ severity, object }) => severity !== "note" && object.kind !== claimKind,
        ),
        ...(finishes ? queue.claimObstacles : []).map((message) => ({
          severity: "warning" as const,
          object: key,
          path: [],
          message,
        })),
      ];
      return {
        stored,
        isCreated: false,
        diagnostics: [...warnings, ...(isNamespace ? leftoverNotes(snapshot) : [])],
      };
    });
  }

  visit(namespace: string): void {
    if (this.#queues.has(namespace)) return;
    const queue = this.#queueOf(namespace);
    void queue.run(async () => queue.requestRepair());
  }

  async flush(namespace: string, { force } = { force: false }): Promise<void> {
    if (force) this.#queueOf(namespace).requestRepair();
    await this.#queues.get(namespace)?.flush();
  }

  async close(): Promise<void> {
    const results = await Promise.allSettled(this.#queues.values().map((queue) => queue.close()));
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  #queueOf(namespace: string): NamespaceQueue {
    const queue = this.#queues.get(namespace) ?? new NamespaceQueue(this.#client, namespace, this.#log);
    this.#queues.delete(namespace);
    keepNewest(this.#queues, idleQueuesMax, (other) => this.#queues.get(other)?.isIdle !== true);
    this.#queues.set(namespace, queue);
    return queue;
  }

  /** Runs a read-modify-write in the namespace's queue, and again after a concurrent write or a failover. */
  #attempt<Result>(
    key: ObjectKey,
    { isCumulative = false }: WriteOptions,
    change: (snapshot: NamespaceSnapshot, queue: NamespaceQueue) => Promise<Result>,
  ): Promise<Result> {
    const queue = this.#queueOf(documentKeyOf(key).namespace);
    return queue.run(async () => {
      const untilMs = performance.now() + retryMsMax;
      /** A later refusal, such as AlreadyExists, may be the effect of the attempt that failed with this error. */
      let doubt: unknown;
      for (let attempt = 1; ; attempt++) {
        try {
          return await change(await this.#readFor(key, queue), queue);
        } catch (error) {
          queue.snapshot = undefined;
          if (hasUnknownOutcome(error)) doubt = error;
          if (doubt !== undefined && isCumulative) throw doubt;
          // The pending reconciliation may release the port or the quota that this write needs.
          const mayBeReleased = error instanceof InvalidObject || hasCode(error, "unplaceable", "over-quota");
          if (attempt === 1 && mayBeReleased && (await queue.reconcilePending())) continue;
          const isTransient = isConcurrentWrite(error) || hasCode(error, "no-steward", "no-quorum");
          if (isCause(errorMessage(error), "in-minority")) throw doubt ?? error;
          if (!isTransient || performance.now() > untilMs) throw doubt ?? error;
          await Bun.sleep(50 * attempt);
        }
      }
    });
  }

  /**
   * Reads what a write needs. A workload needs the current namespace, because its spec takes effect at once. For
   * any other object, the namespace serves only as a check, so consecutive writes share one read.
   */
  async #readFor(key: ObjectKey, queue: NamespaceQueue): Promise<NamespaceSnapshot> {
    if (key.namespace === undefined || isHelmRelease(key)) return this.#readOne(key);
    const previous = queue.snapshot;
    if (previous === undefined || previous.isOutdated || isWorkload(key))
      queue.snapshot = await readNamespace(this.#client, key.namespace, {
        skipsHelmReleases: true,
        previous,
      });
    return this.#readOne(key, queue.snapshot);
  }

  /** Stores the claims that a write may change, and finishes the deletions that it may depend on. */
  async #updateClaims(
    key: ObjectKey,
    snapshot: NamespaceSnapshot,
    queue: NamespaceQueue,
  ): Promise<NamespaceSnapshot> {
    if (!hasClaims(key)) return snapshot;
    await storeTemplateClaims(this.#client, snapshot, await readChangeContext(this.#client, []));
    if (!objectsOf(snapshot).some(isDeleted)) return snapshot;
    queue.requestRepair();
    await queue.reconcilePending();
    return this.#readFor(key, queue);
  }

  async #readOne(
    key: ObjectKey,
    snapshot = new NamespaceSnapshot(documentKeyOf(key).namespace),
  ): Promise<NamespaceSnapshot> {
    const { namespace, name } = documentKeyOf(key);
    if (!isWorkload(key)) snapshot.setDocument(name, await this.#client.documents.get({ namespace, name }));
    else snapshot.setDeployment(key.name, await findDeployment(this.#client, { namespace, name: key.name }));
    return snapshot;
  }

  async #check(planned: PlannedChanges, snapshot: NamespaceSnapshot, context: ChangeContext): Promise<void> {
    const { diagnostics, deployments } = planned;
    const errors = diagnostics.filter(({ severity }) => severity === "error");
    if (errors.length > 0) throw new InvalidObject(errors);
    const checked = await dryRunChanges(this.#client, deployments, { snapshot, context });
    for (const { refusal } of checked) if (refusal !== undefined) throw refusal;
    const holders = changedHolders(snapshot, planned);
    for (const spec of holders) await this.#client.dryRun(spec);
    const declared = [...holders, ...checked.map(({ spec }) => spec)].map((spec) => demandOf(spec));
    if (declared.length > 0) await this.#client.planQuota(snapshot.namespace, { declared, deleted: [] });
  }

  /** The later reconciliation cannot tell that an operator has changed which workloads these deployments admit. */
  async #updateOperatorOnly(all: readonly DeploymentChange[], snapshot: NamespaceSnapshot): Promise<void> {
    for (const change of all.filter((one) => isOperatorOnly(one) && !one.isWritten)) {
      // A new template waits for the reconciliation, so that a Helm upgrade causes one update.
      const [before, after] = [change.before ?? change, change].map(({ spec }) => ({
        ...spec,
        template: undefined,
      }));
      if (Bun.deepEquals(before, after)) continue;
      snapshot.isOutdated = true;
      // The object is stored, so its write must not be repeated. The reconciliation reports a lasting error.
      await writeDeployment(this.#client, change).catch(ignoreRefusal);
    }
  }

  /** Updates a workload that preceded its Secret in one apply at once, because its new pods are about to start. */
  async #updateStarting(
    deployments: readonly DeploymentChange[],
    snapshot: NamespaceSnapshot,
    queue: NamespaceQueue,
  ): Promise<void> {
    for (const change of deployments.filter(({ key }) => queue.writtenWorkloads.has(key.name))) {
      const { template } = change.before?.spec ?? {};
      // A workload that waits for its objects starts only when the apply has ended.
      if (template === undefined || template.missing !== undefined) continue;
      if (templateHashOf(template) !== templateHashOf(change.spec.template)) continue;
      snapshot.isOutdated = true;
      await writeDeployment(this.#client, change).catch(ignoreRefusal);
    }
  }

  async #put({ spec, before }: DocumentChange, snapshot: NamespaceSnapshot): Promise<void> {
    if (before?.content === spec.content) return this.#client.documents.confirm(before);
    const { etag } = await this.#client.documents.put(
      spec,
      before ? { ifMatch: before.etag } : { createOnly: true },
    );
    snapshot.setDocument(spec.name, { ...spec, etag });
  }

  async #remove(key: ObjectKey, snapshot: NamespaceSnapshot, context: ChangeContext): Promise<void> {
    const [claims, object] = [new ClaimDeletion(this.#client, snapshot, context), snapshot.get(key)?.object];
    if (object?.kind === claimKind) return claims.mark(object);
    if (object?.["reclaimPolicy"] === "Retain") await this.#recordRetention(context);
    const { namespace, name } = documentKeyOf(key);
    if (isWorkload(key)) {
      await claims.recordData(key.name);
      await this.#client.delete({ namespace, name: key.name });
      snapshot.setDeployment(key.name, undefined);
      this.#queueOf(namespace).createdWorkloads.delete(key.name);
      if (deletesClaims(object, "whenDeleted")) await claims.markMembers(object);
    } else {
      const ifMatch = defined(snapshot.documents.get(name), "the object's document").etag;
      await this.#client.documents.delete({ namespace, name }, { ifMatch });
      snapshot.setDocument(name, undefined);
    }
  }

  /** Covers the claims that no operator has reconciled since their StorageClass was created. */
  async #recordRetention(context: ChangeContext): Promise<void> {
    for (const { name } of await this.#client.namespaces()) {
      const snapshot = await readNamespace(this.#client, name, { kinds: [claimKind] });
      await storeTemplateClaims(this.#client, snapshot, context);
      await recordRetention(this.#client, snapshot, context);
    }
  }

  async #awaitDeletion({ namespace = "", name }: ObjectKey): Promise<void> {
    for (
      const untilMs = performance.now() + deletionWaitMs;
      performance.now() < untilMs;
      await Bun.sleep(200)
    ) {
      // The write reports any error.
      const found = await this.#client.find({ namespace, name }).catch(() => undefined);
      if (found?.status !== "deleting") return;
    }
  }
}

function hasClaims({ kind }: ObjectKey): boolean {
  return kind === claimKind || kind === "StatefulSet";
}

/** Returns the object of a namespace that exists only through its contents. */
function implicitNamespace({ namespace, objects }: NamespaceSnapshot): StoredObject | undefined {
  const object = { apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } };
  return objects.length === 0 ? undefined : { object, revision: revisionOf(object) };
}

/** Returns the objects that a namespace's deletion removes: first the workloads, and last the Namespace. */
function contentsOf({ namespace, objects, unknown }: NamespaceSnapshot): readonly ObjectKey[] {
  if (namespace === "default" || namespace === "muster")
    throw new ProblemError({ code: "forbidden", message: `the namespace ${namespace} cannot be deleted` });
  for (const name of unknown) throw new ProblemError(unknownProblem({ namespace, name }));
  const rank = (key: ObjectKey): number => (isWorkload(key) ? 0 : key.kind === "Namespace" ? 2 : 1);
  return objects.map(({ object }) => keyOf(object)).toSorted((a, b) => rank(a) - rank(b));
}

function leftoverNotes({ namespace, deployments }: NamespaceSnapshot): readonly Diagnostic[] {
  const names = [...deployments.values()]
    .filter(({ spec }) => !objectInDeployment(spec) && spec.holder === undefined)
    .map(({ name }) => name);
  const message = `the deployments without a Kubernetes object stay (${names.join(", ")}); muster delete removes them`;
  const object = { kind: "Namespace", name: namespace };
  return names.length === 0 ? [] : [{ severity: "warning", object, path: [], message }];
}
