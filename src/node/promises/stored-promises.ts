/** The promise table's rows in the node's store. */
import type { SupervisorEffect } from "../../core/supervisor/protocol.ts";
import type { PromiseTableRecord } from "../../core/supervisor/promises/records.ts";
import type { ImageStore } from "../../ports/image-store.ts";
import type { Store, StoreWrite } from "../../ports/store.ts";
import { decodeAs, encode } from "../../wire/encoding/codec.ts";
import { promiseTableRecordSchema } from "../../wire/cohort/promise-table.ts";
import { withPins } from "./spec/pinned-images.ts";
import { withUnnamedData } from "./spec/image-volumes.ts";
import { fitted } from "../../wire/encoding/fit.ts";

export async function loadRecords(
  store: Pick<Store, "scan">,
  images: ImageStore,
): Promise<PromiseTableRecord[]> {
  const stored = await store.scan("promises");
  const records = stored.map(({ value }) => decodeAs(promiseTableRecordSchema, value));
  return Promise.all(records.map(async (record) => withUnnamedData(images, await withPins(images, record))));
}

export function writesOf(effect: Extract<SupervisorEffect, { readonly kind: "persist" }>): StoreWrite[] {
  return [
    ...effect.records.map((record): StoreWrite => ({
      kind: "put",
      table: "promises",
      key: record.kind === "promise" ? record.terms.id : record.promise,
      value: encode(fitted(promiseTableRecordSchema, record)),
    })),
    ...effect.removed.map((key): StoreWrite => ({ kind: "delete", table: "promises", key })),
  ];
}
