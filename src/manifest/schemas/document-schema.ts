/** The field `document`, which has its own size limit. */
import * as v from "valibot";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { templateDocumentBytesMax, withoutDocument } from "../../model/deployment/template-document.ts";

export const documentSchema = v.pipe(
  v.string("expected a text"),
  v.check(
    (text) => Buffer.byteLength(text) <= templateDocumentBytesMax,
    `larger than ${templateDocumentBytesMax / 1024} KiB`,
  ),
  v.check((text) => text.isWellFormed(), "is not valid Unicode"),
);

/** Returns the size that counts towards `specBytesMax`. Own configs have their own limit too. */
export function specBytesOf(spec: { readonly template: ReplicaTemplate }): number {
  return Buffer.byteLength(
    JSON.stringify({ ...spec, template: { ...withoutDocument(spec.template), ownConfigs: undefined } }),
  );
}
