/**
 * Schema of the CLI commands that an error or status suggests to the user (`Advice`), for peer messages and
 * stored records. With a strict object constructor, the schema also describes API responses.
 */
import * as v from "valibot";
import {
  deploymentAdviceKinds,
  fleetAdviceKinds,
  machineAdviceKinds,
  type Advice,
} from "../../model/problems/advice.ts";
import { roles } from "../../model/permissions/caller.ts";
import { countSchema, deploymentNameSchema, textSchema } from "./scalars.ts";
import { peerRules, type Checked, type TemplateRules } from "./template.ts";

const optional = v.exactOptional;
const deployment = deploymentNameSchema;

export function adviceOf(object: TemplateRules["object"]): Checked<Advice> {
  return v.union([
    object({ kind: v.picklist(fleetAdviceKinds) }),
    object({ kind: v.picklist(machineAdviceKinds), nodeName: optional(textSchema) }),
    object({ kind: v.picklist(deploymentAdviceKinds), deployment: optional(deployment) }),
    object({ kind: v.picklist(["forget-node", "uncordon"]), nodeName: textSchema }),
    object({ kind: v.literal("list-deployments"), namespace: optional(textSchema) }),
    object({ kind: v.literal("find-deployment"), name: textSchema }),
    object({ kind: v.picklist(["open-namespace", "show-quota"]), namespace: textSchema }),
    object({
      kind: v.literal("grant-access"),
      name: textSchema,
      role: v.picklist(roles),
      namespaces: optional(v.array(textSchema)),
    }),
    object({ kind: v.literal("recover-store"), store: deployment }),
    object({ kind: v.picklist(["set-secret", "set-config"]), namespace: textSchema, name: textSchema }),
    object({ kind: v.literal("load-image"), image: textSchema, namespace: optional(textSchema) }),
    object({
      kind: v.literal("read-logs"),
      deployment,
      replica: optional(countSchema),
      container: optional(textSchema),
    }),
    object({ kind: v.literal("scale"), deployment, replicas: countSchema }),
    object({ kind: v.literal("undo"), deployment, version: countSchema }),
    object({
      kind: v.literal("move-data"),
      deployment,
      replica: optional(countSchema),
      to: optional(textSchema),
    }),
    object({ kind: v.literal("forget-data"), deployment, nodeName: textSchema }),
    object({
      kind: v.literal("keep-copy"),
      deployment,
      replica: optional(countSchema),
      nodeName: textSchema,
    }),
  ]);
}

const adviceSchema = adviceOf(peerRules.object);

/**
 * A list of suggested commands. Kinds that only a newer release knows are dropped. No information is lost,
 * because the text of the error or status repeats the suggestion.
 */
export const helpsSchema: Checked<readonly Advice[]> = v.pipe(
  v.array(v.unknown()),
  v.transform((all) =>
    all.flatMap((one) => {
      const read = v.safeParse(adviceSchema, one);
      return read.success ? [read.output] : [];
    }),
  ),
);
