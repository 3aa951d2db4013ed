/**
 * Schema of a deployment problem in the OpenAPI document. Releases add new kinds, so only the fields common
 * to all kinds are fixed.
 */
import * as v from "valibot";
import { needs, type Trouble } from "../model/trouble.ts";
import type { Checked } from "../wire/template.ts";

const shape = v.objectWithRest(
  {
    kind: v.pipe(
      v.string(),
      v.description("What is so; the other fields follow from it. The guide's page on status lists them."),
    ),
    needs: v.pipe(
      v.picklist(needs),
      v.description(
        "`time`: work under way. `attention`: wrong, and it may pass. `person`: it stays until somebody acts.",
      ),
    ),
    helps: v.pipe(
      v.array(v.objectWithRest({ kind: v.string() }, v.unknown())),
      v.description("Each is an `Advice`, or something that no single command does."),
    ),
  },
  v.unknown(),
);

export const troubleSchema: Checked<Trouble> = v.pipe(
  shape,
  v.rawTransform(({ dataset }) => dataset.value as Trouble),
);
