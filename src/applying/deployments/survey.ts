/**
 * The snapshot of the fleet that both `plan` and `apply` start from, so that a plan predicts what `apply`
 * does.
 */
import { canonicalReference } from "../../model/images/image-name.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Declared } from "../declared.ts";
import type { ApplyOptions } from "../kind.ts";
import type { Note } from "../note.ts";
import { refuseOpenings } from "./restrictions.ts";
import { surveyHosts, type HostSurvey } from "./notes/ingress.ts";
import { refuseExposed, refuseForbidden } from "./permission-check.ts";
import { colocationNotes } from "./notes/colocation.ts";
import { withKeptTemplate } from "./kept-templates.ts";
import { deploymentsIn } from "../../model/deployment/declaration.ts";
import { withImagePort } from "./image-ports.ts";
import { imageVolumeResolver } from "./image-volumes.ts";
import { imageReader } from "./image-reader.ts";
import { missingImageErrors } from "./missing-images.ts";
import { findOrphans } from "./orphans.ts";
import { refuseUnfinishedData } from "../volumes/unfinished.ts";
import { refuseOutdatedDependencies } from "./outdated-jobs.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { changesTemplate, tagsOfSpecs, type MovedTags } from "./moved-tags.ts";
import { networkFor, portNotes, exposureNotes } from "./notes/ports.ts";
import { scrapeNotes } from "./notes/scraping.ts";
import { portsFreedFirst } from "./port-conflicts.ts";
import { dataFirst, readExistingSpecs, type ExistingSpecs } from "./existing-specs.ts";
import { withinQuota, type WithinQuota } from "./quota-check.ts";
import { refuseTakenSharedNames } from "./shared-name-conflicts.ts";
import { sequenceOf, type Sequence } from "./sequence.ts";
import { conversionNotes, copiesNotes, nodesForCopies } from "./notes/copies.ts";
import { replacedMountNotes } from "./notes/replaced-mounts.ts";
import { networkVolumeNotes } from "./notes/network-volumes.ts";
import { csiDriversFor, csiNotes } from "./notes/csi.ts";
import { fileLockNotes } from "./notes/file-locks.ts";
import { refuseBlocked } from "./blocked-services.ts";
import { refuseUnbuilt } from "./unbuilt-images.ts";
import { sharedDirectoryNotes } from "./notes/shared-directories.ts";
import { sharersOf } from "../../model/permissions/earlier-holders.ts";
import { guestNotes } from "./notes/guests.ts";
import { refuseRenamedVolumes } from "./renamed-volumes.ts";
import { refuseSplitVolumes } from "./split-volumes.ts";
import { refuseChangedOwners } from "./volume-owners.ts";
import { ProblemError, ignoreNotFound, ignoreRefusal } from "../../model/problems/problem.ts";
import { currentRemarks } from "./notes/remarks.ts";
import { sleepNotes } from "./notes/sleep.ts";
import { tiedDownNotes } from "./notes/tied-down.ts";
import { unlistedPortProblem } from "../../model/network/endpoint-access.ts";
import { endedReachMessages } from "./notes/ended-reach.ts";

export interface Survey {
  /** The specs, adapted to the current state of the fleet. */
  readonly specs: readonly DeploymentSpec[];
  readonly left: readonly DeploymentView[];
  /** The active deployments among `specs` that have images or volumes, by name. */
  readonly views: ReadonlyMap<string, DeploymentView>;
  readonly there: ExistingSpecs;
  readonly quota: WithinQuota;
  /** The errors that prevent the whole apply. */
  readonly refusals: readonly Error[];
  readonly sequence: Sequence;
  readonly hosts: HostSurvey;
  readonly tagsOf: (spec: DeploymentSpec) => MovedTags;
  /** Returns the deployments of this apply with which an operator-only spec overlaps. */
  readonly sharers: (spec: DeploymentSpec) => readonly string[];
  /** Returns the notes for a spec, except those about image tags. */
  readonly notesOf: (spec: DeploymentSpec) => readonly Note[];
}

export async function survey(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
): Promise<Survey> {
  const routed = declared.routed ?? declared.composed?.routed ?? [];
  const declaredSpecs = deploymentsIn(declared.declarations);
  refuseBlocked(declaredSpecs, declared);
  await refuseUnbuilt(client, declaredSpecs, declared);
  const { built } = options;
  const builds = built === undefined ? [...(declared.composed?.builds.values() ?? [])] : [];
  const unbuilt = builds.map(({ image }) => canonicalReference(image));
  const withPorts = await Promise.all(
    declaredSpecs.map((spec) =>
      withImagePort(client, spec, { isFromTraefik: routed.includes(deploymentName(spec)), built, unbuilt }),
    ),
  );
  const views = await currentViews(client, declaredSpecs);
  const kept = await Promise.all(
    withPorts.map(({ spec }) =>
      withKeptTemplate(client, spec, views.get(deploymentName(spec)), declared.composed?.specs ?? []),
    ),
  );
  const network = await networkFor(client, kept);
  await refuseSplitVolumes(client, kept, views);
  const left = await findOrphans(client, declared, options.prune === true);
  const unchecked = kept.filter((spec) => declared.resolved?.workloads.has(deploymentName(spec)) !== true);
  await refuseForbidden(client, [
    ...unchecked,
    ...(options.prune === true ? left.map(({ spec }) => spec) : []),
  ]);
  const services = declared.services ?? declared.composed?.specs.map(deploymentName) ?? [];
  const tagsOf = await tagsOfSpecs(client, kept, views, options);
  const images = { services, resolved: declared.resolved, unbuilt, tagsOf, read: imageReader(client) };
  const withVolumes = imageVolumeResolver(client, images);
  const checked = options.acceptsMissingImages === true ? [] : kept;
  const [specs, missingImages] = await Promise.all([
    Promise.all(kept.map((spec) => withVolumes(spec, views.get(deploymentName(spec))))),
    Promise.all(
      checked.map((spec) => missingImageErrors(client, spec, views.get(deploymentName(spec)), images)),
    ),
  ]);
  const there = await readExistingSpecs(client, specs);
  await refuseChangedOwners(
    client,
    specs.filter((spec) => spec.holder === undefined && services.includes(deploymentName(spec))),
    there,
  );
  await refuseRenamedVolumes(client, declared, specs, there);
  await refuseTakenSharedNames(client, specs, there);
  const sequence = await sequenceOf(client, specs, services);
  const before = (spec: DeploymentSpec): DeploymentSpec | undefined => views.get(deploymentName(spec))?.spec;
  const ended = await endedReachMessages(client, specs, [...views.values()], images);
  await options.onMessages?.([...currentRemarks(declared, specs, before), ...ended]);
  await refuseUnfinishedData(client, specs, before);
  await refuseUnlistedPorts(client, specs, views);
  await refuseOutdatedDependencies(client, specs, async (spec) => {
    const view = views.get(deploymentName(spec));
    const isStarted = view === undefined || isStopped(view.spec) || tagsOf(spec).moved.length > 0;
    return !isStopped(spec) && (isStarted || (await changesTemplate(client, spec, view)));
  });
  const toPrune = options.prune === true ? left : [];
  await refuseOpenings(client, { specs, views, toPrune, sequence, tagsOf });
  const quota = await withinQuota(
    client,
    await portsFreedFirst(client, dataFirst(specs, there)),
    toPrune,
    declared.resolved,
  );
  const csiDrivers = await csiDriversFor(client, specs);
  const colocation = colocationNotes(specs, there, toPrune);
  const hosts = await surveyHosts(client, specs, toPrune);
  const nodes = await nodesForCopies(client, specs);
  const guests = await guestNotes(client, specs, toPrune);
  const sharedDirectories = await sharedDirectoryNotes(client, specs, there);
  const applied = [...specs, ...[...views.values(), ...toPrune].map(({ spec }) => spec)];
  const sharers = (spec: DeploymentSpec) => sharersOf(spec, applied.filter(isInFiles(declared)));
  for (const spec of unchecked) await refuseExposed(client, spec, sharers(spec));
  const exposures = await exposureNotes(client, specs, [...left, ...views.values()], { services });
  const notesOf = (spec: DeploymentSpec): readonly Note[] => [
    ...sharedDirectories(spec),
    ...exposures(spec),
    ...portNotes(spec, network),
    ...csiNotes(spec, before(spec), csiDrivers),
    ...scrapeNotes(spec),
    ...sleepNotes(spec, before(spec)),
    ...networkVolumeNotes(spec, before(spec)),
    ...replacedMountNotes(spec, before(spec)),
    ...tiedDownNotes(declared, spec, before(spec)),
    ...fileLockNotes(spec, before(spec)),
    ...conversionNotes(spec, there),
    ...copiesNotes(spec, before(spec), nodes),
    ...(guests.get(deploymentName(spec)) ?? []),
    ...(withPorts.find((one) => deploymentName(one.spec) === deploymentName(spec))?.notes ?? []),
    ...hosts.notesOf(spec),
    ...(colocation.get(deploymentName(spec)) ?? []),
  ];
  const refusals = [...missingImages.flat(), ...quota.refusals];
  return { specs, left, views, there, quota, refusals, sequence, hosts, tagsOf, notesOf, sharers };
}

/** A stored Kubernetes workload can change with the files without being in them. */
const isInFiles = (declared: Declared) => (spec: DeploymentSpec) =>
  declared.resolved?.workloads.get(deploymentName(spec))?.isWritten !== false;

async function refuseUnlistedPorts(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  views: ReadonlyMap<string, DeploymentView>,
): Promise<void> {
  for (const spec of specs) {
    // The node adds `reach` to a new version.
    const problem = unlistedPortProblem({ ...spec, template: { ...spec.template, reach: [] } });
    const view = views.get(deploymentName(spec));
    if (problem && (view === undefined || (await changesTemplate(client, spec, view))))
      throw new ProblemError(problem);
  }
}

/** Reads the active deployments of `specs`. A job must not count as new after a failed read, or it could run again. */
async function currentViews(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<ReadonlyMap<string, DeploymentView>> {
  const views = await Promise.all(
    specs.map((spec) => client.inspect(spec).catch(spec.job === undefined ? ignoreRefusal : ignoreNotFound)),
  );
  return new Map(
    views.flatMap((view) => (view?.status === "active" ? [[deploymentName(view), view] as const] : [])),
  );
}
