/** The RPC that reads documents from a cohort member. */
import * as v from "valibot";
import { countSchema, groupIdSchema } from "../schemas/scalars.ts";
import { redirectResponses } from "../stores/methods.ts";
import { documentEntries, versionDocumentEntries } from "../views/documents.ts";

export const readDocuments = {
  name: "cohort.documents",
  request: v.object({
    group: groupIdSchema,
    /** `metadata` is a document with empty content. `versions` is for the cohort of a deployment. */
    part: v.picklist(["metadata", "content", "versions"]),
    /** Allows a member other than the leader to respond. */
    isStale: v.boolean(),
  }),
  response: v.variant("kind", [
    v.object({
      kind: v.literal("read"),
      isDeleted: v.boolean(),
      specVersion: countSchema,
      epoch: countSchema,
      document: v.exactOptional(v.object(documentEntries)),
      versions: v.exactOptional(v.array(v.object(versionDocumentEntries))),
    }),
    ...redirectResponses,
  ]),
} as const;
