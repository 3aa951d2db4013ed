/** The record kinds that the directory stores. docs/internals/recipes.md explains how to add one. */
import type * as v from "valibot";
import { access } from "./access.ts";
import { addressBlock } from "./address-block.ts";
import { cohortRecord } from "./cohort-record.ts";
import { dataPlaces } from "./data-locations.ts";
import { deploymentIndex } from "./deployment-index.ts";
import type { Kind } from "./kind.ts";
import { namespaces } from "./namespaces.ts";
import { quotas } from "./quotas.ts";
import { volumeLocation } from "./volume-location.ts";
import { loadedImages } from "./loaded-images.ts";
import { storageQuotas } from "./storage-quotas.ts";

const table = {
  charter: cohortRecord,
  index: deploymentIndex,
  namespaces,
  "data-places": dataPlaces,
  "volume-home": volumeLocation,
  access,
  quotas,
  "storage-quotas": storageQuotas,
  "loaded-images": loadedImages,
  "address-block": addressBlock,
};

export type RecordKind = keyof typeof table;

/** The entry type of each kind. */
export type Entries = { [K in RecordKind]: v.InferOutput<(typeof table)[K]["schema"]> };

/** The table, typed so that `kinds[record.kind]` accepts the entries of that record. */
export const kinds: { readonly [K in RecordKind]: Kind<Entries[K]> } = table;

export const recordKinds = Object.keys(table).filter((kind): kind is RecordKind => kind in table);
