/** Schemas of the CSI data in stores and in messages between nodes. */
import * as v from "valibot";
import type { CsiAttachment, CsiCreation, CsiNeed, CsiRecord } from "../../model/storage/csi.ts";
import { countSchema, idSchema, textSchema } from "./scalars.ts";
import { embeddedConfigSchema, type Checked, type FieldsOf } from "./template.ts";

const optional = v.exactOptional;
const values = v.record(v.string(), v.string());
const access = optional(v.literal("many"));
const mark = optional(v.literal(true));

export const csiNeedsSchema: Checked<readonly CsiNeed[]> = v.pipe(
  v.array(
    v.object({
      driver: textSchema,
      id: optional(textSchema),
      owner: textSchema,
      volume: textSchema,
      perReplica: mark,
    } satisfies FieldsOf<CsiNeed>),
  ),
  v.maxLength(1_024),
);

export const csiRecordSchema: Checked<CsiRecord> = v.object({
  owner: v.string(),
  name: v.string(),
  driver: v.string(),
  creation: optional(
    v.object({
      name: v.string(),
      sizeBytes: optional(countSchema),
      parameters: values,
      fsType: optional(v.string()),
      access,
      topology: optional(values),
    } satisfies FieldsOf<CsiCreation>),
  ),
  volume: optional(
    v.object({ id: v.string(), context: values, bytes: countSchema, topologies: v.array(values) }),
  ),
  secret: optional(embeddedConfigSchema),
  attachments: v.array(
    v.object({
      node: idSchema,
      nodeName: v.string(),
      nodeId: v.pipe(v.string(), v.nonEmpty()),
      access,
      leasedBy: optional(v.string()),
      isForgotten: mark,
    } satisfies FieldsOf<CsiAttachment>),
  ),
  usedAtMs: countSchema,
  isDeleting: mark,
} satisfies FieldsOf<CsiRecord>);
