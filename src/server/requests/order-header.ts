/**
 * The Muster-Order header of a write. The header names the versions of other deployments that the written
 * version waits for (a held update).
 */
import * as v from "valibot";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { orderOf, type DeclaredOrder } from "../../model/deployment/update-order.ts";
import { parseJson } from "../../wire/encoding/json.ts";
import { declaredOrderEntries } from "../../wire/schemas/version-order.ts";
import type { HeaderDoc } from "../http/endpoint.ts";

const example = '{"afterVersions": {"shop/migrate": {"templateHash": "...", "epoch": 1, "index": 7}}}';

export const orderHeader: HeaderDoc = {
  name: "Muster-Order",
  description: `JSON such as \`${example}\`, built from the responses to the writes of the deployments in \`after\`. The new version waits until these versions reach their conditions. \`"runsAgain": true\` creates a new version even if the template is unchanged.`,
};

const orderSchema = v.strictObject(declaredOrderEntries);

export function orderIn(headers: Headers, { after = {} }: DeploymentSpec): DeclaredOrder {
  const text = headers.get("muster-order");
  if (text === null) return {};
  const order = parseJson(orderSchema, text);
  if (order === undefined)
    throw new ProblemError({
      code: "invalid-request",
      message: `Muster-Order must be JSON such as ${example}`,
    });
  const other = Object.keys(order.afterVersions ?? {}).find((name) => !Object.hasOwn(after, name));
  if (other === undefined) return orderOf(order);
  throw new ProblemError({
    code: "invalid-request",
    message: `Muster-Order names ${JSON.stringify(other)}, which is not in the spec's "after" field`,
    next: 'add it to "after" with the state to wait for, or remove it from the header',
  });
}
