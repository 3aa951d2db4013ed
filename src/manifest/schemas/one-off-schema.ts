/**
 * Schema and conflict checks for `oneOff`, which marks a deployment created by `muster run --rm` or `--from`.
 */
import * as v from "valibot";
import type { OneOff, ReplicaTemplate } from "../../model/deployment/spec.ts";
import { closedObject } from "../validation/check.ts";
import { parseName, parseReplicas } from "../values/fields.ts";
import type { Form } from "../tables/field.ts";
import { field, parsedText } from "./text-schemas.ts";
import type { Conflict } from "../validation/conflict.ts";

const oneOffSchema = closedObject({
  from: v.exactOptional(
    field(parsedText("a name", parseName), {
      type: "name",
      meaning:
        "Deployment in the same namespace whose identity the run assumes. The run matches `allow` rules for that deployment and mounts its volumes. A secret file without content gets that deployment's content.",
      example: "wiki",
    }),
  ),
  replica: v.exactOptional(
    field(parsedText("a whole number", parseReplicas), {
      type: "whole number",
      meaning: "Index of the replica of `from` whose data the run mounts.",
      example: "1",
      absent: "0",
    }),
  ),
});

export const oneOffForm: Form<OneOff | undefined> = {
  schema: v.optional(oneOffSchema),
  write: ({ from, replica }) => ({ from, replica: replica?.toString() }),
  canonical: ({ replica = 0, ...rest }) => (replica === 0 ? rest : { ...rest, replica }),
};

export function oneOffConflicts({
  oneOff,
  restart,
  containers,
  initContainers,
}: ReplicaTemplate): readonly Conflict[] {
  if (oneOff === undefined) return [];
  return [
    restart !== "never" && "requires restart: never, because a one-off container runs only once",
    containers.length + initContainers.length > 1 && "requires exactly one container and no init containers",
    oneOff.from === undefined &&
      oneOff.replica !== undefined &&
      "has replica without from: set from to the deployment's name",
  ].flatMap((message) => (message === false ? [] : { path: ["oneOff"], message }));
}
