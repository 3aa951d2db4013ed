/**
 * Undoes releases. An undo is recorded as a release before its first write. Its steps come from a comparison with
 * the current state, so repeating an interrupted undo finishes it.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import type { ApplicationKey, UndoPlan } from "../../model/deployment/release.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { named } from "../batch-writes.ts";
import type { Key } from "../declared.ts";
import { prepareClaimRecords, reconcileNamespaces } from "../resolved.ts";
import { changedObject, deploymentBefore, withSettings } from "./before.ts";
import { withCurrentOutcome } from "./history.ts";
import { undoneFields } from "./undo-fields.ts";
import { withMoreChanges, withRelease } from "./recorder.ts";
import {
  mergedFields,
  updateHistory,
  updateRelease,
  type ChangedDeployment,
  type Changes,
} from "./stored.ts";
import { prepareUndo, rangeOf, type Prepared, type UndoOptions } from "./undo-plan.ts";
import { restoredSpec, type Decision } from "./undo-steps.ts";
import type { DeploymentView } from "../../model/views.ts";
import { requireRole } from "../deployments/permission-check.ts";
import { waitUntilStopped } from "../deployments/writes.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { sleep } from "../../client/sleep.ts";
import { hostItemsOf, withHosts } from "../../model/ingress/claims.ts";
import { withRestrictionsOf } from "../../model/ingress/restrictions.ts";
import { propagationMs, untilServing, type HostMove } from "../deployments/host-moves.ts";
import { hostMovesOfUndo } from "./undo-hosts.ts";
import { checkUndo } from "./undo-check.ts";

const servingWaitMs = 60_000;

interface Step {
  readonly name: string;
  write(client: MusterClient, key: Key): Promise<unknown>;
}

export interface Undone {
  readonly plan: UndoPlan;
  /** The number of the release that records the undo. */
  readonly number: number;
  /** The undo is complete if there are none. */
  readonly refusals: readonly unknown[];
}

export async function planUndo(
  client: MusterClient,
  key: ApplicationKey,
  options: UndoOptions = {},
): Promise<UndoPlan> {
  // A viewer receives the history without the earlier states, and would get a wrong plan.
  await requireRole(client, "deployer", "an undo", key.namespace);
  const prepared = await prepareUndo(client, key, options);
  await checkUndo(client, prepared);
  return prepared.plan;
}

/** Resolves once the writes are accepted. A host name that moves delays the last writes. */
export async function undoRelease(
  client: MusterClient,
  key: ApplicationKey,
  options: UndoOptions = {},
): Promise<Undone> {
  const caller = await requireRole(client, "deployer", "an undo", key.namespace);
  const { namespace } = key;
  const prepared = await prepareUndo(client, key, options);
  const { plan, objects, deployments } = prepared;
  const write = await checkUndo(client, prepared);
  const moves = hostMovesOfUndo(prepared);
  const { early, late } = stepsOf(prepared, moves);
  const number = await record(client, prepared, { ...options, author: options.author ?? caller.name });
  const failures = new Map<Step, unknown>();
  const attempt = async (step: Step): Promise<void> => {
    const target = { namespace, name: step.name };
    failures.delete(step);
    await write(step.name, (writer) => step.write(writer, target)).catch((error: unknown) => {
      if (!(error instanceof ProblemError)) throw error;
      failures.set(step, named(target, error));
    });
  };
  const isKubernetes =
    objects.length > 0 || deployments.some(({ view }) => view?.spec.template.document !== undefined);
  const recordClaims = await prepareClaimRecords(client, isKubernetes ? [namespace] : []);
  for (const step of early) await attempt(step);
  if (failures.size === 0 && moves.length > 0) await moveHosts(client, moves, attempt);
  for (const step of late) await attempt(step);
  // A later step may have freed a port or a part of the quota.
  if (failures.size > 0) await waitForStops(client, deployments);
  for (const step of [...early, ...late].filter((one) => failures.has(one))) await attempt(step);
  await recordClaims();
  const refusals = [
    ...failures.values(),
    ...(await reconcileNamespaces(client, isKubernetes ? [namespace] : [])),
  ];
  const stuck = plan.kept.find(({ isBlocked }) => isBlocked);
  const fields = await undoneFields(client, prepared);
  await updateRelease(client, { ...key, number }, (release) => ({
    deployments: release.deployments.map((one) => ({
      ...one,
      fields: mergedFields([one, { fields: fields.get(one.name) }]),
    })),
    ...(refusals.length === 0 && {
      outcome: stuck === undefined ? "in-progress" : "failed",
      cause: stuck && `${stuck.name} was not undone`,
    }),
  })).catch((error: unknown) => {
    // The refusals matter more than the names of the fields.
    if (refusals.length === 0) throw error;
  });
  return { plan, number, refusals };
}

async function record(
  client: MusterClient,
  { plan, deployments, objects }: Prepared,
  { author, cause }: UndoOptions,
): Promise<number> {
  const hasStep = ({ decision }: { readonly decision: Decision }): boolean => decision.text !== undefined;
  const changes: Changes = {
    deployments: deployments.filter(hasStep).map(({ name, before, view, decision }) => ({
      name,
      // With the expected version, the history shows when GitOps or another request has replaced the undo.
      templateHash: decision.version === undefined ? undefined : before?.templateHash,
      ...(view === undefined && { isCreated: true }),
      before: view && deploymentBefore(view, restoredSpec(view.spec, decision)),
    })),
    objects: objects.filter(hasStep).map(({ name, before, current }) => ({
      ...changedObject(name, current, before?.fields),
      ...(before === undefined && { isPruned: true }),
    })),
  };
  const recorded = await updateHistory(client, plan, async (stored) => {
    rangeOf(plan, stored, plan);
    if (stored.at(-1)?.undoTo === plan.to) return withMoreChanges(stored, changes);
    const history = (await withCurrentOutcome(client, plan, stored)).map((one) =>
      cause !== undefined && one.number === plan.from
        ? ({ ...one, outcome: "failed", cause: one.cause ?? cause } as const)
        : one,
    );
    const commit = history.find(({ number }) => number === plan.to)?.commit;
    return withRelease(history, { ...changes, author, commit, undoTo: plan.to });
  });
  return recorded.at(-1)?.number ?? 0;
}

/**
 * Held updates go first, so that none starts during the undo. New deployments then free their ports. The `late`
 * steps change the deployments that must first hand over a host name.
 */
function stepsOf({ deployments, objects }: Prepared, moves: readonly HostMove[]) {
  const early: Step[] = [];
  const late: Step[] = [];
  let steps = early;
  const add = (name: string, write: Step["write"]): void => void steps.push({ name, write });
  for (const { name, view } of deployments)
    if (view?.heldUpdate !== undefined) add(name, (client) => declare(client, view, {}));
  for (const { name, before, current, decision } of objects) {
    if (decision.text === undefined) continue;
    const { content, fields: _fields, ...rest } = before ?? {};
    const condition = { ifMatch: current?.etag, createOnly: current === undefined };
    add(name, ({ documents }, key) =>
      content === undefined
        ? documents.delete(key, condition)
        : documents.put({ ...key, content, ...omitUndefined(rest) }, condition),
    );
  }
  const inOrder = deployments.toSorted((a, b) => Number(endsStopped(b)) - Number(endsStopped(a)));
  for (const { name, before, view, decision } of inOrder) {
    const { text, version } = decision;
    if (text === undefined) continue;
    const move = moves.find(({ from }) => from.name === name);
    if (move !== undefined && !endsStopped({ before }))
      early.push({ name, write: (client) => declareHosts(client, move.interim) });
    else if (view !== undefined && version !== undefined) {
      // The earlier version may rely on restrictions that have been removed since.
      const guarded = withRestrictionsOf(view.spec, restoredSpec(view.spec, decision));
      if (guarded !== view.spec) early.push({ name, write: (client) => declareHosts(client, guarded) });
    }
    steps = move === undefined ? early : late;
    // The version of a stopped deployment may never have worked, so no replica may start with it.
    if (version !== undefined && endsStopped({ before })) add(name, (client, key) => client.scale(key, 0));
    if (version !== undefined) add(name, (client, key) => client.steer(key, { kind: "undo", to: version }));
    if (view === undefined && before?.pruned !== undefined) {
      const { pruned, settings, pins } = before;
      const { template = pruned } = decision;
      // `after` may name the migration that has failed. The next step restores that field.
      add(name, async (client, key) => {
        // A renamed database must not write to its volume beside its successor.
        await waitForStops(client, deployments);
        await client.declare(withSettings({ ...key, replicas: 0, template }, { ...settings, after: null }), {
          createOnly: true,
          pins,
        });
      });
    }
    add(name, async (client, key) => {
      if (view?.spec.replicas === 0 && !endsStopped({ before })) await waitForStops(client, deployments);
      await declare(client, await client.inspect(key), decision);
    });
  }
  return { early, late };
}

/** Follows the order of `HostMoves`, but continues if an earlier owner does not become ready. */
async function moveHosts(
  client: MusterClient,
  moves: readonly HostMove[],
  attempt: (step: Step) => Promise<void>,
): Promise<void> {
  const deadlineMs = performance.now() + servingWaitMs;
  for (const move of moves)
    for (const owner of move.to) await untilServing(client, move, owner, deadlineMs).catch(ignoreRefusal);
  await sleep(propagationMs);
  for (const { from } of moves)
    await attempt({ name: from.name, write: (writer) => declareHosts(writer, from) });
  await sleep(propagationMs);
}

/** Declares only the host names of `spec`. A refusal is left to the deployment's last step. */
async function declareHosts(client: MusterClient, spec: DeploymentSpec): Promise<void> {
  const settings = { programs: withHosts(spec, hostItemsOf(spec)).programs };
  await client
    .inspect(spec)
    .then((view) => declare(client, view, { restored: { settings } }))
    .catch(ignoreRefusal);
}

function endsStopped({ before }: Pick<ChangedDeployment, "before">): boolean {
  return before === undefined || before.settings["replicas"] === 0;
}

/** Waits until the deployments that the undo has stopped have no replicas. */
async function waitForStops(client: MusterClient, deployments: Prepared["deployments"]): Promise<void> {
  for (const old of deployments.filter(endsStopped).flatMap(({ view }) => view ?? []))
    await waitUntilStopped(client, old, "repeat the undo");
}

/** Declaring the running template also discards a held update, and clears the report of a failed one. */
function declare(client: MusterClient, view: DeploymentView, decision: Decision): Promise<unknown> {
  return client.declare(restoredSpec(view.spec, decision), {
    createOnly: false,
    basis: view,
    pins: view.pins ?? [],
  });
}
