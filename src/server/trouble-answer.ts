/** A trouble in the API's document. Its kinds grow from release to release, so only what all of them have is fixed. */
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
