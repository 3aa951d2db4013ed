/**
 * The file that lists the pending work of a fleet restore. It is written atomically with the node's identity,
 * and deleted once everything that it lists has been created. An agent that is killed in between therefore
 * resumes the restore.
 */
import type { Run } from "../../model/jobs/job.ts";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import type { AccessView } from "../../model/permissions/access.ts";
import type { Pin } from "../../model/images/pin.ts";
import type { NamedQuota } from "../../model/quota/quota.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { accountSchema, grantFieldsSchema, keptTokenSchema } from "../../wire/schemas/access.ts";
import { runFields } from "../../wire/schemas/job.ts";
import { pinsSchema, specSchema } from "../../wire/schemas/domain.ts";
import { quotaFieldsOf } from "../../wire/schemas/quota.ts";
import { countSchema, nameSchema, idSchema } from "../../wire/schemas/scalars.ts";
import { identityDirectory } from "./identity.ts";
import type { SavedStore } from "../../model/storage/store.ts";
import { savedStoreSchema } from "./saved-store.ts";
import type { NodeId } from "../../model/ids.ts";
import type { SavedDocument } from "../../model/storage/document.ts";
import { savedDocumentEntries } from "../../wire/views/documents.ts";
import { errorCode } from "../../model/error-message.ts";

/** A deployment as its leader reported it for a backup. */
export interface SavedDeployment {
  readonly epoch: number;
  readonly spec: DeploymentSpec;
  readonly pins?: readonly Pin[];
  /** The latest run, if the deployment is a job. */
  readonly lastRun?: Run;
  /** The nodes with current copies of replicated volumes. The restored replicas wait for these copies. */
  readonly copies?: readonly { readonly replica: number; readonly node: NodeId }[];
  /** The nodes with the other replicas' data, if that data has off-site backups. These replicas wait too. */
  readonly dataNodes?: readonly { readonly replica: number; readonly node: NodeId }[];
  /** Set if the deployment's namespace was closed to other namespaces. */
  readonly isClosed?: true;
}

export interface Restored {
  readonly deployments: readonly SavedDeployment[];
  /** `NAMESPACE/NAME` of the deployments that the backup lists but does not contain. */
  readonly missing: readonly string[];
  /** Addresses of the fleet's machines at the time of the backup. */
  readonly addresses: readonly string[];
  readonly people?: AccessView;
  readonly quotas?: readonly NamedQuota[];
  readonly stores?: readonly SavedStore[];
  readonly documents?: readonly SavedDocument[];
}

const fileName = "restored.json";

/**
 * Schema of the saved grants. Unknown fields are rejected instead of dropped, because a dropped field might
 * have restricted a grant.
 */
export const usersSchema = v.strictObject({
  access: v.array(
    v.strictObject({
      name: accountSchema,
      ...grantFieldsSchema.entries,
      token: v.exactOptional(
        v.object({ ...keptTokenSchema.entries, isExpired: v.exactOptional(v.literal(true)) }),
      ),
    }),
  ),
  takenBack: v.array(accountSchema),
});

export const quotasSchema = v.array(
  v.strictObject({ name: nameSchema, quota: v.strictObject(quotaFieldsOf(countSchema)) }),
);

export const savedCopiesSchema = v.array(v.object({ replica: countSchema, node: idSchema }));

const restoredSchema = v.object({
  deployments: v.array(
    v.object({
      epoch: countSchema,
      spec: specSchema,
      pins: v.exactOptional(pinsSchema),
      copies: v.exactOptional(savedCopiesSchema),
      dataNodes: v.exactOptional(savedCopiesSchema),
      lastRun: v.exactOptional(v.object(runFields)),
      isClosed: v.exactOptional(v.literal(true)),
    }),
  ),
  missing: v.array(v.string()),
  addresses: v.optional(v.array(v.string()), []),
  people: v.exactOptional(usersSchema),
  quotas: v.exactOptional(quotasSchema),
  stores: v.exactOptional(v.array(savedStoreSchema)),
  documents: v.exactOptional(v.array(v.strictObject(savedDocumentEntries))),
});

/** Returns the extra files to pass to `saveIdentity`. */
export function restoredFiles(restored: Restored): Readonly<Record<string, string>> {
  return { [fileName]: JSON.stringify(restored) };
}

/** Returns the pending restore, or undefined if this node is not restoring a fleet. */
export function readRestored(dataDirectory: string): Restored | undefined {
  let text: string;
  try {
    text = readFileSync(pathIn(dataDirectory), "utf8");
  } catch (error) {
    if (errorCode(error) === "ENOENT") return undefined;
    throw error;
  }
  return v.parse(restoredSchema, JSON.parse(text));
}

export function deleteRestored(dataDirectory: string): void {
  rmSync(pathIn(dataDirectory), { force: true });
}

function pathIn(dataDirectory: string): string {
  return join(dataDirectory, identityDirectory, fileName);
}
