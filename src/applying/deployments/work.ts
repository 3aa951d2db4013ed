/** Builds the ordered steps that write and prune deployments. */
import { type DeploymentSpec, deploymentName } from "../../model/deployment/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { missingObjects, type Declared } from "../declared.ts";
import type { ApplyOptions, AreRunning, PendingChange, Work } from "../kind.ts";
import { handOver, handoverOf, blockedErrors } from "./handover.ts";
import { restrictAhead } from "./restrictions.ts";
import { HostMoves, hostMovesOf } from "./host-moves.ts";
import { withMountSources } from "./mount-sources.ts";
import { tagNotes } from "./moved-tags.ts";
import { survey, type Survey } from "./survey.ts";
import { pathsToCreate } from "./existing-specs.ts";
import { deletion, storedDespite } from "./writes.ts";
import type { DeclaredOrder } from "../../model/deployment/update-order.ts";
import { joined, nothingWritten, writeEach, type SeveralWrites } from "../batch-writes.ts";
import { OrderedWrites } from "./ordered-writes.ts";
import { asDeclared, changeOf, isOtherVersion, planFrom } from "./plan.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { composeDifferences } from "./notes/compose-differences.ts";
import { withDowntimeAdvice } from "./notes/downtime.ts";
import { editedFileNotes } from "./notes/edited-files.ts";
import type { DeploymentWrite } from "../changes.ts";
import { withoutConversionNotes, volumeSummary } from "../volumes/summary.ts";
import { deploymentBefore } from "../releases/before.ts";
import { distinctPins, type Pin } from "../../model/images/pin.ts";
import { dropReplacedRuns } from "./outdated-jobs.ts";
import { hasFailed } from "./sequence.ts";
import { activeView } from "../releases/progress.ts";

export async function workOfDeployments(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
): Promise<Work> {
  const found = await survey(client, declared, options);
  const { specs, left, there, quota, sequence, hosts, tagsOf, notesOf } = found;
  const facts = { specs, left, afterDeletions: quota.afterDeletions, isPruning: options.prune === true };
  const handover = await handoverOf(client, facts);
  const { successors, last } = handover;
  const moves = new HostMoves(
    client,
    hostMovesOf({
      ...hosts,
      specs: specs.filter((spec) => !successors.includes(spec) && !last.includes(spec)),
      pruned: facts.isPruning ? left.filter((view) => !handover.blockers.includes(view)) : [],
      shrinking: quota.first,
    }),
  );
  const composeNotesOf = await composeDifferences(client, declared, specs, found.views);
  const send =
    declared.resolved === undefined
      ? client.declare.bind(client)
      : (await import("../kubernetes/writes.ts")).conditionalDeclare(client, declared.resolved);
  const declare = async (spec: DeploymentSpec, order: DeclaredOrder): Promise<DeploymentWrite> => {
    const tags = tagsOf(spec);
    const missing = pathsToCreate(declared.composed?.missing ?? [], spec, there);
    const pins = order.runsAgain ? await pinsToRunAgain(client, found, spec) : tags.pins;
    const terms = { createOnly: false, pins, sharers: found.sharers(spec), ...order };
    const { response, ...unconfirmed } = await withMountSources(spec, missing, () =>
      send(moves.current(spec), terms).then((stored) => ({ response: stored }), storedDespite),
    );
    const view = found.views.get(deploymentName(spec));
    const edits =
      response.templateHash === view?.templateHash ? editedFileNotes(view, declared.coverage) : [];
    return {
      kind: "deployment",
      key: spec,
      response: withDowntimeAdvice(
        withoutConversionNotes(response, spec, sequence.volumesOf(spec)),
        declared,
        spec,
        found.views.get(deploymentName(spec))?.spec,
      ),
      ...unconfirmed,
      job: spec.job,
      ...volumeSummary(spec),
      ...missingObjects(declared, spec),
      notes: [...notesOf(spec), ...tagNotes(tags), ...edits, ...composeNotesOf(spec, response)],
    };
  };
  const ordered = new OrderedWrites(sequence, declare, async (spec) => {
    const view = sequence.viewOf(spec) ?? found.views.get(deploymentName(spec));
    return (
      view === undefined ||
      sequence.runsAgain(spec) ||
      isOtherVersion(await asDeclared(client, spec, view), view, tagsOf(spec))
    );
  });
  const write = async (spec: DeploymentSpec): Promise<DeploymentWrite> => {
    await ordered.shareFirst(spec, specs);
    return ordered.write(spec);
  };
  const claimUsers = left.filter((view) => declared.resolved?.claimUsers.has(deploymentName(view)));
  const prune = async (areRunning: AreRunning): Promise<SeveralWrites> => {
    const handed = await handOver(client, handover, write);
    if (handed.isCutOff) return handed;
    // Declare again the specs that were written before their dependencies, to record the versions that they
    // wait for. The second writes are left out of the result, because the first ones were already reported.
    const waiting = sequence.inOrder(specs).filter((spec) => ordered.isEarly(spec));
    const done = joined(handed, { ...(await writeEach(waiting, write)), writes: [] });
    const rest = left.filter((view) => !handover.blockers.includes(view) && !claimUsers.includes(view));
    if (done.refusals.length > 0 || rest.length === 0 || !(await areRunning(done.writes))) return done;
    const refusals = await moves.beforePruning();
    if (refusals.length > 0) return { ...done, refusals };
    return joined(done, await writeEach(rest, (view) => deletion(client, view)));
  };
  return {
    refusals: await earlyRefusals(client, declared, options, found),
    pending: pendingChanges(client, found, options),
    steps: sequence
      .inOrder(quota.inOrder)
      .filter((spec) => !successors.includes(spec) && !last.includes(spec))
      .map((spec) => ({ namespace: spec.namespace, name: spec.name, write: () => write(spec) })),
    reportOrder: quota.inOrder,
    async finish(written) {
      const repeated = specs.filter((spec) => sequence.isOutdated(spec));
      // An entry that stays behind matches no later run.
      for (const namespace of new Set(repeated.map((spec) => spec.namespace)))
        await dropReplacedRuns(client, namespace).catch(ignoreRefusal);
      const delayed = last.flatMap((spec) => found.views.get(deploymentName(spec)) ?? []);
      const refusals = await restrictAhead(client, [...delayed, ...(facts.isPruning ? left : [])], specs);
      const done = joined(await moves.complete(written, write), { ...nothingWritten, refusals });
      if (!facts.isPruning || done.refusals.length > 0) return done;
      return joined(done, await writeEach(claimUsers, (view) => deletion(client, view)));
    },
    left,
    prune,
    heldUp: blockedErrors(handover, facts),
  };
}

/** An undo cannot revert a migration, so an atomic release does not start if its plan has a refusal. */
async function earlyRefusals(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
  found: Survey,
): Promise<Work["refusals"]> {
  const isAtomic = options.release?.isAtomic === true;
  return (isAtomic ? await planFrom(client, declared, options, found) : found).refusals;
}

/** An unchanged version keeps its images. Only a failed job gets those that its tags point to now. */
async function pinsToRunAgain(
  client: MusterClient,
  { sequence, tagsOf }: Survey,
  spec: DeploymentSpec,
): Promise<readonly Pin[]> {
  const [view, tags] = [sequence.viewOf(spec), tagsOf(spec)];
  if (
    view === undefined ||
    hasFailed(view) ||
    isOtherVersion(await asDeclared(client, spec, view), view, tags)
  )
    return tags.pins;
  return distinctPins([...tags.pins, ...(view.pins ?? [])]);
}

function pendingChanges(
  client: MusterClient,
  { specs, left, views, sequence, tagsOf }: Survey,
  { prune }: ApplyOptions,
): readonly PendingChange[] {
  const declared = sequence.inOrder(specs).map((spec): PendingChange => ({
    spec,
    async read() {
      const view = views.get(deploymentName(spec)) ?? (await activeView(client, spec));
      // The write reports a spec that is refused.
      const sealed = (view && (await asDeclared(client, spec, view).catch(ignoreRefusal))) ?? spec;
      const { action, fields } = changeOf(sealed, view, tagsOf(spec));
      const entry = {
        name: spec.name,
        ...(view === undefined ? { isCreated: true } : { before: deploymentBefore(view, sealed) }),
        ...((view === undefined || isOtherVersion(sealed, view, tagsOf(spec))) && { isNewVersion: true }),
        fields: fields.map(({ path }) => path),
      };
      return { deployments: sequence.runsAgain(spec) || action !== "none" ? [entry] : [], objects: [] };
    },
  }));
  const pruned = (prune === true ? left : []).map((view) => ({
    spec: view.spec,
    read: async () => ({
      deployments: [{ name: view.name, isPruned: true, before: deploymentBefore(view, undefined) }],
      objects: [],
    }),
  }));
  return [...declared, ...pruned];
}
