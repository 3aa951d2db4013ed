/** The response schema of a history's verification. */
import { array, exactOptional, picklist, strictObject, string, type GenericSchema } from "valibot";
import { findingKinds, verdicts, type Verification } from "../../model/history/verification.ts";
import { countSchema } from "../../wire/schemas/scalars.ts";

export const verification: GenericSchema<unknown, Verification> = strictObject({
  deployment: string(),
  verdict: picklist(verdicts),
  events: countSchema,
  nodes: array(string()),
  head: exactOptional(strictObject({ number: countSchema, hash: string() })),
  findings: array(
    strictObject({
      kind: picklist(findingKinds),
      message: string(),
      nodeName: exactOptional(string()),
      number: exactOptional(countSchema),
    }),
  ),
});
