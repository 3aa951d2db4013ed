/** Schema of the resource warnings of a node or a replica, for gossip, status reports and the API. */
import * as v from "valibot";
import { warningKinds, type ResourceWarning } from "../../model/usage/warnings.ts";
import { openEnumSchema } from "./scalars.ts";
import type { Checked, FieldsOf } from "./template.ts";

export const warningFields = {
  kind: openEnumSchema(warningKinds),
  subject: v.exactOptional(v.string()),
  isNodeDisk: v.exactOptional(v.literal(true)),
} satisfies FieldsOf<ResourceWarning>;

export const warningsSchema: Checked<readonly ResourceWarning[]> = v.array(v.object(warningFields));
