/** The fields `document`, which has its own size limit, and `missing`. */
import * as v from "valibot";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import {
  missingLengthMax,
  templateDocumentBytesMax,
  withoutDocument,
} from "../../model/deployment/template-document.ts";

export const documentSchema = v.pipe(
  v.string("expected a text"),
  v.check(
    (text) => Buffer.byteLength(text) <= templateDocumentBytesMax,
    `larger than ${templateDocumentBytesMax / 1024} KiB`,
  ),
  v.check((text) => text.isWellFormed(), "is not valid Unicode"),
);

export const missingSchema = v.pipe(
  v.string("expected a text"),
  v.maxLength(missingLengthMax, `longer than ${missingLengthMax} characters`),
  v.regex(/^[ -~]+$/, "expected one line of printable ASCII"),
);

/** Returns the size that counts towards `specBytesMax`. Own configs have their own limit too. */
export function specBytesOf(spec: { readonly template: ReplicaTemplate }): number {
  return Buffer.byteLength(
    JSON.stringify({ ...spec, template: { ...withoutDocument(spec.template), ownConfigs: undefined } }),
  );
}
