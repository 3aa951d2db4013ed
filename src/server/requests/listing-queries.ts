/** Query parameters of the routes that list data from many nodes. */
import * as v from "valibot";
import { pastSteps } from "../../model/usage/past-usage.ts";
import { memberStatuses } from "../../model/fleet/member.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { expected } from "../../manifest/schemas/text-schemas.ts";
import { nameSchema, nodeText, queryCount, queryFlag } from "./request-schemas.ts";

const scope = v.optional(v.picklist(["fleet", "node"], expected("fleet or node")), "fleet");
export const scopeQuery = closedObject({ scope });
const someNodes = expected("1 to 1000");
const selection = {
  node: v.exactOptional(nodeText),
  status: v.exactOptional(v.picklist(memberStatuses, expected(memberStatuses.join(", ")))),
  namespace: v.exactOptional(nameSchema),
  name: v.exactOptional(nameSchema),
  after: v.exactOptional(v.pipe(v.string(), v.regex(/^(?!f{32})[0-9a-f]{32}$/, expected("a whole node id")))),
  limit: v.exactOptional(v.pipe(queryCount, v.minValue(1, someNodes), v.maxValue(1_000, someNodes))),
};
export const selectionQuery = closedObject(selection);
export const listingQuery = closedObject({ scope, ...selection });
export const nodesQuery = closedObject({
  scope: v.exactOptional(v.picklist(["fleet", "view"], expected("fleet or view"))),
  ...selection,
});
const shard = v.pipe(
  v.string(),
  v.regex(/^\d{1,6}\/\d{1,6}$/, expected("a shard such as 3/128")),
  v.transform((text) => ({ index: Number(text.split("/")[0]), count: Number(text.split("/")[1]) })),
  v.check(({ index, count }) => index < count, "expected a shard from 0/N to N-1/N"),
);
export const targetsQuery = v.pipe(
  closedObject({ shard: v.exactOptional(shard), namespace: v.exactOptional(nameSchema) }),
  v.check((query) => Object.keys(query).length < 2, "expected either shard or namespace"),
);
const someSteps = expected(`1 to ${pastSteps}`);
export const pastUsageQuery = closedObject({
  scope,
  ...selection,
  steps: v.exactOptional(v.pipe(queryCount, v.minValue(1, someSteps), v.maxValue(pastSteps, someSteps))),
  containers: v.exactOptional(queryFlag),
});
