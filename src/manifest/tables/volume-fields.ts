/** The table of the fields of a volume document (see field.ts), which declares a shared volume. */
import * as v from "valibot";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { refused, type Outcome } from "../../model/outcome.ts";
import { heldVolumeNameMax } from "../../model/storage/guest-volume.ts";
import { formatSyncEvery } from "../../model/storage/sync-interval.ts";
import { sharedSyncEveryMsDefault } from "../../model/storage/volume-holder.ts";
import { parseCopies } from "../schemas/copies-schema.ts";
import { volumePlaceSchema, writtenPlace, type GivenPlace } from "../schemas/place-schema.ts";
import { parsedText } from "../schemas/text-schemas.ts";
import { parseName } from "../values/fields.ts";
import { deploymentFields } from "./deployment-fields.ts";
import { rowsOf, type Table } from "./field.ts";
import { required } from "./forms.ts";

export interface VolumeFields extends Pick<
  DeploymentSpec,
  "application" | "storageBytes" | "failover" | "syncEveryMs" | "verifyEveryMs"
> {
  readonly volume: string;
  readonly namespace?: string;
  readonly copies: number;
  readonly place?: GivenPlace;
}

function parseVolumeName(text: string): Outcome<string, string> {
  return text.length > heldVolumeNameMax
    ? refused(`is too long: the name of a replicated volume has at most ${heldVolumeNameMax} characters`)
    : parseName(text);
}

export const volumeFields: Table<VolumeFields> = {
  volume: {
    form: required(parsedText("a name", parseVolumeName)),
    type: "name",
    meaning: `Name of the volume, unique within its namespace. Deployments mount it with \`shared: true\`. Must be a DNS label of up to ${heldVolumeNameMax} characters.`,
    example: "uploads",
    flags: [],
    compose: undefined,
  },
  namespace: { ...deploymentFields.namespace, meaning: "Namespace of the volume and of its users." },
  application: {
    ...deploymentFields.application,
    meaning:
      "Application that the volume belongs to. Only this application can prune the volume or remove its second copy. Pruning keeps the data.",
  },
  copies: {
    form: {
      write: String,
      schema: v.pipe(
        parsedText("1 or 2", parseCopies),
        v.transform((copies) => copies ?? 1),
      ),
    },
    type: "whole number",
    meaning:
      "With `2`, two machines have the data, and all users move to the second when the first fails. With `1`, the volume is a plain shared volume. A change keeps the data, and stops the users once.",
    example: "2",
    flags: [],
    compose: { key: "x-muster-copies", as: "text" },
  },
  storageBytes: {
    ...deploymentFields.storageBytes,
    meaning:
      "Size of the volume, from 64Mi to 4Ti, rounded up to a whole Mi. The size can grow but not shrink.",
  },
  failover: {
    ...deploymentFields.failover,
    meaning:
      "When the secondary takes over from a dead node. `lease` waits until the old mount must have ended. `fast` does not wait, so users that are only cut off can run for 10 s more, without syncing a write.",
  },
  syncEveryMs: {
    ...deploymentFields.syncEveryMs,
    meaning:
      "How often Muster syncs the volume, from 100ms to 30s. A failover can lose newer files that their program has not synced itself.",
    absent: formatSyncEvery(sharedSyncEveryMsDefault),
  },
  verifyEveryMs: {
    ...deploymentFields.verifyEveryMs,
    meaning: "How often Muster compares the two copies, from 1m to 365d.",
  },
  place: {
    ...deploymentFields.place,
    form: { schema: v.optional(volumePlaceSchema), write: writtenPlace },
    meaning: "Placement rules for both copies, in addition to the rules of the volume's users.",
    absent: "any node that suits all users",
  },
};

export const volumeRows = rowsOf(volumeFields);
