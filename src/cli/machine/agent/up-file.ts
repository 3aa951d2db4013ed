/** Parses the settings file of `muster up`. */
import { manualCommand } from "../../../model/problems/advice-text.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { checkDocument } from "../../../manifest/validation/errors.ts";
import { manifestProblem } from "../../../manifest/manifest.ts";
import { readSource, type Fault } from "../../../manifest/yaml/source.ts";
import { configSchema, type UpConfig } from "./up-config.ts";

export function parseUpConfig(text: string | Uint8Array, file: string): Outcome<UpConfig, Problem> {
  const { documents, faults } = readSource(text, file);
  if (faults.length > 0) return refused(problem(faults));
  const [document, second] = documents;
  if (second !== undefined)
    return refused(
      problem([
        { ...second.place([], "value"), message: "a configuration file must contain only one document" },
      ]),
    );
  if (document === undefined) return ok({});
  const config = checkDocument(configSchema, document);
  if (!config.ok) return refused(problem(config.error));
  if (config.value.invite !== undefined && config.value.inviteFile !== undefined)
    return refused(
      problem([
        {
          ...document.place(["inviteFile"], "key"),
          message: "set either invite or inviteFile, not both",
        },
      ]),
    );
  return ok(config.value);
}

function problem(faults: readonly Fault[]): Problem {
  return {
    ...manifestProblem(faults),
    code: "invalid-request",
    next: `correct the errors listed above; ${manualCommand("reference/settings")} lists the settings`,
  };
}
