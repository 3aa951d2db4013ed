/**
 * Schemas for the last hour of resource usage: the RPC to one machine, and the API response that combines all
 * machines.
 */
import * as v from "valibot";
import {
  pastSteps,
  type OwnPast,
  type PastUsageRequest,
  type PastUsageView,
} from "../../model/usage/past-usage.ts";
import { countSchema, measureSchema } from "../schemas/scalars.ts";
import type { Checked } from "../schemas/template.ts";
import { peerViewRules } from "./deployments.ts";
import { pageEntries } from "./page.ts";
import type { ViewRules } from "./view-rules.ts";

const text = v.string();

export const pastUsageRequestSchema: Checked<PastUsageRequest> = v.object({
  namespaces: v.exactOptional(v.array(v.string())),
  name: v.exactOptional(v.string()),
  steps: countSchema,
  containersMax: countSchema,
});

function pastFieldsOf(is: ViewRules) {
  const samples = v.pipe(v.array(v.nullable(is.count)), v.maxLength(pastSteps));
  const usageFields = { cpuMillis: samples, memoryBytes: samples };
  return {
    machine: is.object(usageFields),
    containers: v.array(
      is.object({ namespace: text, name: text, replica: is.count, container: text, ...usageFields }),
    ),
    omitted: is.count,
  };
}

export const nodePastUsageSchema: Checked<OwnPast> = v.object({
  ageMs: measureSchema,
  ...pastFieldsOf(peerViewRules),
});

export function pastUsageOf(is: ViewRules): Checked<PastUsageView> {
  const untilMs = v.pipe(
    v.number(),
    v.description("The end of the last sampling interval, by the responding node's clock."),
  );
  return is.object({
    nodes: v.array(is.object({ node: text, nodeName: text, untilMs, stepMs: is.count, ...pastFieldsOf(is) })),
    unreachable: v.array(text),
    ...pageEntries,
    lacking: v.pipe(v.array(text), v.description("Always empty.")),
  });
}
