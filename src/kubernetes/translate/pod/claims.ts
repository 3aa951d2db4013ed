/** Translates PersistentVolumeClaims and claim templates into volumes. */
import type { StatefulSetSpec } from "kubernetes-types/apps/v1";
import type { PersistentVolumeClaim } from "kubernetes-types/core/v1";
import { storageBytesMin } from "../../../model/storage/replication.ts";
import { formatKey } from "../../object.ts";
import type { DraftMap } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import { volumeNameOf } from "../names.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { Workload } from "../workload.ts";
import { quantityOf } from "./downward-api.ts";

export type Claim = Field<PersistentVolumeClaim>;

function classOf(claim: Claim): Field<string> {
  return claim
    .get("metadata")
    .get("annotations")
    .get("volume.beta.kubernetes.io/storage-class")
    .or(claim.get("spec").get("storageClassName"));
}

function isReplicated(claim: Claim): boolean {
  return classOf(claim).value === "replicated";
}

function isTemplate({ object }: Claim): boolean {
  return object.kind !== "PersistentVolumeClaim";
}

function sizeOf(claim: Claim): Field<number> {
  return quantityOf(claim.get("spec").get("resources").get("requests").get("storage"));
}

export function allowsManyPods(claim: Claim): boolean {
  return (
    claim
      .get("spec")
      .get("accessModes")
      .value?.some((mode) => mode.endsWith("Many")) === true
  );
}

export function claimTemplatesOf({ spec }: Workload): readonly Claim[] {
  return spec.as<StatefulSetSpec>().get("volumeClaimTemplates").items();
}

export function checkClaim(claim: Claim, users: readonly Workload[]): void {
  const modes = claim.get("spec").get("accessModes");
  const [size, storageClass] = [sizeOf(claim), classOf(claim)];
  if (isReplicated(claim)) {
    if (allowsManyPods(claim))
      modes.error("a replicated claim is mounted by one pod: use ReadWriteOnce, or another storage class");
    if (users.length > 1)
      storageClass.error(
        `a replicated claim belongs to one workload, but ${users.slice(0, 2).map(formatKey).join(" and ")} use it: give each its own claim`,
      );
    return;
  }
  storageClass
    .or(size)
    .note(
      "the volume is a directory on one node, without a size limit; the storage class replicated keeps it on two nodes",
    );
  if (isTemplate(claim)) return;
  if (allowsManyPods(claim)) modes.note("all pods that mount this claim run on the node that stores it");
  if (modes.value?.includes("ReadWriteOncePod"))
    modes.warning("ReadWriteOncePod is not enforced: several pods on the volume's node can mount it");
}

/** Warns of a name `TEMPLATE-STATEFULSET-NUMBER`, which in Kubernetes is the claim of one of the set's pods. */
export function checkClaimName(name: Field<string>, index: ObjectIndex): void {
  const stem = /^(.{3,253})-\d+$/.exec(name.value ?? "")?.[1] ?? "";
  for (const { index: at } of stem.matchAll(/-/g))
    for (const owner of index.workloadsNamed(stem.slice(at + 1)))
      if (claimTemplatesOf(owner).some(({ value }) => value?.metadata?.name === stem.slice(0, at)))
        name.warning(
          `does not refer to the data of ${formatKey(owner)}, whose volumes only its own pods can mount: use a sidecar there, or a claim of another name in both workloads`,
        );
}

/** Returns the fields of a mount that select the claim's volume. */
export function claimSource(claim: Claim): DraftMap {
  return {
    volume: claim.get("metadata").get("name").map(volumeNameOf),
    bare: true,
    perReplica: isTemplate(claim),
    shared: !isTemplate(claim) && !isReplicated(claim),
  };
}

/** Returns the deployment's fields for the replicated claims among those that it mounts. */
export function replicationOf(claims: readonly Claim[], workload: Workload, replicasMax: number): DraftMap {
  const first = claims.find(isReplicated);
  if (first === undefined) return {};
  const origin = classOf(first);
  const plain = claims.find((claim) => !isReplicated(claim));
  const single = claims.find((claim) => !isTemplate(claim));
  if (workload.isJob || workload.kind === "DaemonSet")
    origin.error(
      `${formatKey(workload)} cannot own a replicated claim: use a Deployment or StatefulSet, or another storage class`,
    );
  else if (plain !== undefined)
    origin.error(
      `${formatKey(workload)} also mounts the claim ${plain.value?.metadata?.name}, which is not replicated: give all its claims the class replicated`,
    );
  else if (single !== undefined && replicasMax > 1)
    classOf(single).error(
      `a replicated claim has one writer, but ${formatKey(workload)} has several replicas: run one, or use a StatefulSet's volumeClaimTemplates`,
    );
  const bytes = claims.reduce((sum, claim) => sum + (sizeOf(claim).value ?? 0), 0);
  return {
    copies: origin.with(2),
    guarantee: origin.with("exclusive"),
    storage: sizeOf(first).with(Math.max(bytes, storageBytesMin)),
  };
}

/** Returns the fields of a mount that give its files to the pod's `fsGroup`. */
export function ownershipOf({ pod, hasLegacyPods }: Workload): DraftMap {
  const context = pod.get("securityContext");
  const policy = context.get("fsGroupChangePolicy");
  if (hasLegacyPods || !context.get("fsGroup").isSet) return {};
  return {
    group: context.get("fsGroup"),
    groupChange: choose(policy, {
      Always: "always",
      OnRootMismatch: "on-root-mismatch",
    }),
  };
}
