/** Translates PersistentVolumeClaims and claim templates into volumes. */
import type { NodeSelectorTerm, PersistentVolumeClaim } from "kubernetes-types/core/v1";
import { storageBytesMin } from "../../../model/storage/replication.ts";
import { formatKey, type KubernetesObject } from "../../object.ts";
import type { DraftMap } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import { allContainers, type Workload } from "../workload.ts";
import {
  allowsManyPods,
  claimTemplatesOf,
  classOf,
  isReplicated,
  isSinglePod,
  isTemplate,
  nameOf,
  sizeOf,
  type Claim,
} from "./claim-fields.ts";
import { AwaitedData, memberNamed, moveObstacle, obstacleMessage, userObstacle } from "./member-claims.ts";
import { hostPathFieldsOf } from "./host-paths.ts";
import { bindingOf, claimKind, heldNameOf, volumeOf, type HostVolume } from "../../claims/binding.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, sharedVolumesOf } from "../../../model/deployment/template.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";
import { defined } from "../../../model/assert.ts";
import { mountsClaim } from "../../claims/stored-claims.ts";

export function checkClaim(claim: Claim, owner: Field = claim): void {
  if (!isReplicated(claim) && bindingOf(owner.value).hostVolumes === undefined)
    classOf(claim)
      .or(sizeOf(claim))
      .note(
        "the volume is a directory on one node, without a size limit; the storage class replicated keeps it on two nodes",
      );
  if (!isTemplate(claim) && allowsManyPods(claim))
    claim
      .get("spec")
      .get("accessModes")
      .note("all pods that mount this claim run on the node that stores it");
}

/** The claims and claim templates that one workload mounts. */
export class MountedClaims {
  readonly all: readonly Claim[];
  readonly awaited: AwaitedData;
  readonly #workload: Workload;
  readonly #index: ObjectIndex;
  readonly #running: DeploymentSpec | undefined;
  /** The claims whose data Muster stores. */
  readonly #stored: readonly Claim[];
  /** Whether the deployment has `copies`. Otherwise its replicated claims are shared replicated volumes. */
  readonly #hasCopies: boolean;

  constructor(workload: Workload, index: ObjectIndex) {
    this.#workload = workload;
    this.#index = index;
    this.#running = index.running.get(workload.name);
    const mounts = allContainers(workload).flatMap(({ value }) => value?.volumeMounts ?? []);
    const templates = new Map(claimTemplatesOf(workload).map((claim) => [nameOf(claim), claim]));
    const names = new Map(
      workload.pod.value?.volumes?.map((one) => [one.name, one.persistentVolumeClaim?.claimName]),
    );
    const claims = mounts.flatMap(
      ({ name }) => templates.get(name) ?? index.get<PersistentVolumeClaim>(claimKind, names.get(name)) ?? [],
    );
    this.all = [...new Map(claims.map((claim) => [claim.value, claim])).values()];
    this.awaited = new AwaitedData(workload, index);
    for (const name of index.finished.has(workload.name) ? [] : names.values()) this.awaited.addMount(name);
    this.#stored = this.all.filter(
      (claim) =>
        this.#hostOf(claim) === undefined &&
        !this.isGone(claim) &&
        (isTemplate(claim) || !bindingOf(claim.value).member),
    );
    this.#hasCopies = this.#stored
      .filter(isReplicated)
      .some((claim) => isTemplate(claim) || this.#ownersOf(claim).length > 0);
  }

  /** Returns whether the claim is being deleted, and the workload has no pods that keep it. */
  isGone(claim: Claim): boolean {
    if (isTemplate(claim) || bindingOf(claim.value).deletedAt === undefined) return false;
    return (
      !this.#running?.replicas ||
      !mountsClaim(this.#running, defined(claim.as<KubernetesObject>().value, "a claim"))
    );
  }

  /** Returns the fields of a mount that select the claim's data. */
  sourceOf(claim: Claim): DraftMap {
    const [host, name] = [this.#hostOf(claim), claim.get("metadata").get("name")];
    const ownership = host === undefined || host.type === "local" ? ownershipOf(this.#workload) : {};
    if (host !== undefined)
      return { bind: name.with(host.path), ...hostPathFieldsOf(host.type), ...ownership };
    const { member } = bindingOf(claim.value);
    if (member !== undefined && !isTemplate(claim) && this.#workload.isJob)
      return {
        volume: name.with(member.volume),
        from: `${member.set}/${member.replica}`,
        bare: true,
        ...ownership,
      };
    const volume = this.#volumeOf(claim);
    const place = this.#isHeld(claim)
      ? { volume: name.with(heldNameOf(volume)), from: holderNameOf(heldNameOf(volume)) }
      : {
          volume: name.with(volume),
          perReplica: isTemplate(claim),
          shared: !isTemplate(claim) && !isReplicated(claim),
        };
    return { ...place, bare: true, ...ownership };
  }

  get hasHostVolume(): boolean {
    return this.all.some((claim) => this.#hostOf(claim) !== undefined && !this.isGone(claim));
  }

  /** Returns the node affinity of each PersistentVolume. */
  nodeTerms(): readonly Field<NodeSelectorTerm[]>[] {
    return this.all.map((claim) => claim.with(this.#hostOf(claim)?.terms));
  }

  /** Checks the claims, and returns the deployment's fields for its own replicated volumes. */
  fields(replicasMax: number): DraftMap {
    const workload = this.#workload;
    for (const volume of workload.pod.get("volumes").items())
      this.#checkMember(volume.get("persistentVolumeClaim").get("claimName"));
    for (const claim of this.all)
      if (isTemplate(claim)) this.#checkTemplate(claim, replicasMax);
      else this.#checkSinglePod(claim, replicasMax);
    const first = this.#stored.find(isReplicated);
    if (first === undefined) return {};
    for (const claim of this.#stored) {
      const conflict = this.#hasCopies
        ? this.#copiesConflict(claim, replicasMax)
        : this.#holderConflict(claim);
      if (conflict !== undefined)
        classOf(first).error(`${formatKey(workload)} cannot mount the claim ${nameOf(claim)}${conflict}`);
      else if (!isReplicated(claim))
        workload.pod
          .get("volumes")
          .note(
            `the claim ${nameOf(claim)} is replicated too, and limited to its size, so that it can follow ${nameOf(first)} to another node`,
          );
    }
    if (!this.#hasCopies) return {};
    const sizes = this.#stored.map((claim) =>
      Math.max(
        ...[
          claim,
          ...this.#membersOf(claim).filter(
            (one) => bindingOf(one.value).member ?? this.awaited.claims.has(nameOf(one)),
          ),
        ].map((one) => sizeOf(one).value ?? 0),
      ),
    );
    // The copies cannot shrink when an enlarged claim is deleted.
    const least = (isTemplate(first) ? this.#running?.storageBytes : undefined) ?? storageBytesMin;
    return {
      copies: classOf(first).with(2),
      guarantee: classOf(first).with("exclusive"),
      storage: sizeOf(first).with(
        Math.max(
          sizes.reduce((sum, size) => sum + size),
          least,
        ),
      ),
    };
  }

  /** A job can mount the replicated claim of a running pod as a guest. Any other use needs a move of the data. */
  #checkMember(name: Field<string>): void {
    const [workload, index] = [this.#workload, this.#index];
    const stored = index.get<PersistentVolumeClaim>(claimKind, name.value);
    const [{ member }, found] = [bindingOf(stored?.value), memberNamed(name.value, index)];
    const claim = stored ? member && stored : found?.template;
    const { set, replica = 0 } = member ?? { set: found?.set.name, replica: found?.replica };
    // A finished workload keeps its template.
    if (set === undefined || index.finished.has(workload.name)) return;
    if (!workload.isJob || !claim || !isReplicated(claim) || isSinglePod(claim)) {
      const reason = stored
        ? (moveObstacle(stored, index) ?? (found && userObstacle(workload, found.set)))
        : "the claim does not exist: create it first";
      if (reason !== undefined)
        name[member ? "error" : "harmful"](obstacleMessage(name.value ?? "", set, reason));
    } else if (found === undefined || replica >= (found.set.spec.get("replicas").value ?? 1))
      name.harmful(
        `can be mounted only while the pod ${set}-${replica} runs: scale statefulset/${set} up, for a repair with the command sleep infinity`,
      );
  }

  #checkTemplate(template: Claim, replicasMax: number): void {
    const { root, spec } = this.#workload;
    checkClaim(template, root);
    const host = this.#hostOf(template);
    if (host !== undefined && replicasMax > 1)
      spec
        .get("replicas")
        .error(
          `the claim template ${nameOf(template)} matches the PersistentVolume ${host.name}, which is supported only with one replica: use a storage class without PersistentVolumes, and Muster creates the volumes`,
        );
    for (const claim of this.#membersOf(template)) {
      const { member, deletedAt, isScaledDown } = bindingOf(claim.value);
      const name = template.get("metadata").get("name");
      if (member !== undefined && member.set !== this.#workload.name)
        name.harmful(
          `${nameOf(claim)} is already a claim of statefulset/${member.set}: rename the claim template`,
        );
      else this.awaited.addMember(claim, name);
      if (
        member?.set === this.#workload.name &&
        deletedAt !== undefined &&
        !isScaledDown &&
        member.replica >= (this.#running?.replicas ?? 0) &&
        member.replica < (spec.get("replicas").value ?? 1)
      )
        spec
          .get("replicas")
          .error(
            `the claim ${nameOf(claim)} is still being deleted: run kubectl delete pvc ${nameOf(claim)} to see why`,
          );
    }
  }

  #checkSinglePod(claim: Claim, replicasMax: number): void {
    const { kind, spec, pod } = this.#workload;
    const hasPods = (user: Workload): boolean =>
      user.spec.get("replicas").value !== 0 && !this.#index.finished.has(user.name);
    if (!isSinglePod(claim) || !hasPods(this.#workload)) return;
    const users = this.#index.usersOf(claimKind, nameOf(claim)).filter(hasPods);
    const parallelism = spec.as<{ parallelism: number }>().get("parallelism");
    if (users.length > 1 || kind === "DaemonSet" || (parallelism.value ?? replicasMax) > 1)
      for (const field of [
        parallelism.or(spec.get("replicas")).or(pod.get("volumes")),
        claim.get("spec").get("accessModes"),
      ])
        field.harmful(
          `several pods would mount the claim ${nameOf(claim)}, which is ReadWriteOncePod: run one pod, or use ReadWriteOnce`,
        );
  }

  #copiesConflict(claim: Claim, replicasMax: number): string | undefined {
    const { name, kind, isJob } = this.#workload;
    if (!isReplicated(claim))
      return " beside replicated volumes of its own: give all its claims the class replicated";
    if (isTemplate(claim)) return undefined;
    if (this.#hasHolder(claim))
      return ", which is shared, beside replicated volumes of its own: mount it in another workload";
    const owners = this.#ownersOf(claim);
    const others = this.#index
      .usersOf(claimKind, nameOf(claim))
      .flatMap((user) => (user.name === name ? [] : user.name));
    const [owner] = owners.includes(name) ? [] : [...owners, ...others];
    if (owner !== undefined)
      return `, whose data belongs to the workload ${owner}: keep that name, or restore a snapshot of ${owner} into a claim of another name`;
    return isJob || kind === "DaemonSet" || replicasMax > 1
      ? ", which only one pod of a Deployment or StatefulSet can use: run one replica, or use volumeClaimTemplates"
      : undefined;
  }

  #holderConflict(claim: Claim): string | undefined {
    if (this.#workload.kind === "DaemonSet")
      return ", because a replicated claim is mounted on one node: use a Deployment";
    if (isReplicated(claim) || (!isTemplate(claim) && this.#hasHolder(claim))) return undefined;
    const volume = this.#volumeOf(claim);
    const isAlone =
      this.#index.usersOf(claimKind, nameOf(claim)).length === 1 &&
      this.#index.running.values().every((spec) => spec === this.#running || !mountsPlain(spec, volume));
    return isAlone && !isTemplate(claim) && heldNameOf(volume) === volume
      ? undefined
      : " beside a replicated claim, because it would stay behind at a failover: give it the class replicated";
  }

  #isHeld(claim: Claim): boolean {
    if (this.#hasCopies || isTemplate(claim)) return false;
    return (
      this.#stored.some(isReplicated) ||
      (this.#hasHolder(claim) && !mountsPlain(this.#running, this.#volumeOf(claim)))
    );
  }

  #hasHolder(claim: Claim): boolean {
    const spec = this.#index.running.get(holderNameOf(heldNameOf(this.#volumeOf(claim))));
    return (
      spec?.holder !== undefined && spec.template.copies !== undefined && this.#ownersOf(claim).length === 0
    );
  }

  /** Returns the workloads that have the claim's data in their own copies. */
  #ownersOf(claim: Claim): readonly string[] {
    const volume = this.#volumeOf(claim);
    const running = [...this.#index.running.values()].filter(
      ({ template }) =>
        template.copies &&
        template.document &&
        allVolumeMountsOf(template).some((one) => one.volume === volume && !one.perReplica),
    );
    return running.length > 0 ? running.map(({ name }) => name) : (bindingOf(claim.value).owners ?? []);
  }

  #membersOf(template: Claim): readonly Claim[] {
    const stem = `${nameOf(template)}-${this.#workload.name}`;
    return this.#index
      .ofKind<PersistentVolumeClaim>(claimKind)
      .filter((claim) => isTemplate(template) && /^(.*)-\d+$/.exec(nameOf(claim))?.[1] === stem);
  }

  #volumeOf(claim: Claim): string {
    return volumeOf(nameOf(claim), bindingOf((isTemplate(claim) ? this.#workload.root : claim).value));
  }

  #hostOf(claim: Claim): HostVolume | undefined {
    const { root, name } = this.#workload;
    if (!isTemplate(claim)) return bindingOf(claim.value).hostVolumes?.[0];
    return bindingOf(root.value).hostVolumes?.find((one) => one.claim === `${nameOf(claim)}-${name}-0`);
  }
}

function mountsPlain(spec: DeploymentSpec | undefined, volume: string): boolean {
  return spec !== undefined && sharedVolumesOf(spec).includes(`${spec.namespace}/${volume}`);
}

/** Returns the fields of a mount that give its files to the pod's `fsGroup`. */
export function ownershipOf({ pod }: Workload): DraftMap {
  const context = pod.get("securityContext");
  const policy = context.get("fsGroupChangePolicy");
  if (!context.get("fsGroup").isSet) return {};
  return {
    group: context.get("fsGroup"),
    groupChange: choose(policy, {
      Always: "always",
      OnRootMismatch: "on-root-mismatch",
    }),
  };
}
