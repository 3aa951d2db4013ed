/** The fields of a spec that cannot be combined with `copies: 2`. */
import { isCause } from "../causes/parse.ts";
import type { SleepConflictFields } from "../deployment/sleep-conflicts.ts";
import { type DeploymentSpec, type ReplicaTemplate, deploymentName } from "../deployment/spec.ts";
import { allVolumeMountsOf, dataVolumesOf } from "../deployment/template.ts";
import type { Problem } from "../problems/problem.ts";
import { storageBytesDefault } from "./replication.ts";
import { advise } from "../problems/advice-text.ts";

export type CopiesFields = SleepConflictFields & Pick<DeploymentSpec, "replicas" | "scale">;

/** The parts of the messages that depend on the file format. */
export interface CopiesWording {
  readonly key: string;
  readonly job: string;
  readonly everywhere: string;
  /** The alternative to running one replica. */
  readonly severalReplicas: string;
  /** The remedy for a shared mount. */
  readonly shared: string;
}

/** Cohorts store refusals with these texts, so the texts must not change. */
const manifestWording: CopiesWording = {
  key: "copies",
  job: "job",
  everywhere: "place.everywhere",
  severalReplicas: "give each its own volume (perReplica: true)",
  shared: "remove shared from the mount",
};

/** The texts for errors in a manifest file, which are not stored. */
export const fileWording: CopiesWording = {
  ...manifestWording,
  severalReplicas: `${manifestWording.severalReplicas}, or set shared: true and move copies to a volume document`,
  shared: `move copies to a volume document, or ${manifestWording.shared}`,
};

export function verifyEveryWithoutCopies({ key }: CopiesWording = manifestWording): string {
  return `requires ${key}: 2, because a plain volume has no second copy to compare; add ${key}: 2, or remove this field`;
}

export function syncEveryWithoutCopies({ key }: CopiesWording = manifestWording): string {
  return `requires ${key}: 2, because Muster syncs only replicated volumes; add ${key}: 2, or remove this field`;
}

export function writeThroughWithoutCopies({ key }: CopiesWording = manifestWording): string {
  return `requires ${key}: 2, because it changes how writes reach the second copy; add ${key}: 2, or remove this field`;
}

export function storageWithoutCopies({ key }: CopiesWording = manifestWording): string {
  return `requires ${key}: 2, because a plain volume has no fixed size; add ${key}: 2, or remove this field`;
}

/**
 * Returns the reason why the spec cannot have `copies`, as the rest of a sentence about that field. An absent
 * `guarantee` is no conflict, because `copies` implies one.
 */
export function copiesConflict(spec: CopiesFields): string | undefined {
  const lacksVolume = spec.template.copies !== undefined && dataVolumesOf(spec.template).length === 0;
  return (
    declaredCopiesConflict(spec) ??
    (lacksVolume
      ? "requires a volume with data: caches, bind mounts and network volumes are not replicated; mount a volume, such as data:/var/lib/data"
      : undefined)
  );
}

/** Like `copiesConflict`, for a file, whose image may yet add the volume. */
export function declaredCopiesConflict(
  spec: CopiesFields,
  wording: CopiesWording = manifestWording,
): string | undefined {
  const { template } = spec;
  if (template.copies === undefined) return undefined;
  const conflict = (other: string, why: string, next = "remove one of the two settings"): string =>
    `cannot be combined with ${other}: ${why}; ${next}`;
  if (spec.guarantee === "available")
    return conflict(
      "guarantee: available",
      "a replicated volume must have only one writer",
      "remove guarantee",
    );
  if (spec.job !== undefined || template.oneOff !== undefined)
    return conflict(
      spec.job === undefined ? "a one-off run" : wording.job,
      "only a running service keeps its copies current",
      `set ${wording.key} on the service that owns the data`,
    );
  if (spec.place?.everywhere === true)
    return conflict(wording.everywhere, "such a replica never moves to another node");
  if (spec.sleep !== undefined)
    return conflict("scale to zero (min: 0)", "an exclusive replica cannot sleep");
  const shared = allVolumeMountsOf(template).find((mount) => mount.shared === true);
  if (shared !== undefined)
    return conflict(
      `the shared volume ${shared.volume}`,
      "a replicated volume belongs to one deployment",
      wording.shared,
    );
  const common = volumeOfAllReplicas(template);
  if (common === undefined || Math.max(spec.replicas, spec.scale?.max ?? 0) <= 1) return undefined;
  return conflict(
    `several replicas that mount the same volume ${common}`,
    "a replicated volume has only one writer",
    `run one replica, or ${wording.severalReplicas}`,
  );
}

function volumeOfAllReplicas(template: ReplicaTemplate): string | undefined {
  const data = dataVolumesOf(template);
  return allVolumeMountsOf(template).find(
    ({ volume, perReplica }) => data.includes(volume) && perReplica !== true,
  )?.volume;
}

/** Refuses to shrink the existing copies of `spec`. A size that the copies have failed to reach may be lowered. */
export function resizeProblem(
  spec: DeploymentSpec,
  declared: DeploymentSpec,
  slots: readonly { readonly problem?: string }[],
  format: (bytes: number) => string,
): Problem | undefined {
  const [size, wanted] = [
    spec.storageBytes ?? storageBytesDefault,
    declared.storageBytes ?? storageBytesDefault,
  ];
  const staysReplicated = spec.template.copies !== undefined && declared.template.copies !== undefined;
  const cannotGrow = slots.some(({ problem }) => isCause(problem, "cannot-grow"));
  if (slots.length === 0 || cannotGrow || !staysReplicated || wanted >= size) return undefined;
  return {
    code: "conflict",
    message: `the storage of ${deploymentName(spec)} cannot shrink from ${format(size)} to ${format(wanted)}`,
    next: `set storage to ${format(size)} or more; to shrink it, apply once without copies, and then with the new size`,
  };
}

/** Refuses a request about copies that the Raft log does not list. The log stores this text. */
export function noCopiesProblem(spec: DeploymentSpec, replica: number): Problem {
  const deployment = deploymentName(spec);
  if (spec.template.copies === undefined)
    return {
      code: "conflict",
      message: `${deployment} has no replicated volumes`,
      next: "to keep a second copy of its volumes, add copies: 2 to its manifest",
    };
  return {
    code: "conflict",
    message: `replica ${replica} of ${deployment} does not exist, or has not mounted its replicated volumes yet`,
    ...advise`${{ kind: "inspect", deployment }} shows the replicas and their copies`,
  };
}
