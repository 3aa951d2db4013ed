/**
 * The claims of a StatefulSet's pods, such as `data-db-0`. Only the StatefulSet can mount its own volumes, so the data
 * moves to a shared volume for another workload, and back for the pod (claims/data-moves.ts). This file decides when.
 */
import type { PersistentVolumeClaim } from "kubernetes-types/core/v1";
import { specProblem } from "../../../model/permissions/confinement.ts";
import { manualCommand } from "../../../model/problems/advice-text.ts";
import { bindingOf, claimKind, volumeOf, type DataMove } from "../../claims/binding.ts";
import { formatKey } from "../../object.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import { allContainers, type Workload } from "../workload.ts";
import { claimTemplatesOf, isReplicated, nameOf, type Claim } from "./claim-fields.ts";

interface Place {
  readonly set: Workload;
  readonly template: Claim;
  readonly replica: number;
}

/** Resolves a name `TEMPLATE-STATEFULSET-NUMBER`. */
export function memberNamed(name: string | undefined, index: ObjectIndex): Place | undefined {
  const [, stem = "", replica] = /^(.{3,253})-(\d+)$/.exec(name ?? "") ?? [];
  for (const { index: at } of stem.matchAll(/-/g))
    for (const set of index.workloadsNamed(stem.slice(at + 1)))
      for (const template of claimTemplatesOf(set))
        if (nameOf(template) === stem.slice(0, at)) return { set, template, replica: Number(replica) };
  return undefined;
}

export const operatorOnlyReason = "it is operator-only";

function wantsPods({ spec }: Workload): boolean {
  return spec.get("replicas").value !== 0;
}

function runsOnce({ kind, pod }: Workload): boolean {
  return kind === "Job" || (kind === "Pod" && pod.get("restartPolicy").value !== "Always");
}

/** Returns the reason why the claim's data cannot move to or from the StatefulSet's pod. */
export function moveObstacle(claim: Claim, index: ObjectIndex): string | undefined {
  const place = memberNamed(nameOf(claim), index);
  if (place === undefined) return "it does not exist: apply it with replicas: 0";
  const { set, template, replica } = place;
  const { member, hostVolumes, owners, deletedAt } = bindingOf(claim.value);
  const running = index.running.get(set.name);
  const isMounted = allContainers(set).some(({ value }) =>
    value?.volumeMounts?.some(({ name }) => name === nameOf(template)),
  );
  if (!isMounted || nameOf(claim) !== `${nameOf(template)}-${set.name}-${replica}`)
    return "no pod mounts the claim";
  if (claimTemplatesOf(set).length > 1 || set.pod.value?.volumes?.some((one) => one.persistentVolumeClaim))
    return "its pods have several claims";
  if (hostVolumes ?? bindingOf(set.root.value).hostVolumes) return "a PersistentVolume has the data";
  if (owners !== undefined) return "the data is part of another workload's copies";
  if (deletedAt !== undefined) return "the claim is being deleted";
  if (isReplicated(claim) !== isReplicated(template))
    return "only one of the claim and the claim template has the class replicated";
  if (member !== undefined && isReplicated(claim)) return "the claim is replicated";
  if (running !== undefined && specProblem(running) !== undefined) return operatorOnlyReason;
  return wantsPods(set) && (running?.replicas ?? 0) > 0 ? "it has pods: scale it to 0 first" : undefined;
}

export function obstacleMessage(claim: string, set: string, reason: string): string {
  return `the data of the claim ${claim} cannot pass between statefulset/${set} and other workloads, because ${reason}; see ${manualCommand("reference/kubernetes-claims")} for other ways to restore data`;
}

/** Returns the reason why a workload cannot mount a movable claim. */
export function userObstacle(user: Workload, set: Workload): string | undefined {
  if (runsOnce(user)) return undefined;
  if (user.kind === "CronJob" || user.kind === "DaemonSet") return `${formatKey(user)} would always need it`;
  return wantsPods(set)
    ? `${formatKey(user)} mounts it: delete that workload first, or give the StatefulSet replicas: 0`
    : undefined;
}

export function checkClaimName(claim: Claim, index: ObjectIndex): void {
  const found = bindingOf(claim.value).member ? undefined : memberNamed(nameOf(claim), index);
  const reason = found && moveObstacle(claim, index);
  if (found !== undefined && reason !== undefined)
    claim
      .get("metadata")
      .get("name")
      .harmful(obstacleMessage(nameOf(claim), found.set.name, reason));
}

/** The claims for whose data one workload waits. A waiting workload has no pods, and cannot be scaled. */
export class AwaitedData {
  /** Describes each claim, for the status of the workload. */
  readonly claims = new Map<string, string>();
  /** The unfinished or failed Jobs and Pods that the StatefulSet waits for. */
  readonly runs = new Set<string>();
  readonly moves: DataMove[] = [];
  readonly #workload: Workload;
  readonly #index: ObjectIndex;

  constructor(workload: Workload, index: ObjectIndex) {
    this.#workload = workload;
    this.#index = index;
  }

  /** For another workload than the StatefulSet: waits if the data is still in the StatefulSet's volume. */
  addMount(name: string | undefined): void {
    const claim = this.#index.get<PersistentVolumeClaim>(claimKind, name);
    if (claim && bindingOf(claim.value).member && moveObstacle(claim, this.#index) === undefined)
      this.#add(claim);
  }

  /** For the StatefulSet: waits if another workload has or needs the data. Errors are reported at `origin`. */
  addMember(claim: Claim, origin: Field): void {
    const [set, index, name] = [this.#workload, this.#index, nameOf(claim)];
    const { member, deletedAt } = bindingOf(claim.value);
    // A failed Job may have left half of the data, so the StatefulSet waits for its deletion.
    const users = index
      .usersOf(claimKind, name)
      .filter(
        (user) => !index.finished.has(user.name) || (member === undefined && index.failed.has(user.name)),
      );
    if (member !== undefined && users.length === 0) return;
    const [place, reason] = [memberNamed(name, index), moveObstacle(claim, index)];
    if (place?.set !== set || reason !== undefined) {
      // A mere warning would release a waiting StatefulSet without the data.
      const isWaiting =
        index.running.get(set.name)?.template.missing !== undefined && deletedAt === undefined;
      if (member === undefined)
        origin[isWaiting ? "error" : "harmful"](
          obstacleMessage(name, set.name, reason ?? "another StatefulSet has a claim of that name"),
        );
      return;
    }
    for (const other of users.flatMap((user) => userObstacle(user, set) ?? []))
      origin.error(obstacleMessage(name, set.name, other));
    this.#add(claim);
    for (const user of wantsPods(set) ? users : [])
      this.runs.add(
        `the ${index.finished.has(user.name) ? "deletion of the failed" : "result of"} ${formatKey(user)}`,
      );
    const volume = volumeOf(nameOf(place.template), bindingOf(set.root.value));
    if (member !== undefined || (wantsPods(set) && users.length === 0))
      this.moves.push({ claim: name, member: { set: set.name, replica: place.replica, volume } });
  }

  #add(claim: Claim): void {
    const { moveProblem } = bindingOf(claim.value);
    const problem = moveProblem === undefined ? "" : ` (${moveProblem})`;
    this.claims.set(nameOf(claim), `the data of ${formatKey(claim.object)}${problem}`);
  }
}
