/** The record kind that lists the images loaded for the fleet. Each entry is one load of one tag. */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import { pinSchema } from "../../../wire/schemas/domain.ts";
import { countSchema, idSchema, nameSchema, textSchema } from "../../../wire/schemas/scalars.ts";
import { compareText, type Kind } from "./kind.ts";

export interface LoadEntry {
  /** The entry's name. A new load may overwrite the slot of an obsolete one. */
  readonly slot: string;
  /** Higher than every version that the loading node knew, and at least its wall-clock time in ms. */
  readonly version: number;
  /** The tag as the user wrote it. */
  readonly reference: string;
  readonly digest: string;
  readonly architecture: string;
  readonly sizeBytes: number;
  /**
   * The wall-clock time of the last `image load`, or 0 if only `apply --build` has loaded the image.
   */
  readonly loadedAtMs: number;
  /** True once a user has removed the tag, or pulled it from its registry. Pins still find the image. */
  readonly isRemoved: boolean;
  /** The namespaces that may use the load, or `allNamespaces`. Protocol 6 records none, and lets all use it. */
  readonly namespaces?: readonly string[];
  /** The nodes that keep a copy. Empty once a user has deleted the image. */
  readonly holders: readonly NodeId[];
  /** Counts the changes of `holders`, `namespaces` and `loadedAtMs`. */
  readonly revision: number;
}

function text(entry: LoadEntry): string {
  const { slot, version, reference, digest, architecture, sizeBytes, isRemoved, holders, revision } = entry;
  return JSON.stringify([
    slot,
    version,
    reference,
    digest,
    architecture,
    sizeBytes,
    entry.loadedAtMs,
    isRemoved,
    holders,
    revision,
    ...(entry.namespaces === undefined ? [] : [entry.namespaces]),
  ]);
}

function compare(a: LoadEntry, b: LoadEntry): number {
  return (
    a.version - b.version ||
    Number(a.isRemoved) - Number(b.isRemoved) ||
    // A node with protocol 6 drops the field from its copy.
    Number(a.namespaces !== undefined) - Number(b.namespaces !== undefined) ||
    a.revision - b.revision ||
    compareText(text(a), text(b))
  );
}

export const loadedImages: Kind<LoadEntry> = {
  schema: v.object({
    slot: idSchema,
    version: countSchema,
    reference: textSchema,
    digest: pinSchema.entries.digest,
    architecture: nameSchema,
    sizeBytes: countSchema,
    loadedAtMs: countSchema,
    isRemoved: v.boolean(),
    namespaces: v.exactOptional(v.pipe(v.array(textSchema), v.readonly())),
    holders: v.pipe(v.array(idSchema), v.maxLength(16)),
    revision: countSchema,
  }),
  name: ({ slot }) => slot,
  merge: (a, b) => (compare(a, b) >= 0 ? a : b),
  text,
};
