/** The schema of a `TrafficReport`, for both the API and the RPC. */
import * as v from "valibot";
import { latencySamplesMax } from "../../model/ingress/traffic.ts";
import { countSchema, millisSchema, textSchema } from "../schemas/scalars.ts";

const counts = { requests: countSchema, errors: countSchema };
const listOf = <Item>(item: v.GenericSchema<Item>, lengthMax: number): v.GenericSchema<readonly Item[]> =>
  v.pipe(v.array(item), v.maxLength(lengthMax));

export const trafficReportSchema = v.object({
  ...counts,
  replicas: listOf(v.object({ instance: textSchema, ...counts }), 20_000),
  latenciesMs: listOf(v.pipe(millisSchema, v.minValue(0)), latencySamplesMax),
});
