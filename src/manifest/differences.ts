/** Computes a field-by-field diff of two specs, using manifest field names. */
import { exactBytes } from "../format/bytes.ts";
import type { ContainerTemplate, DeploymentSpec, Mount } from "../model/deployment/spec.ts";
import { mainContainerName } from "../model/deployment/template.ts";
import { withoutHashes } from "../model/permissions/password-hash.ts";
import { withheld } from "../model/permissions/redaction.ts";
import { formatPath, type PathKey } from "./field-path.ts";
import { writtenMode, writtenMount } from "./schemas/mount-schema.ts";
import { writtenContainer, writtenSpec } from "./tables/spec-fields.ts";
import type { Written } from "./schemas/text-schemas.ts";
import { writtenCsiSource } from "./schemas/csi-schema.ts";
import { documentDigestOf } from "../model/deployment/template-document.ts";
import { heldVolumeOf } from "../model/storage/volume-holder.ts";
import { isHeld } from "../model/storage/guest-volume.ts";
import { writtenVolume } from "./volume-document.ts";
import { formatPlace } from "../model/scheduling/constraints.ts";
import { writtenEntry } from "./schemas/config-set-schema.ts";
import { exposureChanges } from "../model/network/exposure.ts";

export interface Difference {
  readonly path: string;
  /** The value in manifest notation, or undefined if the field is absent. */
  readonly before?: string;
  readonly after?: string;
  /** Set for values that may be passwords: variables, headers and file contents. */
  readonly isPrivate?: true;
}

interface FieldText {
  readonly text: string;
  readonly isPrivate: boolean;
  /** Set if the diff must not show the value, only that it changed. */
  readonly isSecret?: true;
}

/** Placeholder for the content of a secret file. */
export const secretPlaceholder = "(secret)";

/** Maps whose values may be sensitive. */
const privateMaps: ReadonlySet<PathKey | undefined> = new Set(["env", "headers", "requestHeaders"]);

/** Returns the differences in field order, starting with the fields of `before`. */
export function differences(before: DeploymentSpec, after: DeploymentSpec): readonly Difference[] {
  const isShort = hasOnlyMain(before) && hasOnlyMain(after);
  const old = fieldsOf(before, isShort);
  const recent = fieldsOf(after, isShort);
  const ports = exposureChanges(before, after).map(({ key, from, to }) => ({
    path: `port ${key}`,
    before: from === "kept" ? "public since an earlier release" : from,
    after: to,
  }));
  const fields = [...new Set([...old.keys(), ...recent.keys()])].flatMap((path): readonly Difference[] => {
    const from = old.get(path);
    const to = recent.get(path);
    if (from?.text === to?.text) return [];
    // Hide the old and the new value if either is secret. A file that has just become secret probably still
    // has the same content.
    const isSecret = from?.isSecret === true || to?.isSecret === true;
    return [
      {
        path,
        ...(from === undefined ? {} : { before: isSecret ? secretPlaceholder : from.text }),
        ...(to === undefined ? {} : { after: isSecret ? secretPlaceholder : to.text }),
        ...(from?.isPrivate === true || to?.isPrivate === true ? { isPrivate: true } : {}),
      },
    ];
  });
  return [...fields, ...ports];
}

/** Returns whether the spec can be written in the single-container form. */
export function hasOnlyMain({ template }: DeploymentSpec): boolean {
  const [first, second] = template.containers;
  return first?.name === mainContainerName && second === undefined && template.initContainers.length === 0;
}

function fieldsOf(spec: DeploymentSpec, isShort: boolean): ReadonlyMap<string, FieldText> {
  const volume = heldVolumeOf(spec);
  if (volume !== undefined) return fieldsOfVolume(volume, spec);
  const fields = new Map<string, FieldText>();
  const {
    initContainers: _inits,
    containers: _containers,
    configs: _configs,
    configSets: _configSets,
    hosts,
    ...replica
  } = writtenSpec({ ...spec, exposure: {} });
  if (hosts !== undefined && isList(hosts)) addHosts(fields, hosts);
  // Add an entry for `job` itself. A job with only default values has no fields, and would otherwise not
  // appear in the diff.
  add(
    fields,
    ["job"],
    spec.job === undefined ? undefined : spec.job.schedule === undefined ? "once" : "scheduled",
  );
  // A manifest with `scale` omits `replicas`, but the diff should still show how the count changes.
  add(fields, [], { ...replica, replicas: `${spec.replicas}` });
  const digest = documentDigestOf(spec.template);
  add(fields, ["document"], digest && `(checksum ${digest})`);
  add(fields, ["missing"], spec.template.missing);
  for (const set of spec.template.configSets ?? [])
    for (const { name, text, ...rest } of set.entries.map(writtenEntry)) {
      const path = ["configSets", set.name, name];
      add(fields, path, rest);
      if (text !== undefined) fields.set(formatPath(path), { text, isPrivate: true });
    }
  for (const { name, content, binary, secret, registry } of spec.template.ownConfigs ?? []) {
    fields.set(formatPath(["configs", name, "content"]), {
      text: content,
      isPrivate: true,
      ...(secret === true ? { isSecret: secret } : {}),
    });
    add(
      fields,
      ["configs", name],
      secret === true ? { secret: "true", registry } : { binary: binary && "true" },
    );
  }
  for (const list of ["initContainers", "containers"] as const) {
    const containers = spec.template[list];
    // List the containers' names as one value, so that a change of their start order appears in the diff.
    if (containers.length > 1) add(fields, [list], containers.map(({ name }) => name).join(", "));
    for (const container of containers)
      addContainer(fields, isShort ? [] : [list, container.name], container);
  }
  return fields;
}

/** Includes the settings that `apply` derives from the volume's users. */
function fieldsOfVolume(volume: string, spec: DeploymentSpec): ReadonlyMap<string, FieldText> {
  const fields = new Map<string, FieldText>();
  add(fields, [], writtenVolume(volume, spec));
  const { beside, followers, userResources: reserved } = spec.holder ?? {};
  const derived = {
    "placement with its users' rules": formatPlace(spec.place),
    "follows the volume": beside,
    "followed by the volumes": followers?.join(", "),
    "its users mount": spec.holder?.userPaths?.join(", "),
    "its users' runtime": spec.holder?.userRuntime,
    "its users' devices": spec.holder?.userDevices?.join(", "),
    "its users reserve":
      reserved && `${reserved.cpuMillis / 1_000} CPU and ${exactBytes(reserved.memoryBytes)} of memory`,
  };
  for (const [path, text] of Object.entries(derived))
    if (text !== undefined) fields.set(path, { text, isPrivate: false });
  return fields;
}

/** Adds the list of host names, and the other fields of each host keyed by its name. */
function addHosts(fields: Map<string, FieldText>, hosts: readonly Written[]): void {
  const parts = hosts.map((item) => {
    if (typeof item === "string" || isList(item))
      return { name: typeof item === "string" ? item : "", others: {} };
    const { host, path, listen, ...others } = item;
    const end = item["exact"] === "true" && "$";
    const texts = [host, path, end, listen && ":", listen].filter((text) => typeof text === "string");
    return { name: texts.join(""), others };
  });
  add(fields, ["hosts"], parts.map(({ name }) => name).join(", "));
  for (const { name, others } of parts) add(fields, ["hosts", name], others);
}

function addContainer(
  fields: Map<string, FieldText>,
  path: readonly PathKey[],
  container: ContainerTemplate,
): void {
  const { name: _name, mounts: _mounts, files: _files, ...rest } = writtenContainer(container);
  add(fields, path, rest);
  for (const mount of container.mounts) add(fields, [...path, "mounts", mount.target], formatMount(mount));
  for (const mount of container.mounts) {
    const { bare, memory, size, group, groupChange, create, bindType, bind, subpath, shared } =
      writtenMount(mount);
    add(fields, [...path, "mounts", mount.target], {
      bare,
      memory,
      size,
      group,
      groupChange,
      create,
      bindType,
      subpath: bind && subpath,
      shared: bind && shared,
    });
    if (mount.kind !== "volume") continue;
    add(fields, [...path, "mounts", mount.target, "from"], isHeld(mount) ? undefined : mount.from);
    if (mount.csi !== undefined)
      add(fields, [...path, "mounts", mount.target, "csi"], writtenCsiSource(mount.csi));
    if (mount.remote === undefined) continue;
    const { options, ...source } = mount.remote;
    const at = [...path, "mounts", mount.target, "remote"];
    add(fields, at, source);
    if (options !== undefined)
      fields.set(formatPath([...at, "options"]), { text: options, isPrivate: true, isSecret: true });
  }
  for (const file of container.files) {
    const { content = "", secret } = file;
    add(fields, [...path, "files", file.path], { from: file.from, reload: file.reload });
    if (file.from === undefined)
      fields.set(formatPath([...path, "files", file.path, "content"]), {
        text: content,
        isPrivate: true,
        ...(secret === true ? { isSecret: secret } : {}),
      });
    // Omit `binary` for a secret file, because it is derived from the secret content.
    if (secret !== true) add(fields, [...path, "files", file.path, "binary"], file.binary && "true");
    add(fields, [...path, "files", file.path, "secret"], secret === true ? "true" : undefined);
    add(fields, [...path, "files", file.path, "mode"], writtenMode(file.mode));
    add(fields, [...path, "files", file.path, "owner"], file.owner);
  }
}

function formatMount(mount: Mount): string {
  if (mount.kind === "tmpfs")
    return `tmpfs${mount.sizeBytes === 0 ? "" : ` of ${exactBytes(mount.sizeBytes)}`}${mount.exec ? ", exec" : ""}`;
  const access = mount.kind === "configSet" || mount.readOnly ? ", read-only" : "";
  if (mount.kind === "volume" && mount.snapshot !== undefined) return `snapshot ${mount.snapshot}${access}`;
  const source =
    mount.kind === "bind"
      ? mount.source
      : `${mount.subpath === undefined ? "" : `${mount.subpath} of `}${mount.kind} ${mount.kind === "volume" ? mount.volume : mount.name}`;
  const propagation =
    mount.kind === "bind" && mount.propagation !== undefined ? `, ${mount.propagation}` : "";
  const replicated = mount.kind === "volume" && isHeld(mount) ? ", replicated" : "";
  return `${source}${replicated}${access}${propagation}`;
}

/**
 * Flattens a value into `fields`, keyed by path. A list counts as one value: its order is either significant
 * or already canonical.
 */
function add(
  fields: Map<string, FieldText>,
  path: readonly PathKey[],
  value: Written | undefined,
  isPrivate = false,
): void {
  if (value === undefined) return;
  const set = (text: string): void =>
    void fields.set(formatPath(path), {
      text,
      isPrivate: isPrivate || withoutHashes(text, withheld).includes(withheld),
    });
  if (typeof value === "string") set(value);
  else if (isList(value)) {
    if (value.length > 0) set(JSON.stringify(value));
  } else
    for (const [key, member] of Object.entries(value))
      add(fields, [...path, key], member, privateMaps.has(path.at(-1)));
}

function isList(value: Written): value is readonly Written[] {
  return Array.isArray(value);
}
