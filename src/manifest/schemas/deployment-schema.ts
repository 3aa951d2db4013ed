/**
 * The valibot schema of a Muster manifest, built from the field tables in ../tables. Every YAML scalar
 * arrives as a string (see source.ts), and each field's schema parses that string.
 */
import * as v from "valibot";
import type { ContainerTemplate, ReplicaTemplate } from "../../model/deployment/spec.ts";
import { containerDefaults, mainContainerName } from "../../model/deployment/template.ts";
import { closedObject } from "../validation/check.ts";
import { conflictsOf } from "../validation/conflicts.ts";
import { containersMax, parseName } from "../values/fields.ts";
import { hostConflicts } from "./hosts-schema.ts";
import { jobConflicts, restartWithJobError, withRestartOfJob } from "./job-schema.ts";
import { orderConflicts } from "./after-schema.ts";
import { placeConflict } from "./place-schema.ts";
import { containerFields } from "../tables/container-fields.ts";
import { deploymentFields } from "../tables/deployment-fields.ts";
import { entriesOf, readFields } from "../tables/field.ts";
import { replicaFields } from "../tables/replica-fields.ts";
import { canonicalSpec, containerRows, deploymentRows, replicaRows } from "../tables/spec-fields.ts";
import { expected, field, issuePath, parsedText } from "./text-schemas.ts";
import { orderConflict, rolloutConflict } from "./update-schema.ts";
import { scaleConflict } from "../../model/deployment/autoscaling.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { hasReplicasWithScale } from "./scale-schema.ts";
import { warmConflict } from "../validation/warm-conflicts.ts";
import { sleepConflicts, type SleepConflictFields } from "../../model/deployment/sleep-conflicts.ts";
import { runtimeConflicts } from "../validation/runtime-conflicts.ts";
import {
  declaredCopiesConflict,
  storageWithoutCopies,
  syncEveryWithoutCopies,
  verifyEveryWithoutCopies,
  writeThroughWithoutCopies,
  type CopiesWording,
} from "../../model/storage/copies-conflicts.ts";
import { failoverConflict, fastBesideExclusive } from "../../model/storage/fast-failover.ts";
import { guestConflict } from "../../model/storage/guest.ts";
import { csiConflict } from "../../model/storage/csi-conflicts.ts";
import type { Conflict } from "../validation/conflict.ts";
import { snapshotMountConflict } from "../../model/storage/snapshot-mount.ts";
import { withoutStatements } from "./exposure-schema.ts";

/** The top-level fields of every manifest. */
export const topEntries = entriesOf([...deploymentRows, ...replicaRows]);
export const containerEntries = entriesOf(containerRows);
const initEntries = entriesOf(containerRows.filter(({ notOfInit }) => notOfInit === undefined));

function containersOf<const Entries extends v.ObjectEntries>(entries: Entries) {
  return v.pipe(
    v.array(closedObject(entries), expected("a list of containers")),
    v.maxLength(containersMax, `more than ${containersMax} items`),
  );
}

/** Returns schema entries that reject known fields in the wrong place, with a reason. */
function refusedEntries(keys: readonly string[], why: (key: string) => string) {
  return Object.fromEntries(
    keys.map((key) => [key, v.optional(v.custom<never>(() => false, why(key)))] as const),
  );
}

const containerName = parsedText("a name", parseName);
const nameDocs = {
  type: "name",
  meaning: "Name of the container, unique within the replica.",
  example: "web",
};
const named = {
  name: v.optional(field(containerName, { ...nameDocs, absent: "`main` if there is only one container" })),
};

/** Rejects the fields that init containers cannot have, with a specific error. */
const notOfInit = refusedEntries(
  Object.keys(containerEntries).filter((key) => !(key in initEntries)),
  (key) => `an init container has no ${key}`,
);

export const longEntries = {
  containers: field(
    v.pipe(
      containersOf({ ...named, ...containerEntries }),
      v.minLength(1, "expected at least one container"),
    ),
    {
      type: "list of containers",
      meaning:
        "Containers of each replica. They run on the same node and share the network, host name and IPC namespace. They start in the listed order and stop in reverse order. For a single container, you can put its fields at the top level instead.",
      example: "[{name: web, image: nginx}, {name: log, image: tail}]",
    },
  ),
  initContainers: v.optional(
    field(
      containersOf({
        name: field(containerName, { ...nameDocs, example: "init" }),
        ...initEntries,
        ...notOfInit,
      }),
      {
        type: "list of containers",
        meaning:
          "Containers that run one at a time before any of `containers` starts. Each must exit successfully. Init containers cannot have ports, probes, a `preStop` hook or a stop signal.",
        example: "[{name: init, image: busybox, command: [sleep, 1]}]",
      },
    ),
    [],
  ),
};

type At = (list: "containers" | "initContainers", index: number) => Conflict["path"];

type CheckedFields = Readonly<Record<string, unknown>>;

/** Builds a container. Fields that init containers cannot set get their defaults. */
function containerOf(name: string, fields: CheckedFields): ContainerTemplate {
  return { ...containerDefaults, name, ...readFields(containerFields, fields) };
}

/** Builds the spec from either the single-container or the multi-container form. */
function specOf(
  fields: CheckedFields & { readonly initContainers: readonly { readonly name: string }[] },
  containers: readonly ContainerTemplate[],
) {
  const initContainers = fields.initContainers.map((container) => containerOf(container.name, container));
  const template: ReplicaTemplate = { ...readFields(replicaFields, fields), initContainers, containers };
  const { scaling, ...deployment } = readFields(deploymentFields, fields);
  return { ...deployment, ...scaling, template };
}

type AddIssue = (info: {
  readonly message: string;
  readonly path?: [v.IssuePathItem, ...v.IssuePathItem[]];
}) => void;

/** Converts the path of a spec's field to the path of that field in the manifest. */
function manifestPath(path: Conflict["path"], at: At): Conflict["path"] {
  const [first, key, index, ...rest] = path;
  if (first !== "template") return path;
  if (key === "containers" && typeof index === "number") return [...at(key, index), ...rest];
  return replicaRows.filter((row) => row.key === key).map(({ name }) => name);
}

/** Reports each conflict as an issue at its path in the document. */
function addConflicts(spec: SleepConflictFields, at: At, addIssue: AddIssue): void {
  const withSleep = sleepConflicts(spec).map(({ path, reason }) => ({
    path: manifestPath(path, at),
    message: `cannot be combined with scale to zero (min: 0): ${reason}`,
  }));
  const warm = warmConflict(spec);
  const withWarm = warm === undefined ? [] : [{ path: ["warm"], message: warm }];
  for (const { path, message } of [
    ...conflictsOf(spec.template, at),
    ...runtimeConflicts(spec, at),
    ...withSleep,
    ...withWarm,
  ]) {
    const items = issuePath(spec, path);
    addIssue({ message, ...omitUndefined({ path: items }) });
  }
}

const shortSchema = v.pipe(
  closedObject({ ...topEntries, ...containerEntries, initContainers: longEntries.initContainers }),
  v.transform((fields) => specOf(fields, [containerOf(mainContainerName, fields)])),
  v.rawCheck(({ dataset, addIssue }) => {
    const at: At = (list, index) => (list === "initContainers" ? [list, index] : []);
    if (dataset.typed) addConflicts(dataset.value, at, addIssue);
  }),
);

/** Rejects container fields at the top level when `containers` is present. */
const misplaced = refusedEntries(
  Object.keys(containerEntries),
  () => "cannot be combined with containers: move it into one of the containers",
);

const longSchema = v.pipe(
  closedObject({ ...topEntries, ...longEntries, ...misplaced }),
  v.rawTransform(({ dataset, addIssue }) => {
    const fields = dataset.value;
    const containers = fields.containers.map((container, index) => {
      const isAlone = fields.containers.length === 1;
      if (container.name === undefined && !isAlone) {
        const path = issuePath(fields, ["containers", index, "name"]);
        const message = "name is missing: it is required when there are several containers";
        addIssue({ message, ...omitUndefined({ path }) });
      }
      return containerOf(container.name ?? mainContainerName, container);
    });
    return specOf(fields, containers);
  }),
  v.rawCheck(({ dataset, addIssue }) => {
    if (dataset.typed) addConflicts(dataset.value, (list, index) => [list, index], addIssue);
  }),
);

function hasFields(input: unknown, ...names: readonly string[]): boolean {
  return (
    typeof input === "object" &&
    input !== null &&
    names.every((name) => Reflect.get(input, name) !== undefined)
  );
}

function scaleCheck(written: unknown) {
  return v.rawCheck<ReturnType<typeof specOf>>(({ dataset, addIssue }) => {
    if (!dataset.typed) return;
    const [name, message] = hasReplicasWithScale(written)
      ? ["replicas", "cannot be combined with scale, which sets the number of replicas: leave it out"]
      : ["scale", scaleConflict(dataset.value)];
    const path = issuePath(dataset.value, [name]);
    if (message !== undefined) addIssue({ message, ...omitUndefined({ path }) });
  });
}

/**
 * Checks for fields that a job cannot have. `written` is the manifest before defaults are applied, which
 * shows whether the user set a restart policy.
 */
function jobCheck(written: unknown) {
  return v.rawCheck<ReturnType<typeof specOf>>(({ dataset, addIssue }) => {
    if (!dataset.typed) return;
    const own = hasFields(written, "job", "restart")
      ? [{ path: ["restart"], message: restartWithJobError }]
      : [];
    for (const { path, message } of [...own, ...jobConflicts(dataset.value)]) {
      const items = issuePath(dataset.value, path);
      addIssue({ message, ...omitUndefined({ path: items }) });
    }
  });
}

/** `written` is the manifest before defaults are applied, which shows whether the user set a guarantee. */
function copiesCheck(written: unknown, wording: CopiesWording | undefined) {
  return v.rawCheck<ReturnType<typeof specOf>>(({ dataset, addIssue }) => {
    if (!dataset.typed) return;
    const spec = dataset.value;
    const refuse = (name: string, message: string): void =>
      addIssue({ message, ...omitUndefined({ path: issuePath(spec, [name]) }) });
    if (spec.template.copies === undefined) {
      if (spec.storageBytes !== undefined) refuse("storage", storageWithoutCopies(wording));
      if (spec.syncEveryMs !== undefined) refuse("syncEvery", syncEveryWithoutCopies(wording));
      if (spec.verifyEveryMs !== undefined) refuse("verifyEvery", verifyEveryWithoutCopies(wording));
      if (spec.template.writeThrough === true) refuse("writeThrough", writeThroughWithoutCopies(wording));
    }
    const conflict = declaredCopiesConflict(
      hasFields(written, "guarantee") ? { guarantee: "available", ...spec } : spec,
      wording,
    );
    if (conflict !== undefined) refuse("copies", conflict);
    const failover = failoverConflict(spec, wording?.key);
    if (failover !== undefined) refuse("failover", failover);
    else if (spec.failover !== undefined && spec.guarantee !== undefined && hasFields(written, "guarantee"))
      refuse("failover", fastBesideExclusive);
  });
}

function csiCheck(written: unknown) {
  return v.rawCheck<ReturnType<typeof specOf>>(({ dataset, addIssue }) => {
    if (!dataset.typed) return;
    const spec = dataset.value;
    const message = csiConflict(hasFields(written, "guarantee") ? { guarantee: "available", ...spec } : spec);
    if (message !== undefined) addIssue({ message });
  });
}

/** Returns the deployment schema. `namespace` is the default for manifests that do not set one. */
export const deploymentSchema = (namespace: string, wording?: CopiesWording) =>
  v.pipe(
    v.lazy((input: unknown) =>
      v.pipe(
        hasFields(input, "containers") ? longSchema : shortSchema,
        scaleCheck(input),
        jobCheck(input),
        copiesCheck(input, wording),
        csiCheck(input),
      ),
    ),
    v.rawCheck(({ dataset, addIssue }) => {
      if (!dataset.typed) return;
      const { after = {}, name, namespace: own = namespace, place, replicas } = dataset.value;
      if (place?.everywhere === true && replicas > 1) {
        const path = issuePath(dataset.value, ["replicas"]);
        const message =
          "cannot be combined with place.everywhere, which runs one replica on each node: leave it out";
        addIssue({ message, ...omitUndefined({ path }) });
      }
      const unmountable = guestConflict(dataset.value) ?? snapshotMountConflict(dataset.value);
      if (unmountable !== undefined) addIssue({ message: unmountable });
      const unplaceable = place === undefined ? undefined : placeConflict(place, { namespace: own, name });
      if (unplaceable !== undefined) {
        const path = issuePath(dataset.value, ["place", "on"]);
        addIssue({ message: unplaceable, ...omitUndefined({ path }) });
      }
      for (const conflict of orderConflicts(after, { namespace: own, name })) {
        const path = issuePath(dataset.value, ["after", conflict.name]);
        addIssue({ message: conflict.message, ...omitUndefined({ path }) });
      }
      for (const { path, message } of hostConflicts(dataset.value)) {
        const items = issuePath(dataset.value, path);
        addIssue({ message, ...omitUndefined({ path: items }) });
      }
      const other = rolloutConflict(dataset.value);
      if (other !== undefined)
        addIssue({
          message: other[1],
          ...omitUndefined({ path: issuePath(dataset.value, other[0].split(".")) }),
        });
      const conflict = orderConflict(dataset.value, dataset.value.template);
      if (conflict === undefined) return;
      const path = issuePath(dataset.value, ["update", "order"]);
      addIssue({ message: conflict, ...omitUndefined({ path }) });
    }),
    v.rawTransform(({ dataset, addIssue }) => {
      const { spec, differing } = withoutStatements(
        canonicalSpec({ namespace, ...withRestartOfJob(dataset.value) }),
      );
      for (const key of differing)
        addIssue({ message: `the port ${key} is both public and private: choose one` });
      return spec;
    }),
  );
