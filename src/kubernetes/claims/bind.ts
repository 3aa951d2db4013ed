/** Finds the data of the claims that a write creates or starts to use. Nothing is written. */
import type { MusterClient } from "../../client/muster-client.ts";
import { replicasMax } from "../../model/deployment/spec.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { holderNameOf, volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import type { VolumeView } from "../../model/views.ts";
import { formatKey, idOf, keyOf, type Diagnostic, type KubernetesObject, type ObjectKey } from "../object.ts";
import { documentKeyOf, specOf } from "../objects/records.ts";
import { readNamespace, type ChangeContext, type NamespaceSnapshot } from "../objects/snapshot.ts";
import { isWorkload } from "../resources.ts";
import { Field, isEmpty } from "../translate/field.ts";
import { referencesOf, workloadOf } from "../translate/workload.ts";
import {
  bindingOf,
  claimKind,
  heldNameOf,
  storageClassOf,
  volumeOf,
  withBinding,
  type Binding,
  type Bindings,
  type HostVolume,
} from "./binding.ts";
import { hostVolumeOf, matchingVolume, readClusterObjects, volumeKind } from "./persistent-volumes.ts";
import { isVolumeOf, mountsClaim, objectsOf, readGenerations } from "./stored-claims.ts";
import { claimsOfPod } from "./template-claims.ts";

/** The classes that common distributions and clouds install, and that charts name without declaring them. */
const builtInClasses: ReadonlySet<string> = new Set([
  "standard", // kind, minikube, GKE
  "standard-rwo", // GKE
  "premium-rwo",
  "local-path", // k3s
  "hostpath", // Docker Desktop
  "microk8s-hostpath",
  "longhorn",
  "gp2", // EKS
  "gp3",
  "gp2-csi", // OpenShift
  "gp3-csi",
  "standard-csi",
  "default", // AKS
  "managed-csi",
  "managed-csi-premium",
  "managed-premium",
  "do-block-storage",
  "hcloud-volumes",
  "linode-block-storage",
  "oci-bv",
]);

/** Serves one command, which may write to several namespaces. Without a client, the fleet counts as empty. */
export class Binder {
  readonly #client: MusterClient | undefined;
  readonly #context: ChangeContext;
  /** The claim's ID for each bound PersistentVolume, whose `claimRef` follows only with the reconciliation. */
  readonly #taken = new Map<string, string>();
  #volumes: Awaited<ReturnType<MusterClient["allVolumes"]>> | undefined;
  #cluster: NamespaceSnapshot | undefined;

  constructor(client: MusterClient | undefined, context: ChangeContext) {
    this.#client = client;
    this.#context = context;
  }

  async bind(
    snapshot: NamespaceSnapshot,
    sent: readonly KubernetesObject[],
    leaving: readonly ObjectKey[] = [],
  ): Promise<Bindings> {
    const [changed, diagnostics] = [new Map<string, Binding>(), new Array<Diagnostic>()];
    const { namespace } = snapshot;
    const stored = snapshot.objects.map(({ object }) => object);
    for (const { name, claim } of stored.flatMap((one) => bindingOf(one).hostVolumes ?? []))
      this.#taken.set(name, idOf({ kind: claimKind, namespace, name: claim }));
    const named = claimNamesOf(sent);
    const allNamed = claimNamesOf([...stored, ...sent]);
    const touched = [...objectsOf(snapshot).filter(({ metadata }) => named.has(metadata.name)), ...sent];
    for (const [id, object] of new Map(touched.map((one) => [idOf(keyOf(one)), one]))) {
      const key = keyOf(object);
      const isSet = !isEmpty(specOf(object)["volumeClaimTemplates"]);
      if (!isSet && key.kind !== claimKind) continue;
      const current = snapshot.get(key)?.object;
      let binding = bindingOf(current);
      const { volumeName } = specOf(object);
      if (volumeName && binding.hostVolumes?.some(({ name }) => name !== volumeName))
        diagnostics.push({
          severity: "error",
          object: key,
          path: ["spec", "volumeName"],
          message: "is immutable once the claim is bound; delete the claim and create it again",
        });
      if (isSet ? current : (binding.member ?? binding.hostVolumes ?? binding.deletedAt)) continue;
      if (current === undefined && this.#client !== undefined)
        binding = { generation: (await readGenerations(this.#client, namespace))[documentKeyOf(key).name] };
      const users = [...snapshot.deployments.values()].filter(
        ({ spec }) => !isSet && mountsClaim(spec, withBinding(object, binding)),
      );
      const isNamed = isSet || allNamed.has(key.name);
      if (users.every(({ running }) => running === 0)) {
        if (storageClassOf(object) === "replicated")
          binding = { ...binding, owners: ownersOf(withBinding(object, binding), await this.#listVolumes()) };
        const bound = withBinding(object, binding);
        const severity = isNamed ? "error" : "note";
        for (const claim of isSet ? claimsOfPod(bound, 0) : users.length === 0 ? [bound] : []) {
          const found =
            (await this.#hostVolume(snapshot, claim)) ?? (await this.#unreachableCopies(snapshot, claim));
          if (typeof found === "string")
            diagnostics.push({ severity, object: key, path: ["spec"], message: found });
          else if (found !== undefined)
            binding = { ...binding, hostVolumes: [...(binding.hostVolumes ?? []), found] };
        }
      }
      if (isNamed) binding = { ...binding, isUnused: undefined, identity: undefined };
      else if (current === undefined && !binding.hostVolumes) {
        const hasVolume = users.length > 0 || (await this.#hasVolume(withBinding(object, binding)));
        if (hasVolume || this.#volumes?.unreachable.length) binding = { ...binding, isUnused: true };
      }
      if (!Bun.deepEquals(binding, bindingOf(current))) changed.set(id, binding);
    }
    const staying = new Set([...stored, ...sent].map((one) => idOf(keyOf(one)))).difference(
      new Set(leaving.map(idOf)),
    );
    for (const set of sent.filter(({ kind }) => kind === "StatefulSet"))
      diagnostics.push(...(await this.#unclaimedDataErrors(snapshot, set, staying)));
    const added = sent.filter((one) => one.kind === volumeKind && snapshot.get(keyOf(one)) === undefined);
    return { changed, diagnostics: [...diagnostics, ...(await this.#lateVolumeWarnings(added))] };
  }

  /** Refuses a new pod if the shared volume of its claim's name has data, which only a stored claim passes on. */
  async #unclaimedDataErrors(
    { namespace, deployments }: NamespaceSnapshot,
    set: KubernetesObject,
    staying: ReadonlySet<string>,
  ): Promise<readonly Diagnostic[]> {
    const first = deployments.get(set.metadata.name)?.spec.replicas ?? 0;
    const end = Math.min(Number(specOf(set)["replicas"] ?? 1), replicasMax);
    const claims = Array.from({ length: end - first }, (_, at) => claimsOfPod(set, first + at))
      .flat()
      .filter((claim) => !staying.has(idOf(keyOf(claim))));
    if (this.#client === undefined || claims.length === 0) return [];
    const generations = await readGenerations(this.#client, namespace);
    const volumes = await this.#listVolumes();
    return claims.flatMap((claim) => {
      const shared = withBinding(claim, { generation: generations[documentKeyOf(keyOf(claim)).name] });
      const found = volumes.find((one) => isVolumeOf(shared, one));
      if (found === undefined) return [];
      const message = `the volume ${found.volume} has the data of an earlier claim ${claim.metadata.name}, and the pod would start without that data: apply that claim too, or remove the volume with muster volume rm`;
      return { severity: "error", object: keyOf(set), path: ["spec", "volumeClaimTemplates"], message };
    });
  }

  /** Warns of a volume whose claim has already got an empty one from its class's provisioner. */
  async #lateVolumeWarnings(volumes: readonly KubernetesObject[]): Promise<readonly Diagnostic[]> {
    if (this.#client === undefined || !this.#context.isOperator || volumes.length === 0) return [];
    const warnings: Diagnostic[] = [];
    for (const { name } of await this.#client.namespaces()) {
      const snapshot = await readNamespace(this.#client, name, { kinds: [claimKind] }).catch(ignoreRefusal);
      if (snapshot === undefined) continue;
      const used = claimNamesOf(snapshot.objects.map(({ object }) => object));
      for (const claim of objectsOf(snapshot)) {
        const [{ hostVolumes, member }, volume] = [bindingOf(claim), matchingVolume(claim, volumes)];
        if (!volume || hostVolumes || !(member || used.has(claim.metadata.name))) continue;
        const message = `matches ${formatKey(keyOf(claim))} in ${name}, which came first and has a volume of its own; to bind the claim, delete its workloads and the claim with its data, and apply them again`;
        warnings.push({ severity: "warning", object: keyOf(volume), path: [], message });
      }
    }
    return warnings;
  }

  /** Returns the claim's PersistentVolume, or the reason why the claim cannot get the one that it needs. */
  async #hostVolume(
    snapshot: NamespaceSnapshot,
    claim: KubernetesObject,
  ): Promise<HostVolume | string | undefined> {
    const key = keyOf(claim);
    const isTrusted =
      this.#context.isOperator && snapshot.documents.get(documentKeyOf(key).name)?.byEditor !== true;
    const free = (isTrusted ? await this.#listPersistent() : []).filter(
      ({ metadata }) => (this.#taken.get(metadata.name) ?? idOf(key)) === idOf(key),
    );
    const volume = matchingVolume(claim, free);
    const { volumeName, selector } = specOf(claim);
    if (
      volume === undefined &&
      isEmpty({ volumeName, selector, bound: bindingOf(snapshot.get(key)?.object).hostVolumes }) &&
      !(isTrusted && (await this.#lacksProvisioner(claim)))
    )
      return undefined;
    // A claim that already has a volume of its own keeps that data.
    if (await this.#hasVolume(claim)) return undefined;
    if (!isTrusted)
      return `${formatKey(key)} asks for a PersistentVolume, which gives access to the host: an operator must create the claim and its workloads`;
    if (volume === undefined) {
      const name = storageClassOf(claim);
      const remedy =
        name !== "" && isEmpty({ volumeName, selector })
          ? `remove storageClassName, or apply a StorageClass ${name} with a provisioner`
          : "remove storageClassName, volumeName and selector";
      return `no free PersistentVolume has the name, labels, class, size and access modes that ${formatKey(key)} asks for: apply one and then repeat this command; to get an empty volume instead, ${remedy}`;
    }
    const [down] = this.#volumes?.unreachable ?? [];
    if (down !== undefined && isEmpty(specOf(volume)["claimRef"]))
      return `${formatKey(key)} may have data on ${down}, which does not respond: wait for that machine, or name the claim in the claimRef of ${formatKey(keyOf(volume))}`;
    this.#taken.set(volume.metadata.name, idOf(key));
    return (
      hostVolumeOf(volume, key.name) ??
      `${formatKey(key)} matches ${formatKey(keyOf(volume))}, but only hostPath and local volumes are supported: mount the storage on the nodes and use hostPath, or use a network or CSI volume in a Muster manifest`
    );
  }

  /** Returns whether the claim's class has only PersistentVolumes that an operator creates. */
  async #lacksProvisioner(claim: KubernetesObject): Promise<boolean> {
    const name = storageClassOf(claim);
    if (this.#client === undefined || name === "replicated") return false;
    if (name === "") return specOf(claim)["storageClassName"] === "";
    const stored = objectsOf(await readClusterObjects(this.#client, "StorageClass"), "StorageClass");
    const found = [...this.#context.clusterObjects, ...stored].find(
      ({ kind, metadata }) => kind === "StorageClass" && metadata.name === name,
    );
    if (found === undefined) return !builtInClasses.has(name);
    return found["provisioner"] === "kubernetes.io/no-provisioner";
  }

  /** Returns a refusal if the claim may be in a deleted workload's two copies, of which only their machines know. */
  async #unreachableCopies(
    { deployments }: NamespaceSnapshot,
    claim: KubernetesObject,
  ): Promise<string | undefined> {
    const [{ member, owners, generation }, down] = [bindingOf(claim), this.#volumes?.unreachable ?? []];
    const holder = deployments.get(holderNameOf(heldNameOf(volumeOf(claim.metadata.name, {}))));
    if (storageClassOf(claim) !== "replicated" || down.length < 2) return undefined;
    if ((member ?? owners ?? generation ?? holder) || (await this.#hasVolume(claim))) return undefined;
    return `${formatKey(keyOf(claim))} may have its copies on ${down.join(", ")}, which do not respond: start those machines, or remove them from the fleet`;
  }

  async #hasVolume(claim: KubernetesObject): Promise<boolean> {
    return (await this.#listVolumes()).some((one) => isVolumeOf(claim, one));
  }

  async #listVolumes(): Promise<readonly VolumeView[]> {
    this.#volumes ??= await this.#client?.allVolumes();
    return this.#volumes?.nodes.flatMap(({ volumes }) => volumes) ?? [];
  }

  async #listPersistent(): Promise<readonly KubernetesObject[]> {
    const cluster = (this.#cluster ??= this.#client && (await readClusterObjects(this.#client, volumeKind)));
    const all = new Map(cluster?.objects.map(({ object }) => [object.metadata.name, object]));
    for (const sent of this.#context.clusterObjects.filter(({ kind }) => kind === volumeKind)) {
      const { claimRef } = specOf(all.get(sent.metadata.name) ?? sent);
      all.set(sent.metadata.name, { ...sent, spec: { claimRef, ...specOf(sent) } });
    }
    return [...all.values()];
  }
}

/** Returns the deployments that have a replicated claim's volume among their own, or undefined if none has. */
export function ownersOf(claim: KubernetesObject, volumes: readonly VolumeView[]): string[] | undefined {
  const binding = bindingOf(claim);
  const found = volumes.filter(
    ({ namespace, volume, copy }) =>
      copy && namespace === claim.metadata.namespace && volume === volumeOf(claim.metadata.name, binding),
  );
  const names = found.flatMap(({ name }) => name ?? []);
  if (names.some((name) => volumeOfHolderName(name) !== undefined)) return undefined;
  return names.length === 0 ? binding.owners : [...new Set(names)].toSorted();
}

function claimNamesOf(objects: readonly KubernetesObject[]): ReadonlySet<string | undefined> {
  const references = objects
    .filter(isWorkload)
    .flatMap((one) => referencesOf(workloadOf(new Field(one, keyOf(one), []))));
  return new Set(references.filter(([kind]) => kind === claimKind).map(([, name]) => name));
}
