/**
 * Schemas of the messages that feed the watch API. The node that serves a watch client receives deployment
 * status updates and excerpts of event histories from other nodes.
 */
import { programsSchema } from "../schemas/programs.ts";
import * as v from "valibot";
import type { StatusUpdate, Excerpt, LineId } from "../../model/watch/status-update.ts";
import type { Outline } from "../../model/problems/template-outline.ts";
import type { WatchedDeployment } from "../../model/watch/stream.ts";
import { historyEventSchema } from "../cohort/log-entries.ts";
import { countSchema, groupIdSchema, reachEntries } from "../schemas/scalars.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import { deploymentFieldsOf, peerViewRules } from "./deployments.ts";
import { documentViewEntries } from "./documents.ts";
import type { ViewRules } from "./view-rules.ts";

export const statusUpdatesMethod = "node.bulletins";

export function watchedDeploymentOf(is: ViewRules): Checked<WatchedDeployment> {
  const { spec: _spec, epoch: _epoch, freshness: _fresh, ...fields } = deploymentFieldsOf(is);
  return is.object({
    ...fields,
    images: v.array(v.string()),
    ports: v.array(is.port),
    exposure: reachEntries.exposure,
    labels: v.record(v.string(), v.string()),
    programs: v.exactOptional(programsSchema),
    application: v.exactOptional(v.string()),
    after: fields.awaits,
    specTag: v.exactOptional(v.string()),
    outline: is.object({
      images: v.array(is.object({ container: v.string(), image: v.string(), isAlwaysPulled: v.boolean() })),
      dataVolumes: v.array(v.string()),
      heldVolumes: v.exactOptional(v.array(v.string())),
      isHolder: v.exactOptional(v.literal(true)),
      canOverlap: v.boolean(),
      networkMode: v.exactOptional(v.string()),
      isOneOff: v.exactOptional(v.literal(true)),
      missing: v.exactOptional(v.string()),
    } satisfies FieldsOf<Outline>),
  } satisfies FieldsOf<WatchedDeployment>);
}

const statusUpdateSchema: Checked<StatusUpdate> = v.object({
  group: groupIdSchema,
  epoch: countSchema,
  firstEpoch: countSchema,
  index: countSchema,
  historyCount: countSchema,
  isSteward: v.boolean(),
  digest: v.pipe(v.string(), v.regex(/^\w{1,64}$/)),
  is: watchedDeploymentOf(peerViewRules),
  document: v.exactOptional(v.object(documentViewEntries)),
});

/** A frame of the status update stream, sent as JSON like all views. An empty frame is a keepalive. */
export const statusUpdatesFrameSchema = v.object({
  bulletins: v.array(statusUpdateSchema),
  withdrawn: v.array(groupIdSchema),
  /** True once the sender has sent the initial status of all its cohorts. */
  isWhole: v.boolean(),
});

const markSchema: Checked<LineId> = v.object({
  lineage: v.pipe(v.string(), v.regex(/^[0-9a-f]{8}$/)),
  count: countSchema,
  isEnd: v.boolean(),
  trail: v.exactOptional(v.pipe(v.string(), v.regex(/^[0-9a-f]{4,64}$/))),
});

export const excerptRequestSchema = v.object({
  group: groupIdSchema,
  bookmark: v.array(markSchema),
  tail: v.exactOptional(countSchema),
});

const excerptSchema: Checked<Excerpt> = v.object({
  passed: v.array(markSchema),
  lines: v.array(v.object({ event: historyEventSchema, mark: markSchema })),
  hasGap: v.boolean(),
  isRelated: v.boolean(),
});

/** Empty if the node is not a member of the cohort. */
export const excerptResponseSchema = v.object({ excerpt: v.exactOptional(excerptSchema) });
