/**
 * Schema of a deployment problem in the OpenAPI document. Later releases add new kinds of problems, so the
 * schema specifies only the fields that all kinds share.
 */
import * as v from "valibot";
import type { Checked } from "../../wire/schemas/template.ts";
import { needs, type DeploymentProblem } from "../../model/problems/deployment-problem.ts";

const shape = v.objectWithRest(
  {
    kind: v.pipe(
      v.string(),
      v.description(
        "The kind of problem, which determines the other fields. The manual's page on statuses lists the kinds.",
      ),
    ),
    needs: v.pipe(
      v.picklist(needs),
      v.description(
        "`time`: work is in progress. `attention`: something is wrong but may resolve itself. `person`: a user must act.",
      ),
    ),
    helps: v.pipe(
      v.array(v.objectWithRest({ kind: v.string() }, v.unknown())),
      v.description("Suggested remedies. Each is an `Advice`, or an action that no single command performs."),
    ),
  },
  v.unknown(),
);

export const problemSchema: Checked<DeploymentProblem> = v.pipe(
  shape,
  v.rawTransform(({ dataset }) => dataset.value as DeploymentProblem),
);
