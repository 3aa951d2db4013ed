/** Exports a spec as a concise YAML manifest without default values. */
import * as v from "valibot";
import { exactBytes } from "../format/bytes.ts";
import { namespaceDefault } from "../model/deployment/declaration.ts";
import type { DeploymentSpec, Mount } from "../model/deployment/spec.ts";
import { mainContainerName } from "../model/deployment/template.ts";
import { tmpfsSource } from "./values/container.ts";
import { deploymentSchema } from "./schemas/deployment-schema.ts";
import { hasOnlyMain } from "./differences.ts";
import { everyField, manualOfSpec } from "./manual.ts";
import { writtenMount } from "./schemas/mount-schema.ts";
import { writtenSpec } from "./tables/spec-fields.ts";
import type { Written } from "./schemas/text-schemas.ts";
import { yamlText } from "./yaml/writer.ts";
import { heldVolumeOf } from "../model/storage/volume-holder.ts";
import { withHeldVolumes } from "../model/storage/held-mounts.ts";
import { writtenVolume } from "./volume-document.ts";

export type Fields = { readonly [key: string]: Written | undefined };

/**
 * Returns the manifest's fields in the order of the reference page. Parsing them with `parseManifests` gives
 * the same spec again.
 */
export function shortManifest(spec: DeploymentSpec): Fields {
  const volume = heldVolumeOf(spec);
  if (volume !== undefined) return withoutAbsent(writtenVolume(volume, spec));
  const long = withoutAbsent(withShortMounts(writtenSpec(spec), withHeldVolumes(spec, new Set())));
  const short = withoutDefaults(long, "", defaultsOf(minimalManifests));
  const {
    name,
    namespace,
    replicas,
    scale,
    hosts,
    aliases,
    allow,
    private: isPrivate,
    application,
    after,
    update,
    place,
    job,
    labels,
    initContainers,
    containers,
    ...rest
  } = short;
  const [main, second] = mapsIn(containers);
  const isAlone = main?.["name"] === mainContainerName && second === undefined;
  const listed = { initContainers, containers: isAlone ? [unnamed(main)] : containers };
  const what = isAlone && hasOnlyMain(spec) ? unnamed(main) : listed;
  return withoutAbsent({
    name,
    namespace,
    replicas,
    scale,
    hosts,
    aliases,
    allow,
    private: isPrivate,
    application,
    after,
    update,
    place,
    labels,
    ...what,
    ...rest,
    ...(spec.template.copies === undefined ? {} : { guarantee: undefined }),
    job,
  });
}

const bare = { name: "a", image: "a" };
const full = {
  ...bare,
  mounts: [{ volume: "a", target: "/a" }],
  files: [{ path: "/b", content: "a" }],
};

/**
 * Minimal manifests whose parsed form reveals the default values. Together they cover each map with optional
 * fields, both present and absent.
 */
const minimalManifests: readonly Fields[] = [
  { name: "a", containers: [bare] },
  { name: "a", containers: [bare], scale: { min: "0" } },
  { name: "a", containers: [bare], initContainers: [{ ...bare, name: "b" }] },
  {
    name: "a",
    containers: [
      {
        ...full,
        probes: {
          startup: { http: { port: "1" } },
          readiness: { grpc: { port: "1" } },
          liveness: { tcp: "1" },
        },
      },
    ],
  },
];

/** Default values as JSON, keyed by `parent.field`. */
type Defaults = ReadonlyMap<string, string>;

function defaultsOf(manifests: readonly Fields[]): Defaults {
  const defaults = new Map<string, string>();
  const add = (value: Written, given: Written | undefined, around: string): void => {
    if (isList(value)) value.forEach((item, at) => add(item, isList(given) ? given[at] : undefined, around));
    else if (isMap(value))
      for (const [key, member] of Object.entries(withoutAbsent(value))) {
        const inGiven = isMap(given) ? given[key] : undefined;
        if (inGiven === undefined) defaults.set(`${around}.${key}`, JSON.stringify(member));
        if (member !== undefined) add(member, inGiven, key);
      }
  };
  const schema = deploymentSchema(namespaceDefault);
  for (const manifest of manifests) add(writtenSpec(v.parse(schema, manifest)), manifest, "");
  return defaults;
}

/** Maps whose keys are chosen by the user. */
const namedMaps: ReadonlySet<string> = new Set([
  "programs",
  "requestHeaders",
  "parameters",
  "after",
  "env",
  "labels",
  "headers",
]);

function withoutDefaults(fields: Fields, around: string, defaults: Defaults): Fields {
  if (namedMaps.has(around)) return fields;
  const inside = (value: Written, key: string): Written => {
    if (isList(value)) return value.map((item) => inside(item, key));
    return isMap(value) ? withoutDefaults(value, key, defaults) : value;
  };
  return Object.fromEntries(
    Object.entries(fields).flatMap(([key, value]) =>
      value === undefined || JSON.stringify(value) === defaults.get(`${around}.${key}`)
        ? []
        : [[key, inside(value, key)]],
    ),
  );
}

/**
 * Fields whose values are written without quotes, because other YAML tools expect numbers or booleans there.
 */
const unquotedFields: ReadonlySet<string> = new Set(
  everyField(manualOfSpec())
    .filter(({ type }) => /^(whole number|true or false|port|amount of)/i.test(type))
    .map(({ name }) => name),
);

export function manifestText(manifest: Fields): string {
  return yamlText(manifest, (key, around) => !namedMaps.has(around) && unquotedFields.has(key));
}

function withShortMounts(fields: Fields, { template }: DeploymentSpec): Fields {
  const short = (list: "containers" | "initContainers"): readonly Written[] =>
    template[list].map((container, index) => {
      const written = mapsIn(fields[list])[index] ?? {};
      return { ...written, mounts: container.mounts.map(shortMount) };
    });
  return { ...fields, initContainers: short("initContainers"), containers: short("containers") };
}

/** Returns the short form of the mount if possible, otherwise the long form. */
function shortMount(mount: Mount): Written {
  if (mount.kind === "scratch" || mount.kind === "configSet") return writtenMount(mount);
  const { target } = mount;
  const isLong =
    mount.kind === "volume"
      ? (mount.csi ??
          mount.cache ??
          mount.bare ??
          mount.group ??
          mount.perReplica ??
          mount.shared ??
          mount.subpath ??
          mount.from ??
          mount.snapshot ??
          mount.remote) !== undefined
      : mount.kind === "bind" &&
        (mount.propagation ??
          mount.subpath ??
          mount.create ??
          mount.bindType ??
          mount.shared ??
          mount.group) !== undefined;
  if (isLong || target.includes(":") || (mount.kind === "bind" && mount.source.includes(":")))
    return writtenMount(mount);
  if (mount.kind === "tmpfs" && mount.exec === true) return writtenMount(mount);
  if (mount.kind === "tmpfs")
    return `${tmpfsSource}:${target}${mount.sizeBytes === 0 ? "" : `:${exactBytes(mount.sizeBytes)}`}`;
  return `${mount.kind === "bind" ? mount.source : mount.volume}:${target}${mount.readOnly ? ":ro" : ""}`;
}

function unnamed({ name: _name, ...container }: Fields): Fields {
  return container;
}

/**
 * Removes members whose value is undefined, because the manifest schema would report them as unknown keys.
 */
function withoutAbsent(fields: Fields): Fields {
  const present = (value: Written): Written => {
    if (isList(value)) return value.map(present);
    return isMap(value) ? withoutAbsent(value) : value;
  };
  return Object.fromEntries(
    Object.entries(fields).flatMap(([key, value]) => (value === undefined ? [] : [[key, present(value)]])),
  );
}

function mapsIn(list: Written | undefined): readonly Fields[] {
  return isList(list) ? list.filter((item): item is Fields => isMap(item)) : [];
}

function isList(value: Written | undefined): value is readonly Written[] {
  return Array.isArray(value);
}

function isMap(value: Written | undefined): value is Fields {
  return typeof value === "object" && !Array.isArray(value);
}
