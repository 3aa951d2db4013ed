/** Resolves a workload's references to other objects, and collects its own configs. */
import type { ConfigMap } from "kubernetes-types/core/v1";
import { contentOfBytes, type FileContent } from "../../../model/container/file-content.ts";
import { formatKey } from "../../object.ts";
import type { Draft } from "../draft.ts";
import type { Field } from "../field.ts";
import { configNameOf, digestOf } from "../names.ts";
import type { ObjectIndex } from "../object-index.ts";
import { canonicalJson } from "../../../model/canonical-json.ts";
import { labelOf } from "../../../model/deployment/dns-label.ts";
import type { OwnConfig, SetEntry } from "../../../model/storage/sources.ts";

export type DataKind = "ConfigMap" | "Secret";

/** One key of a ConfigMap or Secret. */
export interface DataEntry extends FileContent {
  readonly key: string;
  readonly origin: Field;
}

export type SetEntryDraft = Readonly<Partial<Record<keyof SetEntry, string | undefined>>>;

export interface DataReference {
  readonly kind: DataKind;
  readonly name: Field<string>;
  readonly optional: Field<boolean>;
}

export function dataReference(
  kind: DataKind,
  field: Field<{ name?: string; optional?: boolean }>,
): DataReference {
  return { kind, name: field.get("name"), optional: field.get("optional") };
}

const importedKeysMax = 100_000;

const sections = ["data", "binaryData"] as const;

function entryOf(key: string, origin: Field<string>): DataEntry {
  const isEncoded = origin.object.kind === "Secret" || origin.path[0] === "binaryData";
  return { key, origin, ...contentOfBytes(Buffer.from(origin.value ?? "", isEncoded ? "base64" : "utf8")) };
}

export class References {
  readonly missing = new Set<string>();
  readonly configs = new Map<string, Draft>();
  /** The current configs, by each name that a kept template may have for them. */
  readonly contents = new Map<string, OwnConfig>();
  readonly sets = new Map<string, Draft>();
  /** A config that no set uses would be in the template hash, so it is added only with its set. */
  private readonly offered = new Map<string, Draft>();
  readonly index: ObjectIndex;
  /** Whether the workload is known to have host access. Its sets then share no name with a version that editors control. */
  readonly isOperatorOnly: boolean;

  constructor(index: ObjectIndex, isOperatorOnly = false) {
    this.isOperatorOnly = isOperatorOnly;
    this.index = index;
  }

  object<T>(kind: string, name: Field<string>, isOptional = false): Field<T> | undefined {
    if (name.value === undefined)
      return isOptional ? undefined : name.error(`the name of the ${kind} is missing`);
    const object = this.index.get<T>(kind, name.value);
    if (object === undefined && !isOptional) this.missing.add(formatKey({ kind, name: name.value }));
    return object;
  }

  entries({ kind, name, optional }: DataReference): readonly DataEntry[] {
    const object = this.object<ConfigMap>(kind, name, optional.value);
    if (this.index.importedKeys > importedKeysMax)
      return (
        name.error(
          `the workloads of this namespace import more than ${importedKeysMax} keys as variables or files: import only the needed keys`,
        ) ?? []
      );
    const entries = sections.flatMap((section) => object?.get(section).entries() ?? []);
    this.index.importedKeys += entries.length;
    return entries.map(([key, origin]) => entryOf(key, origin));
  }

  entry({ kind, name, optional }: DataReference, { value: key = "" }: Field<string>): DataEntry | undefined {
    const object = this.object<ConfigMap>(kind, name, optional.value);
    if (object === undefined) return undefined;
    const section = sections
      .map((one) => object.get(one))
      .find(({ value = {} }) => Object.hasOwn(value, key));
    if (section !== undefined) return entryOf(key, section.get(key));
    if (optional.value !== true) this.missing.add(`key ${key} of ${formatKey(object.object)}`);
    return undefined;
  }

  /** Adds the entry to the workload's configs, and returns a name that does not depend on the content. */
  addConfig({ key, origin, content, binary }: DataEntry, user: "set" | "file"): string {
    const { kind, name } = origin.object;
    // A variable in a config set cannot share its config with a file that is part of the version.
    const config =
      user === "file"
        ? configNameOf(kind, name, `${key}/`)
        : configNameOf(this.isOperatorOnly ? `host ${kind}` : kind, name, key);
    const value = { content, ...(binary && { binary }), ...(kind === "Secret" && { secret: true as const }) };
    (user === "set" ? this.offered : this.configs).set(config, origin.with(value));
    for (const one of [config, configNameOf(kind, name, key)])
      this.contents.set(one, { name: one, ...value });
    return config;
  }

  /**
   * Adds a config set, and returns its name. `identity` is the part of the pod that defines the set, so the pods
   * of an older version get new values only from the same definition.
   */
  addSet(label: string, identity: unknown, entries: readonly Field<SetEntryDraft>[]): string {
    for (const from of entries.flatMap(({ value }) => value?.from ?? []))
      this.configs.set(from, this.offered.get(from));
    const name = `${labelOf(label).slice(0, 50)}-${digestOf(canonicalJson(this.isOperatorOnly ? [identity, "host"] : identity))}`;
    this.sets.set(name, entries);
    return name;
  }
}
