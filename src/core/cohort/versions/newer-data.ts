/**
 * Tells whether a later version has run on data that a former version would find changed or would leave behind. A
 * new image may convert its files at its start, so only a user may then return to the former one. If the state
 * cannot show that a version never started, the version counts as having run.
 */
import { isCause } from "../../../model/causes/parse.ts";
import type { ContainerReport } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { awardedHash } from "../../../model/deployment/spec-version.ts";
import { isLocalVolume } from "../../../model/deployment/template.ts";
import { referenceWith } from "../../../model/images/pin.ts";
import { unmountedPaths, writtenMountsOf, type DataMount } from "../../../model/storage/replica-data.ts";
import { isAvailable, isServing, type CohortState } from "../state.ts";
import type { FormerVersion } from "./versions.ts";

/** A container that writes data, and has another image or other data than the former version. */
interface Writer {
  readonly name: string;
  /** Other replicas or deployments may use the same files. */
  readonly isCommon: boolean;
}

const startKinds: ReadonlySet<string> = new Set(["starting", "running", "backoff", "completed", "broken"]);

/** Returns whether a later version has run on writable data. With `slot`, only the data of that slot counts. */
export function hasNewerData(state: CohortState, former: FormerVersion, slot?: number): boolean {
  const { spec } = state;
  // A user who has applied the former images again has already gone back.
  if (!containersOf(spec.template).some((one) => differs(state, state, one, former))) return false;
  return versionsSince(state, former).some((version) => {
    const writers = writersOf(state, version, former);
    if (writers.length === 0) return false;
    const isCommon = writers.some((one) => one.isCommon);
    // The leader cannot see the mounts of a migration job, so it assumes that the job has the common data.
    if (isCommon && Object.values(spec.after ?? {}).includes("ended")) return true;
    return hasStarted(state, version, writers, isCommon ? undefined : slot);
  });
}

/** Returns whether the former version mounts other data than the desired one, which has served from its own. */
export function hasOtherData(state: CohortState, former: FormerVersion): boolean {
  const isSwitched = ({ template }: Pick<FormerVersion, "template">): boolean =>
    containersOf(template).some((container) => switchesData(container, former.template));
  const hasServed = ({ outcome, templateHash }: FormerVersion): boolean =>
    outcome === "ran" ||
    state.promises.values().some((one) => one.templateHash === templateHash && isAvailable(one));
  return (
    isSwitched(state.spec) && versionsSince(state, former).some((one) => isSwitched(one) && hasServed(one))
  );
}

/** Returns the versions after `former`, including the desired one. */
function versionsSince(
  { rollout, spec, templateHash }: CohortState,
  former: FormerVersion,
): readonly FormerVersion[] {
  if (rollout === undefined) return [];
  const { version, declaredMs, isUnderWay } = rollout;
  const outcome = isUnderWay ? "replaced" : "ran";
  const later = rollout.former.slice(
    rollout.former.findIndex((one) => one.templateHash === former.templateHash) + 1,
  );
  return [...later, { version, declaredMs, templateHash, template: spec.template, outcome }];
}

function writersOf(state: CohortState, version: FormerVersion, former: FormerVersion): readonly Writer[] {
  const { template } = version;
  const hasUnnamedData = unmountedPaths(template, state.unnamedData ?? []).length > 0;
  const isCommon = (mount: DataMount): boolean =>
    mount.kind === "bind" || !(mount.perReplica || (template.copies !== undefined && isLocalVolume(mount)));
  return containersOf(template).flatMap((container) => {
    const mounts = writtenMountsOf(container);
    if ((mounts.length === 0 && !hasUnnamedData) || !differs(state, version, container, former)) return [];
    return { name: container.name, isCommon: mounts.some(isCommon) };
  });
}

function differs(
  { pins }: CohortState,
  { templateHash }: Pick<FormerVersion, "templateHash">,
  container: ContainerTemplate,
  former: FormerVersion,
): boolean {
  const digestOf = (hash: string, image: string) => referenceWith(pins.get(hash), image).split("@")[1];
  const digest = digestOf(templateHash, container.image);
  const isKnown = containersOf(former.template).some(({ image }) => {
    const known = digestOf(former.templateHash, image);
    return digest === undefined || known === undefined ? image === container.image : digest === known;
  });
  return !isKnown || switchesData(container, former.template);
}

/** Returns whether the container writes to another volume or host path than its namesake in `former`, at one target. */
function switchesData(container: ContainerTemplate, former: ReplicaTemplate): boolean {
  const sourceOf = (mount: DataMount): string =>
    `${mount.kind === "bind" ? mount.source : mount.volume}/${mount.subpath ?? ""}`.replace(/\/$/, "");
  const before = containersOf(former)
    .filter(({ name }) => name === container.name)
    .flatMap(writtenMountsOf);
  return writtenMountsOf(container).some((mount) =>
    before.some((old) => old.target === mount.target && sourceOf(old) !== sourceOf(mount)),
  );
}

function hasStarted(
  { promises, history }: CohortState,
  { templateHash, declaredMs, outcome, cause }: FormerVersion,
  writers: readonly Writer[],
  slot: number | undefined,
): boolean {
  // A recovery loses the history, and a version of another lineage has none here.
  const since = history.findIndex(({ atMs }) => atMs === declaredMs);
  if (outcome === "ran" || since < 0 || isCause(cause, "applied-elsewhere")) return true;
  const isInSlot = ({ replica }: { readonly replica?: number }): boolean => (slot ?? replica) === replica;
  const isRunWriter = ({ name, phase, exitCode, lastEnd }: ContainerReport): boolean =>
    writers.some((one) => one.name === name) && (phase === "running" || (exitCode ?? lastEnd) !== undefined);
  const own = promises
    .values()
    .filter((one) => awardedHash(one.templateHash) === templateHash && isInSlot(one));
  // Only a serving replica's reports are logged.
  if (own.some((one) => !isServing(one) || one.containers.some(isRunWriter))) return true;
  const events = history.slice(since).filter(isInSlot);
  const gone = new Set(
    events.flatMap(({ kind, promise }) =>
      kind === "awarded" && promise && !promises.has(promise) ? promise : [],
    ),
  );
  return events.some(({ kind, promise = "" }) => startKinds.has(kind) && gone.has(promise));
}

function containersOf({ initContainers, containers }: ReplicaTemplate): readonly ContainerTemplate[] {
  return [...initContainers, ...containers];
}
