/** The RPCs with which nodes copy and query audit records. */
import * as v from "valibot";
import { countSchema, idSchema, millisSchema, textSchema } from "../schemas/scalars.ts";

const optionalText = v.exactOptional(textSchema);

export const auditRecordSchema = v.object({
  ...v.entriesFromList(["user", "action", "target", "details", "outcome", "nodeName"], textSchema),
  ...v.entriesFromList(["sudoUser", "namespace"], optionalText),
  ...v.entriesFromList(["id", "node"], idSchema),
  atMs: millisSchema,
});
const records = v.object({ records: v.array(auditRecordSchema) });

export const auditMethods = {
  copyAudit: { name: "audit.copy", request: records, response: v.object({}) },
  /** Returns the newest matching records that the receiver has. */
  listAudit: {
    name: "audit.list",
    request: v.object({
      ...v.entriesFromList(["since", "until"], v.exactOptional(millisSchema)),
      ...v.entriesFromList(["user", "namespace"], optionalText),
      within: v.exactOptional(v.object({ namespaces: v.exactOptional(v.array(textSchema)) })),
      limit: countSchema,
    }),
    response: records,
  },
} as const;
