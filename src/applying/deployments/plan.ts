/** Computes the change that `apply` would make to each deployment. */
import { configNamesOf } from "../../model/storage/config.ts";
import { haveSameDigests } from "../../model/images/pin.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { updateStopsFirst } from "../../model/deployment/stop-first.ts";
import { ProblemError, hasCode } from "../../model/problems/problem.ts";
import { otherFieldChanges } from "../../model/deployment/spec-changes.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { formatImages, versionContents } from "../../model/deployment/template.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { differences } from "../../manifest/differences.ts";
import { missingObjects, type Declared } from "../declared.ts";
import type { ApplyOptions, Plan } from "../kind.ts";
import type { Note } from "../note.ts";
import { comparable, type MovedTags } from "./moved-tags.ts";
import { survey, type Survey } from "./survey.ts";
import { ownNetwork, portRefusals, conflictingPorts, publishedBy } from "./port-conflicts.ts";
import { withCurrentReplicaCount } from "../../model/deployment/autoscaling.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { resizeProblem } from "../../model/storage/copies-conflicts.ts";
import { exactBytes } from "../../format/bytes.ts";
import { downtimeWarning } from "./notes/downtime.ts";
import { editedFileNotes } from "./notes/edited-files.ts";
import type { DeploymentChange } from "../changes.ts";
import { volumeSummary } from "../volumes/summary.ts";
import { asSupported } from "../../client/earlier-release.ts";
import { withExposure } from "../../model/network/exposure.ts";

export async function planDeployments(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
): Promise<Plan> {
  return planFrom(client, declared, options, await survey(client, declared, options));
}

export async function planFrom(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
  { specs, left, refusals: early, sequence, tagsOf, notesOf }: Survey,
): Promise<Plan> {
  const toPrune = options.prune === true ? left : [];
  const gone = new Set(toPrune.map(deploymentName));
  const sharers = (await portHoldersOf(client, specs))
    .filter((view) => !gone.has(deploymentName(view)))
    .map((view) => ({
      ...view,
      spec: specs.find((spec) => deploymentName(spec) === deploymentName(view)) ?? view.spec,
    }));
  const refusals = [...early];
  const changes = new Map<DeploymentSpec, DeploymentChange>();
  /** The step of each deployment that gets a new version. */
  const steps = new Map<string, number>();
  for (const written of sequence.inOrder(specs)) {
    const { view, doubts = [] } = await existing(client, written);
    const spec = await asDeclared(client, written, view);
    const tags = tagsOf(written);
    const takenPorts = conflictingPorts(spec, view, sharers);
    // A new deployment with zero replicas may declare a port that is in use, because the port is not needed
    // until the deployment is scaled up.
    if (view !== undefined || !isStopped(spec)) refusals.push(...portRefusals(spec, takenPorts, left));
    const shrinking = view?.copies && resizeProblem(view.spec, spec, view.copies, exactBytes);
    if (shrinking !== undefined) refusals.push(new ProblemError(shrinking));
    const isOther = view === undefined || isOtherVersion(spec, view, tags);
    const awaited = sequence.awaitedBy(written, (one) => steps.has(deploymentName(one)));
    const isAgain = !isOther && sequence.runsAgain(written);
    const follows = !isOther && !isAgain && sequence.followsJob(written, awaited);
    const isStarted = view !== undefined && isStopped(view.spec) && !isStopped(spec);
    const startsVersion = isOther || isAgain || isStarted || follows;
    const awaits = startsVersion ? awaited : {};
    const before = Object.keys(awaits).map((name) => steps.get(name) ?? 0);
    if (startsVersion) steps.set(deploymentName(spec), 1 + Math.max(0, ...before));
    changes.set(written, {
      ...changeOf(spec, view, tags),
      ...(isAgain ? ({ action: "change", runs: "again" } as const) : {}),
      ...(follows ? ({ action: "change", runs: "once" } as const) : {}),
      ...(isAgain && sequence.isOutdated(written) ? ({ isOutdated: true } as const) : {}),
      ...(isOther && view !== undefined && sequence.runsWhenDeclared(written)
        ? ({ runs: "once" } as const)
        : {}),
      ...missingObjects(declared, spec),
      ...(before.length === 0 ? {} : { awaits }),
      ...(takenPorts.length === 0 ? {} : { takenPorts }),
      notes: [
        ...doubts,
        ...notesOf(written),
        ...tags.notes,
        ...(isOther ? [] : editedFileNotes(view, declared.coverage)),
        ...(isOther && view !== undefined ? sequence.skippedJobNotes(written, awaits) : []),
        ...outageNotes(declared, spec, view, tags),
        ...(!isOther && isReverted(view, baseHash(view.templateHash))
          ? [{ kind: "ends-failure" } as const]
          : []),
      ],
    });
  }
  return {
    changes: [
      ...numbered(
        specs.flatMap((spec) => changes.get(spec) ?? []),
        steps,
      ),
      ...toPrune.map(deletionOf),
    ],
    specs,
    left: options.prune === true ? [] : left,
    refusals,
  };
}

function numbered(
  changes: readonly DeploymentChange[],
  steps: ReadonlyMap<string, number>,
): readonly DeploymentChange[] {
  if (![...steps.values()].some((step) => step > 1)) return changes;
  return changes
    .map((one): DeploymentChange =>
      one.action === "none" ? one : { ...one, step: steps.get(deploymentName(one)) ?? 1 },
    )
    .toSorted((a, b) => (a.step ?? 0) - (b.step ?? 0));
}

export async function asDeclared(
  client: MusterClient,
  spec: DeploymentSpec,
  view: DeploymentView | undefined,
): Promise<DeploymentSpec> {
  const sealed = await comparable(client, spec, view?.spec);
  return sealed === spec ? asSupported(client, spec) : sealed;
}

/**
 * Returns whether `spec` starts a new version. The hash of the running template is recomputed, because
 * `view.templateHash` also changes with each restart.
 */
export function isOtherVersion(spec: DeploymentSpec, view: DeploymentView, { moved }: MovedTags): boolean {
  return moved.length > 0 || templateHashOf(spec.template) !== templateHashOf(view.spec.template);
}

/**
 * Returns whether the deployment still reports a failed update to a template other than `version`. Declaring
 * the running template again clears that failure.
 */
export function isReverted({ rollout }: DeploymentView, version: string): boolean {
  return rollout?.failure !== undefined && baseHash(rollout.failure.templateHash) !== version;
}

/**
 * Returns the replicas that the new version would replace. If `spec` reverts an update in progress, the
 * replicas that still run the old template are kept.
 */
function replacedBy(spec: DeploymentSpec, view: DeploymentView, tags: MovedTags): readonly ReplicaView[] {
  const hash = templateHashOf(spec.template);
  const names = configNamesOf(spec.template);
  const configs = (view.spec.template.configs ?? []).filter(({ name }) => names.includes(name));
  const contents = versionContents({ ...spec.template, configs });
  const isKept = ({ templateHash }: ReplicaView): boolean => {
    const former = view.rollout?.former.find((one) => one.templateHash === templateHash);
    if (former === undefined || baseHash(templateHash) !== hash || tags.moved.length > 0) return false;
    return haveSameDigests(tags.pins, former.pins) && (former.contents ?? contents) === contents;
  };
  return view.replicas.filter((replica) => !isKept(replica));
}

function outageNotes(
  declared: Declared,
  spec: DeploymentSpec,
  view: DeploymentView | undefined,
  tags: MovedTags,
): readonly Note[] {
  if (view?.running !== 1 || !isOtherVersion(spec, view, tags)) return [];
  // A change of `copies` has its own note.
  if (spec.template.copies !== view.spec.template.copies) return [];
  const isReplaced = replacedBy(spec, view, tags).some(({ ready }) => ready);
  const isInterrupted =
    isReplaced && updateStopsFirst(view.spec.template, withCurrentReplicaCount(view.spec, spec));
  return isInterrupted ? [{ kind: "stops-first", reason: downtimeWarning(declared, spec, view.spec) }] : [];
}

/**
 * Returns the deployments whose published ports could conflict with `specs`. Returns none if the connected
 * node has a partial view or no overlay network, because a port is then open only on its replicas' nodes.
 */
async function portHoldersOf(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<readonly DeploymentView[]> {
  if (specs.every((spec) => publishedBy(spec).length === 0)) return [];
  return (await ownNetwork(client)) === undefined || (await client.status()).view !== undefined
    ? []
    : (await client.deployments(undefined)).filter(isKnown);
}

/** Looks up a deployment. If no quorum is reachable, returns no deployment, and a note in `doubts`. */
export async function existing(
  client: MusterClient,
  spec: DeploymentSpec,
): Promise<{ readonly view?: DeploymentView; readonly doubts?: readonly Note[] }> {
  try {
    const view = await client.inspect(spec);
    return view.status === "active" ? { view } : {};
  } catch (error) {
    if (hasCode(error, "not-found")) return {};
    if (error instanceof ProblemError && error.problem.code === "no-quorum")
      return { doubts: [{ kind: "not-known", reason: error.message }] };
    throw error;
  }
}

export function changeOf(
  declared: DeploymentSpec,
  view: DeploymentView | undefined,
  tags: MovedTags,
): Omit<DeploymentChange, "notes"> {
  const spec = withExposure(withCurrentReplicaCount(view?.spec, declared), view?.spec);
  const about = {
    kind: "deployment",
    namespace: spec.namespace,
    name: spec.name,
    ...volumeSummary(spec),
    desired: spec.replicas,
    images: formatImages(spec.template),
    ...omitUndefined({ job: spec.job }),
  } as const;
  if (view === undefined) return { ...about, action: "create", replaced: 0, fields: [] };
  const isOther = isOtherVersion(spec, view, tags);
  const isRun = !isOther && spec.replicas === view.spec.replicas;
  const areOtherFieldsSame = otherFieldChanges(view.spec, spec).length === 0;
  return {
    ...about,
    action: isRun && areOtherFieldsSame && view.heldUpdate === undefined ? "none" : "change",
    replaced:
      isOther && workloadOf(spec).kind !== "job"
        ? Math.min(spec.replicas, replacedBy(spec, view, tags).length)
        : 0,
    fields: [
      ...differences(view.spec, spec),
      ...tags.moved.map(({ image, ...digests }) => ({ path: `digest of ${image}`, ...digests })),
      ...(isOther || view.heldUpdate === undefined
        ? []
        : [{ path: "held update", before: view.heldUpdate.images }]),
    ],
  };
}

function deletionOf({ namespace, name, replicas, spec }: DeploymentView): DeploymentChange {
  return {
    kind: "deployment",
    namespace,
    name,
    ...volumeSummary(spec),
    action: "delete",
    replaced: replicas.length,
    desired: 0,
    images: formatImages(spec.template),
    fields: [],
    notes: [],
  };
}
