/** Reads the state of an application and plans an undo, without changing anything. */
import type { MusterClient } from "../../client/muster-client.ts";
import { unknownProblem } from "../../model/deployment/listed-deployment.ts";
import type { ApplicationKey, UndoPlan } from "../../model/deployment/release.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { activeView } from "./progress.ts";
import { combined, defaultTarget, readHistory, type History } from "./stored.ts";
import { blocked, decideDeployment, decideObject, restoredSpec } from "./undo-steps.ts";
import { releaseCommand } from "../../format/releases.ts";
import { recreatedSpec, withPresentVolumes, type Decided } from "./undo-volumes.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { writeSameVolume } from "../deployments/handover.ts";
import { otherDataProblem } from "../../model/storage/other-data.ts";
import { keepingNewerData } from "./undo-data.ts";
import { keepingRestrictingObjects, keepingRestrictions } from "./undo-restrictions.ts";
import { formatName } from "../../format/volume-names.ts";

export interface UndoOptions {
  /** The release to return to. 0 stops a first installation. */
  readonly to?: number | undefined;
  /**
   * No user has asked for this undo, so it starts no earlier image on newer data. It also goes further back if `to`
   * could not start, because a return to it would leave the undone replicas running.
   */
  readonly isAutomatic?: boolean;
  /** The undo fails with `changed` if another release has followed this one. */
  readonly from?: number | undefined;
  readonly author?: string | undefined;
  /** Marks the undone release as failed, unless it has already failed. Viewers can read the text. */
  readonly cause?: string | undefined;
}

export type Prepared = Awaited<ReturnType<typeof prepareUndo>>;

export async function prepareUndo(
  client: MusterClient,
  { namespace, application }: ApplicationKey,
  options: UndoOptions,
) {
  const key = { namespace, application };
  const { history, document } = await readHistory(client, key);
  await client.documents.confirm(document);
  const { from, to } = rangeOf(key, history, options);
  const undone = history.filter(({ number }) => number > to);
  const changes = combined(undone);
  const views = await Promise.all(
    changes.deployments.map(({ name }) => activeView(client, { namespace, name })),
  );
  const existing = views.filter((view) => view !== undefined);
  const stale = existing.find(({ freshness }) => freshness.source !== "steward");
  if (stale !== undefined) throw new ProblemError(unknownProblem(stale, "the undo cannot be planned"));
  const decided = await Promise.all(
    changes.deployments.map(async (change, at) => {
      const view = views[at];
      const owner = view?.spec.application;
      const earlierOwner = change.before?.settings["application"] ?? undefined;
      if (owner !== undefined && owner !== application && owner !== earlierOwner)
        return { ...change, view: undefined, decision: blocked(`now belongs to the application ${owner}`) };
      const decision = decideDeployment(change, view, existing);
      const target = view?.rollout?.former.find(({ version }) => version === decision.version);
      if (view && target?.hasOtherData && !options.isAutomatic)
        throw new ProblemError(otherDataProblem(view, target.version));
      return { ...change, view, decision };
    }),
  );
  const guarded = keepingRestrictions(namespace, decided);
  const deployments = withoutOverlaps(
    namespace,
    await withPresentVolumes(
      client,
      namespace,
      options.isAutomatic ? keepingNewerData(namespace, guarded) : guarded,
    ),
  );
  const restorable = await Promise.all(
    changes.objects.map(async (change) => {
      const current = await client.documents.get({ namespace, name: change.name });
      await client.documents.confirm(current);
      return { ...change, current, decision: decideObject(change, current) };
    }),
  );
  const objects = await keepingRestrictingObjects(client, namespace, restorable);
  const all = [...deployments, ...objects];
  const held = deployments.filter(({ view }) => view?.heldUpdate !== undefined);
  const plan: UndoPlan = {
    ...key,
    from,
    to,
    steps: [
      ...held.map(({ name }) => ({ name, text: "discards its held update" })),
      ...all.flatMap(({ name, decision: { text } }) => (text === undefined ? [] : { name, text })),
    ],
    kept: all.flatMap(({ name, decision: { kept, isBlocked = false } }) =>
      kept === undefined ? [] : { name, text: kept, isBlocked },
    ),
  };
  return { plan, undone, deployments, objects };
}

/** While an earlier deployment cannot return, the new ones keep running, and no predecessor starts on their volumes. */
function withoutOverlaps(namespace: string, all: readonly Decided[]): readonly Decided[] {
  const stuck = all.find(({ before, decision }) => before !== undefined && decision.isBlocked === true);
  const decided = all.map((one) =>
    stuck !== undefined && one.before === undefined && one.decision.text !== undefined
      ? {
          ...one,
          decision: blocked(`is new but keeps running, because ${formatName(stuck.name)} cannot return`),
        }
      : one,
  );
  const staying = decided.flatMap(({ before, view, decision }) => {
    const isDueToStop = before === undefined || before.settings["replicas"] === 0;
    return isDueToStop && decision.isBlocked === true && view !== undefined && !isStopped(view.spec)
      ? view
      : [];
  });
  return decided.map((one) => {
    const { view, decision } = one;
    const spec =
      view && isStopped(view.spec) ? restoredSpec(view.spec, decision) : recreatedSpec(namespace, one);
    const writer =
      spec && !isStopped(spec) ? staying.find((other) => writeSameVolume(spec, other.spec)) : undefined;
    return writer === undefined
      ? one
      : { ...one, decision: blocked(`is not started, because ${writer.name} still writes to its volume`) };
  });
}

/** Returns the newest release and the target. Throws if the undo is not possible. */
export function rangeOf({ namespace, application }: ApplicationKey, history: History, options: UndoOptions) {
  const refuse = (code: "not-found" | "changed", text: string): never => {
    const next = `${releaseCommand("history", { namespace, application })} lists its releases`;
    throw new ProblemError({ code, message: `the application ${namespace}/${application} ${text}`, next });
  };
  const last = history.at(-1) ?? refuse("not-found", "has no recorded release");
  const { from = last.number, to: wanted = defaultTarget(history) } = options;
  const to = options.isAutomatic === true ? startableTarget(history, wanted) : wanted;
  if (history.some(({ number, undoTo }) => number > from && undoTo !== to))
    refuse("changed", `has a newer release than ${from}, so nothing was undone`);
  const stopsAll = to === 0 || history.some(({ number, undoTo }) => number === to && undoTo === 0);
  if (stopsAll && (options.to ?? last.undoTo) === undefined) refuse("not-found", "has no earlier release");
  if (history[0]?.number !== to + 1 && !history.slice(0, -1).some(({ number }) => number === to))
    refuse("not-found", to === last.number ? `is already at release ${to}` : `has no release ${to}`);
  return { from: last.number, to };
}

/** Skips the releases that could not start, unless that would undo further deployments or objects. */
function startableTarget(history: History, wanted: number): number {
  const namesOf = ({ deployments, objects }: History[number]): readonly string[] =>
    [...deployments, ...objects].map(({ name }) => name);
  const undone = new Set(history.filter(({ number }) => number > wanted).flatMap(namesOf));
  const target = history.findLast(
    (one) =>
      one.number <= wanted && !(one.cannotStart === true && namesOf(one).every((name) => undone.has(name))),
  );
  return target?.number ?? wanted;
}
