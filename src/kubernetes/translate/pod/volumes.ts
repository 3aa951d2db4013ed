/** Translates a pod's volumes into the mounts and files of its containers. */
import { posix } from "node:path";
import type { Container, PersistentVolumeClaim, Volume, VolumeMount } from "kubernetes-types/core/v1";
import { writtenMode } from "../../../manifest/schemas/mount-schema.ts";
import { listLengthMax } from "../../../manifest/values/fields.ts";
import { isWithin } from "../../../model/container/tree-path.ts";
import type { Draft, DraftMap } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import { volumeNameOf } from "../names.ts";
import { serviceAccountOf, allContainers, type Workload } from "../workload.ts";
import { claimTemplatesOf, type Claim } from "./claim-fields.ts";
import { type MountedClaims, ownershipOf } from "./claims.ts";
import { literalOf, quantityOf, expandableOf } from "./downward-api.ts";
import type { Environment } from "./environment.ts";
import { hostPathFieldsOf } from "./host-paths.ts";
import { projectedFilesOf, relativePathOf, type ProjectedFile, mountsSets } from "./projected-files.ts";
import type { References } from "./references.ts";
import { formatKey } from "../../object.ts";

/** The size of an `emptyDir` at /dev/shm without `sizeLimit`. A tmpfs uses memory only for its contents. */
const unlimitedSharedMemory = "64Gi";
const cgroups = "/sys/fs/cgroup";

function targetOf(mount: Field<VolumeMount>): string {
  return posix.resolve("/", mount.get("mountPath").value ?? "");
}

function subpathOf(mount: Field<VolumeMount>, environment: Environment): Field<string> {
  const expression = mount.get("subPathExpr");
  if (!expression.isSet) return relativePathOf(mount.get("subPath"));
  const path =
    literalOf(environment.resolve(expression)) ??
    expression.error(
      "cannot depend on a secret or differ between replicas: use a fixed subPath, or volumeClaimTemplates",
    );
  if (path === "")
    expression.harmful("is empty, so the whole volume would be mounted: give its variable a value");
  return relativePathOf(expression.with(path));
}

export class Volumes {
  private readonly claims: MountedClaims;
  sharedMemory: Draft;
  private readonly volumes = new Map<string | undefined, Field<Volume>>();
  private readonly templates: ReadonlyMap<string | undefined, Claim>;
  private readonly workload: Workload;
  private readonly references: References;

  constructor(workload: Workload, references: References, claims: MountedClaims) {
    this.claims = claims;
    this.workload = workload;
    this.references = references;
    this.templates = new Map(claimTemplatesOf(workload).map((claim) => [claim.value?.metadata?.name, claim]));
    for (const volume of workload.pod.get("volumes").items())
      this.volumes.set(volume.get("name").value, volume);
  }

  /** Returns a container's `mounts` and `files`. */
  fieldsOf(container: Field<Container>, environment: Environment): DraftMap {
    const list = container.get("volumeMounts");
    const targets = list.items().map(targetOf);
    if (targets.length > listLengthMax) return list.error(`more than ${listLengthMax} items`) ?? {};
    const mounts: Draft[] = [];
    const files = new Map<string, Draft>();
    for (const [at, mount] of list.items().entries()) {
      const target = targetOf(mount);
      if (targets.indexOf(target) < at) mount.get("mountPath").error("another mount has the same path");
      const name = mount.get("name").value;
      const subpath = subpathOf(mount, environment);
      const volume = this.templates.has(name) ? undefined : this.volumes.get(name);
      const projected = volume && projectedFilesOf(volume, container, this.workload, this.references);
      if (projected === undefined) {
        const source = this.sourceOf(mount, subpath);
        if (source !== undefined)
          mounts.push(mount.with({ target, subpath, readOnly: mount.get("readOnly"), ...source }));
        continue;
      }
      const root = `/${subpath.value ?? ""}`;
      const selected = projected.filter(({ path }) => !subpath.isSet || isWithin(`/${path}`, root));
      if (selected.length === 0 && projected.length > 0)
        subpath.note("the volume has no such file, so an empty directory is mounted");
      if (mountsSets(this.workload)) {
        mounts.push(mount.with({ target, subpath, ...this.setOf(volume?.value, subpath.value, selected) }));
        continue;
      }
      this.workload.pod
        .get("hostUsers")
        .warning(
          "mounted ConfigMaps and Secrets have no ..data link, and a new key or a changed subPath file replaces the pods",
        );
      // The tmpfs hides the image's own files in the directory.
      if (!selected.some(({ path }) => path === subpath.value)) mounts.push(mount.with({ target, tmpfs: 0 }));
      const nested = targets.filter((other) => other !== target && isWithin(other, target));
      for (const file of selected) {
        const path = posix.resolve(target, posix.relative(root, `/${file.path}`));
        if (nested.some((other) => isWithin(path, other))) continue;
        files.set(
          path,
          mount.with({ path, reload: subpath.isSet ? undefined : "none", ...this.fileOf(file) }),
        );
      }
    }
    return { mounts: list.with(mounts), files: list.with([...files.values()]) };
  }

  private setOf(
    volume: Volume | undefined,
    subpath: string | undefined,
    files: readonly ProjectedFile[],
  ): DraftMap {
    const group = this.workload.pod.get("securityContext").get("fsGroup");
    // A later source replaces an earlier file of the same path.
    const entries = [...new Map(files.map((file) => [file.path, file])).values()].map(
      ({ path, mode, entry, text }) =>
        entry.origin.with({
          name: path,
          mode: writtenMode(group.isSet ? mode | 0o440 : mode),
          ...(text === undefined
            ? { from: this.references.addConfig(entry, "set") }
            : { text: expandableOf(text) }),
        }),
    );
    // An older pod keeps its own labels and limits, but a Pod's labels change in place.
    const texts = this.workload.kind === "Pod" ? [] : files.flatMap(({ text = [] }) => text);
    // An older pod must not get the token of another account.
    const account = volume?.projected?.sources?.some((one) => one.serviceAccountToken)
      ? serviceAccountOf(this.workload).value
      : undefined;
    const identity = { volume, subpath, texts, account, hasGroup: group.isSet };
    return { configSet: this.references.addSet(volume?.name ?? "", identity, entries), group };
  }

  private fileOf({ entry, mode }: ProjectedFile): DraftMap {
    const group = this.workload.pod.get("securityContext").get("fsGroup");
    // With fsGroup, owner and mode are the kubelet's. PostgreSQL accepts a group-readable key only from root.
    return {
      from: this.references.addConfig(entry, "file"),
      mode: writtenMode(group.isSet ? mode | 0o440 : mode),
      owner: group.map((id) => `0:${id}`),
    };
  }

  /** Returns the source fields of a mount, or undefined if the manifest gets no mount. */
  private sourceOf(mount: Field<VolumeMount>, subpath: Field<string>): DraftMap | undefined {
    const name = mount.get("name");
    const template = this.templates.get(name.value);
    const volume = this.volumes.get(name.value);
    const propagation = choose(mount.get("mountPropagation"), {
      None: undefined,
      HostToContainer: "slave",
      Bidirectional: "shared",
    });
    if (template === undefined && volume?.get("hostPath").isSet) {
      const type = volume.get("hostPath").get("type").value;
      const { create, bindType } = hostPathFieldsOf(type);
      if (subpath.isSet && (bindType ?? "directory") !== "directory")
        subpath.error(`needs a directory, but the hostPath has the type ${type}: remove one of the two`);
      if (create !== undefined)
        return {
          bind: volume.get("hostPath").get("path").map(posix.normalize),
          create,
          bindType,
          propagation,
        };
      const bind = volume
        .get("hostPath")
        .get("path")
        .map((path) => posix.join(path, subpath.value ?? ""));
      if (posix.resolve("/", bind.value ?? "") !== "/sys" || targetOf(mount) !== "/sys")
        // A path with an existing subpath is a directory, and the subpath can have any type.
        return { bind, subpath: undefined, bindType: subpath.isSet ? undefined : bindType, propagation };
      mount
        .get("mountPath")
        .note(
          `only ${cgroups} comes from the host, because the container keeps its own /sys: for all of it, use a path such as /host/sys`,
        );
      return { bind: cgroups, target: cgroups, subpath: undefined, propagation };
    }
    if (propagation.value === "shared") propagation.error("Bidirectional requires a hostPath volume");
    if (template !== undefined) return this.mountClaim(template, mount);
    if (volume === undefined) return name.error("the pod has no volume of this name: add it to volumes");

    const reference = volume.get("persistentVolumeClaim");
    if (reference.isSet) {
      const claim = this.references.object<PersistentVolumeClaim>(
        "PersistentVolumeClaim",
        reference.get("claimName"),
      );
      if (claim !== undefined && this.claims.isGone(claim))
        return void this.references.missing.add(formatKey(claim.object));
      if (this.claims.awaited.claims.has(reference.get("claimName").value ?? "")) return undefined;
      return (
        claim && {
          ...this.mountClaim(claim, mount),
          readOnly: reference.get("readOnly").value || mount.get("readOnly"),
        }
      );
    }
    const memory = choose(volume.get("emptyDir").get("medium"), { Memory: true });
    const size = quantityOf(volume.get("emptyDir").get("sizeLimit")).map((bytes) => bytes || undefined);
    if (targetOf(mount) === "/dev/shm" && this.isSharedMemory(name.value)) {
      this.sharedMemory = size.or(volume.with(unlimitedSharedMemory));
      return undefined;
    }
    return {
      scratch: name.map(volumeNameOf),
      memory,
      size,
      ...ownershipOf(this.workload),
    };
  }

  private mountClaim(claim: Claim, mount: Field<VolumeMount>): DraftMap {
    const name = claim.value?.metadata?.name;
    if (this.claims.all.some(({ value }) => value?.metadata?.name === name && value !== claim.value))
      mount.error(`a claim and a claim template are both named ${name}: rename one`);
    return this.claims.sourceOf(claim);
  }

  /** Returns whether the replica's own /dev/shm can replace the volume. */
  private isSharedMemory(name: string | undefined): boolean {
    return (
      this.workload.pod.get("hostIPC").value !== true &&
      allContainers(this.workload)
        .flatMap((container) => container.get("volumeMounts").items())
        .every((mount) => mount.value?.name !== name || targetOf(mount) === "/dev/shm")
    );
  }
}
