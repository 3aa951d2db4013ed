/** The schema of a node's outages, for gossip, views and the node's own database. */
import * as v from "valibot";
import { outageKinds, outageScoreMax } from "../../model/fleet/outages.ts";
import { countSchema, measureSchema } from "./scalars.ts";

export const outagesFields = {
  score: v.pipe(v.number(), v.minValue(0), v.maxValue(outageScoreMax)),
  count: countSchema,
  lastMs: measureSchema,
  lastKind: v.picklist(outageKinds),
};

export const outagesSchema = v.object(outagesFields);
